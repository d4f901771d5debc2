package scorerule

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
)

const (
	// updateInterval is how soon a task notices a change that leaves the number of records the same.
	updateInterval = time.Minute
	// slowErasure is the time after which waiting for an erasure is an error.
	slowErasure = time.Minute
)

// Errors of the kind Stale ask the watcher to read the trace again.
var (
	errReplaced = &graph.Error{Kind: graph.Stale, Message: "the rule was replaced or removed"}
	errErasing  = &graph.Error{Kind: graph.Stale, Message: "an erasure may cover the trace"}
)

// A task is the evaluate.RuleHost of one rule. It is not safe for concurrent use.
type task struct {
	*evaluation.Account
	rule       *pb.ScoreRule
	checkpoint *pb.ScoreRuleCheckpoint

	engine  *txn.Engine
	version version
	seen    activity
	// erasureChange is the latest change of the tenant's erasures at the last model call.
	erasureChange uint64
}

// activity shows in a few point reads whether a tenant's traces may have changed.
type activity struct {
	counts   [4]int64
	commands uint64
	at       time.Time
}

// open reads a rule linearizably, because a new leader may not have applied the last checkpoint yet.
func (s *Service) open(ctx context.Context, v version) (*task, error) {
	t := &task{Account: s.Endpoint.ForRules(v.tenant), engine: s.Engine, version: v}
	st, err := s.Engine.BeginRead(txn.ForTenant(ctx, v.tenant))
	if err != nil {
		return nil, err
	}
	defer st.Close()
	n, err := t.readRule(st.Draft())
	if err != nil {
		return nil, err
	}
	t.checkpoint = ruleOf(n).Checkpoint
	t.rule, err = present(ruleOf(n))
	return t, err
}

func (t *task) readRule(d *txn.Draft) (*pb.Node, error) {
	n := requireRule(d, t.version.name)
	if ruleOf(n).GetUpdatedAt().AsTime().UnixNano() != t.version.updated {
		return nil, cmp.Or[error](d.Err, errReplaced)
	}
	return n, d.Err
}

// Changed reports whether the tenant's traces may have changed since it last returned true.
func (t *task) Changed() (changed bool, err error) {
	snap := t.engine.Machine.Store().Snapshot()
	defer snap.Close()
	now := activity{commands: snap.System().Commands, at: t.engine.Clock()}
	for i, typ := range []pb.NodeType{stored.ResponseType, stored.SpanType, stored.ToolType, stored.ScoreType} {
		now.counts[i], err = snap.View(t.version.tenant).CountNodes(0, typ)
		if err != nil {
			return false, err
		}
	}
	mayBeUpdated := now.commands != t.seen.commands && now.at.Sub(t.seen.at) >= updateInterval
	if now.counts == t.seen.counts && !mayBeUpdated {
		return false, nil
	}
	t.seen = now
	return true, nil
}

// Complete calls the model, unless the rule is gone or the request may have an erased user's text.
func (t *task) Complete(ctx context.Context, req chat.Request) (chat.Reply, error) {
	if err := t.checkCall(ctx); err != nil {
		return chat.Reply{}, asRefusal(err)
	}
	return t.Account.Complete(ctx, req)
}

// asRefusal converts an error to a graph.Error. That type shows the watcher that nothing was sent to the model.
func asRefusal(err error) error {
	if refusal, ok := errors.AsType[*graph.Error](err); ok {
		return refusal
	}
	return &graph.Error{Kind: graph.Precondition, Message: err.Error()}
}

// checkCall returns an error if the model must not be called now: the rule is gone, or an erasure is deleting. It also
// refuses one call after any change to an erasure, because that call's request was built before the change.
func (t *task) checkCall(ctx context.Context) error {
	st, err := t.engine.BeginRead(txn.ForTenant(ctx, t.version.tenant))
	if err != nil {
		return err
	}
	defer st.Close()
	if _, err := t.readRule(st.Draft()); err != nil {
		return err
	}
	erasures, err := st.Erasures()
	if err != nil {
		return err
	}
	var refusal error
	for _, e := range erasures {
		isDeleting := e.Step == logpb.ErasureStep_ERASURE_STEP_DELETING
		switch {
		case graph.Tenant(e.OfTenant) != st.Tenant: // skip another tenant's erasure
		case isDeleting && t.engine.Clock().Sub(time.Unix(0, e.Started)) > slowErasure:
			return &graph.Error{Kind: graph.Precondition, Message: "waiting for the erasure " + e.Name + " to delete its records"}
		case isDeleting || e.Change > t.erasureChange:
			t.erasureChange = max(t.erasureChange, e.Change)
			refusal = errErasing
		}
	}
	return refusal
}

// Save stores a checkpoint, unless the rule was replaced or removed.
func (t *task) Save(ctx context.Context, checkpoint *pb.ScoreRuleCheckpoint) error {
	tx, err := t.engine.Begin(txn.ForTenant(ctx, t.version.tenant), nil)
	if err != nil {
		return err
	}
	_, err = tx.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		d := txn.NewDraft(tx, snap)
		n, err := t.readRule(d)
		if err != nil {
			return nil, err
		}
		n = proto.CloneOf(n)
		ruleOf(n).Checkpoint = checkpoint
		d.Put(n, "")
		return d.Plan(), d.Err
	})
	return err
}
