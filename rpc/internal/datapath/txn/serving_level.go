package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// ErrUpgradeIncomplete refuses data below [fsm.ServingLevel].
var ErrUpgradeIncomplete = errors.New("the upgrade of this cluster is incomplete")

// raiseTimeout is how long a call waits for a leader to raise the feature level. It exceeds the interval at which the
// leader polls the members, and is short enough for a client to try another node before its deadline.
const raiseTimeout = 3 * time.Second

// CheckServingLevel returns an error that names the remedy if this node's state is below [fsm.ServingLevel]. A node
// without a state passes: it has no level yet.
func (e *Engine) CheckServingLevel() error {
	sys := e.Machine.Store().System()
	if sys.ClusterID == "" || sys.FeatureLevel >= fsm.ServingLevel {
		return nil
	}
	err := fmt.Errorf("%w: it is at feature level %d, and this release serves data from level %d; "+
		"upgrade every member to 0.10.0 or later, and start or remove those that are down; "+
		"the level then rises by itself, or with `memory-graph cluster finalize` if the leader runs 0.10.0",
		ErrUpgradeIncomplete, sys.FeatureLevel, fsm.ServingLevel)
	return &MetadataError{Err: err, Metadata: map[string]string{"not_proposed": "true"}}
}

// AwaitServingLevel holds a call, or background work, until [Engine.CheckServingLevel] passes. It first catches up with
// the leader, because this node may only be replaying the entries that precede the raise.
func (e *Engine) AwaitServingLevel(ctx context.Context) error {
	if e.CheckServingLevel() == nil || CallOf(ctx).AnyLevel {
		return nil
	}
	if err := e.Barrier(ctx); err != nil {
		return err
	}
	defer admission.Yield(ctx)()
	ctx, cancel := context.WithTimeout(ctx, raiseTimeout)
	defer cancel()
	for {
		changed := e.Machine.Changed()
		refusal := e.CheckServingLevel()
		if refusal == nil {
			return nil
		}
		select {
		case <-changed:
		case <-e.Stop.Done():
			return ErrStopping
		case <-ctx.Done():
			return refusal
		}
	}
}
