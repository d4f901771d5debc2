package fsm

// A write that loses a race with an erasure changes no record, but its text is in the log. Its proposer may crash before it
// learns that, so apply itself extends the purge.
//
// For example, n2 encodes a prompt of Ada at log index 90. Her erasure deletes the session, and has the members purge up to 100.
// The prompt arrives as entry 105 and is refused. The members now purge up to 105, also if the receipt is already signed.

import (
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// purgeIfLate extends the purges that a refused or duplicate command may have missed. refusal may be nil.
func (a *applier) purgeIfLate(c *logpb.Command, refusal error) {
	if c.EncodedAt == 0 {
		return
	}
	late, err := a.isLate(c, refusal)
	if late {
		err = a.extendPurges(tenantOf(c), c.EncodedAt)
	}
	if err != nil {
		panic(fmt.Errorf("revision %d: purge a late write: %w", a.revision, err))
	}
}

// isLate reports whether the tenant of a command, its subject, its result, or a node that it needs has been deleted. The
// kind of a refusal does not always tell: a plan whose session is gone may fail on its session key first.
func (a *applier) isLate(c *logpb.Command, refusal error) (bool, error) {
	if e, ok := errors.AsType[*graph.Error](refusal); ok {
		if e == errErasedMeanwhile || e.Reason == reasonTenantDeleting || e.Reason == graph.ReasonResultDeleted {
			return true, nil
		}
	}
	_, isMissing, err := MissingReference(a.batch.Tx(tenantOf(c)), c)
	return isMissing, err
}

// extendPurges makes the tenant's erasures whose purge ends after encodedAt purge up to the current entry.
func (a *applier) extendPurges(t graph.Tenant, encodedAt uint64) error {
	all, err := a.batch.Erasures()
	if err != nil {
		return err
	}
	sys := a.batch.System()
	entry := uint64(a.revision) - sys.Base
	for _, e := range all {
		switch {
		case graph.Tenant(e.OfTenant) != t:
			continue
		case e.Step == logpb.ErasureStep_ERASURE_STEP_DELETING:
			// Its worker may have chosen a lower index already. The new Change makes it choose again.
		case encodedAt < e.Index && e.Index < entry:
			e.Index = entry
			e.Members = nil
		default:
			continue
		}
		e.Change = sys.Commands
		a.batch.PutErasure(e)
	}
	return nil
}
