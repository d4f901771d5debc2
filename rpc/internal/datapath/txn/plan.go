package txn

import (
	"cmp"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Plan is writes, and the conditions under which they are right.
type Plan struct {
	Steps []*Step
	// Keys and Nodes are conditions of the first command.
	Keys  []*logpb.KeyCondition
	Nodes []*logpb.NodeCondition
	// Sessions and unerased are conditions of every command.
	Sessions []*Guard
	unerased [][]byte
	// readAt is the log index at which the keys in unerased had no mark.
	readAt uint64
	// Final marks the plan that completes the request. Its last command carries the caller's idempotency key.
	Final bool
	// ResultID or ResultIDs name the nodes that the result returns, also to a retry.
	ResultID  string
	ResultIDs []string
	// ResultOnly marks a plan that only names the result of earlier plans, which plugins have seen.
	ResultOnly bool
	// Atomic keeps the plan in one command, which is committed even if it has only conditions.
	Atomic bool
	// ShowDeletes passes the deletions to plugins, because the caller asked for them.
	ShowDeletes bool
	// DeferAs, if not empty, lets the plan be committed after Run has returned. Plans with the same name are
	// interchangeable. A deferred plan is not made again after a conflict, and plugins do not see it.
	DeferAs string
}

// A Step is one write of a plan.
type Step struct {
	*logpb.RecordWrite
	// Session is the session whose updated_at the write moves, or nil.
	Session *Guard
	// Parts, if not empty, replaces the node's attachment of that name.
	Parts string
	// Continued marks a write that should be in the same command as the one before it.
	Continued bool
	// OnCommit is called when the write has taken effect, even if a later command of the plan fails.
	OnCommit []func()
}

// A Guard makes a plan depend on the updated_at of a session.
type Guard struct {
	ID string
	// Guarded is false for a session that is archived, or that the plan has not created yet.
	Guarded bool
	Updated int64
}

// WatchKey makes a plan stale if a node gets a lookup key in the meantime.
func (p *Plan) WatchKey(st *Snapshot, key []byte) error {
	condition := &logpb.KeyCondition{Key: key}
	p.Keys = append(p.Keys, condition)
	for at, err := range st.Graph.Lookup(0, key) {
		condition.Newest = uint64(at)
		return err
	}
	return nil
}

// Create returns the write that stores a new node.
func Create(n *pb.Node) *logpb.RecordWrite {
	return &logpb.RecordWrite{Operation: &logpb.RecordWrite_Create{Create: n}}
}

// Replace returns the write that stores a new version of a node.
func Replace(n *pb.Node) *logpb.RecordWrite {
	return &logpb.RecordWrite{Operation: &logpb.RecordWrite_Replace{Replace: n}}
}

// Delete returns the write that deletes a node.
func Delete(id string) *logpb.RecordWrite {
	return &logpb.RecordWrite{Operation: &logpb.RecordWrite_Delete{Delete: id}}
}

// WriteRecords returns the command for some writes.
func WriteRecords(records *logpb.WriteRecords) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_WriteRecords{WriteRecords: records}}
}

// A command ends at the next step that is not continued once it has commandBytes or commandSteps, and anywhere before it
// exceeds MaxCommandBytes.
const (
	commandBytes    = 2 << 20
	commandSteps    = 4000
	MaxCommandBytes = graph.MaxRequestBytes - 256<<10
)

// commit proposes a plan, in several commands if it is large. If one fails, the earlier ones stay: they hold whole
// messages, which the next attempt finds, and chunks whose owner is missing, which commit deletes.
func (t *Txn) commit(p *Plan) (result fsm.Result, err error) {
	remembered := t.keyed != nil && t.keyed.longLived && p.ResultID != ""
	if len(p.Steps) == 0 && !p.Atomic && !remembered {
		return result, nil
	}
	if err := t.hooks.beforeDeletes(p); err != nil {
		return result, err
	}
	steps := withChunks(p.Steps)
	command := &logpb.WriteRecords{Keys: p.Keys, Nodes: p.Nodes}
	var orphans []*logpb.RecordWrite
	for {
		some := p.fill(command, steps)
		steps = steps[len(some):]
		result, err = t.commitCommand(p, command, p.Final && len(steps) == 0)
		if err == nil && t.Replayed == nil {
			notifyCommitted(some)
		}
		var refusal *graph.Error
		if len(orphans) > 0 && errors.As(err, &refusal) { // after any other error the command may still commit
			_, _ = t.commitCommand(&Plan{}, &logpb.WriteRecords{Writes: orphans}, false) // else they go with their session
		}
		if err != nil || len(steps) == 0 {
			return result, err
		}
		for _, s := range some {
			if s.Session != nil && !s.KeepsUpdatedAt {
				s.Session.Guarded = true
				s.Session.Updated = result.Instant
			}
			if n := s.GetCreate(); n.GetType() == stored.ChunkType {
				orphans = append(orphans, Delete(n.Id))
			} else {
				orphans = nil // chunks come directly before their owner
			}
		}
		command = &logpb.WriteRecords{}
	}
}

func notifyCommitted(steps []*Step) {
	for _, s := range steps {
		for _, notify := range s.OnCommit {
			notify()
		}
	}
}

// fill adds the conditions of every command and the first steps to a command, and returns those steps.
func (p *Plan) fill(command *logpb.WriteRecords, steps []*Step) []*Step {
	command.Unerased = p.unerased
	for _, s := range p.Sessions {
		if s.Guarded {
			command.Sessions = append(command.Sessions, &logpb.SessionCondition{Id: s.ID, Updated: s.Updated})
		}
	}
	size := graph.EncodedSize(command)
	for i, s := range steps {
		full := size >= commandBytes || i >= commandSteps
		size += graph.EncodedSize(s.RecordWrite) + EntryOverhead
		maySplit := i > 0 && !p.Atomic
		shouldSplit := full && !s.Continued || size > MaxCommandBytes
		if maySplit && shouldSplit {
			return steps[:i]
		}
		command.Writes = append(command.Writes, s.RecordWrite)
	}
	command.ResultId = p.ResultID
	command.ResultIds = p.ResultIDs
	return steps
}

// commitCommand commits one command of a plan, and runs the after-hooks. final gives it the idempotency key.
func (t *Txn) commitCommand(p *Plan, records *logpb.WriteRecords, final bool) (fsm.Result, error) {
	w := t.keyed
	if !final || w == nil {
		w = t.engine.NewUnkeyedWrite(t.ctx)
	}
	c := WriteRecords(records)
	if len(records.Unerased) > 0 {
		c.EncodedAt = p.readAt // any erasure since then may have to purge this command
	}
	encoded, err := w.Encode(t.ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	w.term = t.unconfirmed
	result, err := w.commit(t.ctx, c, encoded)
	if w.term == 0 {
		t.unconfirmed = 0
		t.current = true
	}
	if err == nil {
		CallOf(t.ctx).committed.Store(true)
	}
	var refusal *graph.Error
	switch {
	case errors.As(err, &refusal) && isSessionMissing(refusal): // from checkReferences
		return result, &graph.Error{Kind: graph.Stale, Reason: graph.ReasonPlanStale, Message: refusal.Message}
	case err != nil:
	case !result.Replayed:
		t.hooks.afterCommit(p, records, result, len(encoded))
		if t.Totals != nil {
			created, _ := listedNodes(records)
			t.Totals.Nodes += int64(len(created))
			t.Totals.Edges += int64(result.EdgesCreated)
		}
	case w == t.keyed:
		t.Replayed = &result
	}
	return result, err
}

// withChunks returns the steps with long texts and other parts moved into chunks, each before its owner.
func withChunks(steps []*Step) []*Step {
	all := make([]*Step, 0, len(steps))
	for _, s := range steps {
		if n := cmp.Or(s.GetCreate(), s.GetReplace()); n != nil {
			for _, chunk := range stored.Attach(n, s.Parts, NewID) {
				write := Create(chunk)
				write.KeepsUpdatedAt = s.KeepsUpdatedAt
				all = append(all, &Step{RecordWrite: write, Session: s.Session, Continued: s.Continued})
				s.Continued = true
			}
		}
		all = append(all, s)
	}
	return all
}

// listedNodes returns the nodes that a command creates or replaces, without hidden ones.
func listedNodes(w *logpb.WriteRecords) (created, replaced []*pb.Node) {
	for _, write := range w.GetWrites() {
		if n := write.GetCreate(); n != nil && !graph.Hidden(n.Type) {
			created = append(created, n)
		} else if n := write.GetReplace(); n != nil && !graph.Hidden(n.Type) {
			replaced = append(replaced, n)
		}
	}
	return created, replaced
}
