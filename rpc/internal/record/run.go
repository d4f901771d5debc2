package record

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// View reads the graph of one tenant.
type View interface {
	graph.View
	graph.LookupView
}

// A Snapshot is the state that one plan is made against.
type Snapshot struct {
	View View
	// Key is the tenant's secret for digests.
	Key []byte
	Now time.Time
	// ErasedAt returns when a session with this lookup key was erased, in Unix nanoseconds, or 0 if not within 24 hours.
	ErasedAt func(key []byte) (int64, error)
	Close    func()
}

// A Server is what [Run] needs of the server, bound to one request.
type Server struct {
	// Open returns a snapshot with every write that was acknowledged or refused before.
	Open func() (*Snapshot, error)
	// Commit proposes a command and returns its commit timestamp, or 0 if that is unknown. last marks the command that
	// completes the batch.
	Commit func(w *logpb.WriteRecords, last bool) (int64, error)
	// Screen passes a session or a node to the plugins, which may change it. It is nil if there are none.
	Screen func(record proto.Message, update bool) (refusal, err error)
	// CheckSession refuses the metadata of a session.
	CheckSession func(metadata map[string]string) (refusal, err error)
	// SubjectDigests adds to a session's subject digests those of the sent entries that are not stored as they were sent.
	SubjectDigests func(before string, sent, stored map[string]string) string
	NewID          func() string
	// AlwaysCommit asks for a last command even if there is nothing to write.
	AlwaysCommit bool
}

const (
	// A plan is committed once it has this many bytes or writes. A single call may exceed both.
	planBytes  = 1 << 20
	planWrites = 2000
	// A command ends at the next message once it has commandBytes, and anywhere before it exceeds maxCommandBytes.
	commandBytes    = 2 << 20
	maxCommandBytes = graph.MaxRequestBytes - 256<<10
	// maxAttempts bounds how often a plan is made again because another node wrote to its sessions.
	maxAttempts = 256
)

// Run stores a batch. It implements [Recorder.Record].
func Run(server *Server, b Batch) (Results, error) {
	results := make([]Result, len(b.Calls)+len(b.Executions))
	order := make([]int, len(results))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order[:len(b.Calls)], func(i, j int) int { return compareCalls(b.Calls[i], b.Calls[j]) })
	innerSpansFirst(b.Calls, order[:len(b.Calls)])
	slices.SortStableFunc(order[len(b.Calls):], func(i, j int) int {
		return b.Executions[i-len(b.Calls)].Start.Compare(b.Executions[j-len(b.Calls)].Start)
	})
	for attempts := 1; len(order) > 0; attempts++ {
		done, err := runSome(server, b, order, results)
		var refusal *graph.Error
		if errors.As(err, &refusal) && refusal.Reason == graph.ReasonPlanStale && attempts < maxAttempts {
			continue
		}
		if err != nil {
			return Results{}, err
		}
		order, attempts = order[done:], 0
	}
	return Results{Calls: results[:len(b.Calls)], Executions: results[len(b.Calls):]}, nil
}

// compareCalls orders calls as they were probably made. A call then follows the one that it continues, and seldom has to
// fill in a response that a later one implied.
func compareCalls(a, b *Call) int {
	length := func(c *Call) int {
		if c.PreviousCallID != "" {
			return MaxMessages + 1
		}
		return len(c.Input)
	}
	return cmp.Or(a.Start.Compare(b.Start), cmp.Compare(length(a), length(b)))
}

// runSome plans and commits the first items of a batch, and returns how many.
func runSome(server *Server, b Batch, order []int, results []Result) (done int, err error) {
	snap, err := server.Open()
	if err != nil {
		return 0, err
	}
	p := newPlanner(server, snap)
	func() {
		defer snap.Close()
		for ; done < len(order) && p.err == nil && p.bytes < planBytes && len(p.writes) < planWrites; done++ {
			i := order[done]
			results[i] = Result{}
			if p.result = &results[i]; i < len(b.Calls) {
				p.result.Err = p.call(b.Calls[i])
			} else {
				p.result.Err = p.execution(b.Executions[i-len(b.Calls)])
			}
		}
	}()
	if p.err != nil {
		return 0, p.err
	}
	resultID := ""
	if len(results) == 1 {
		resultID = results[0].NodeID
	}
	return done, p.commit(done == len(order), resultID)
}

// commit proposes the plan, in several commands if it is large. If one fails, the earlier ones stay: they hold whole
// messages, which the next attempt finds, and chunks whose owner is missing, which commit deletes.
func (p *planner) commit(last bool, resultID string) error {
	if len(p.writes) == 0 && (!p.server.AlwaysCommit || resultID == "") {
		return nil
	}
	writes := p.withChunks()
	command := &logpb.WriteRecords{}
	for _, key := range slices.Sorted(maps.Keys(p.keys)) {
		command.Keys = append(command.Keys, &logpb.KeyCondition{Key: []byte(key), Newest: uint64(p.keys[key])})
	}
	var orphans []*logpb.RecordWrite
	for first := true; first || len(writes) > 0; first, command = false, (&logpb.WriteRecords{}) {
		for _, id := range slices.Sorted(maps.Keys(p.sessions)) {
			if s := p.sessions[id]; s.guarded {
				command.Sessions = append(command.Sessions, &logpb.SessionCondition{Id: id, Updated: s.updated})
			}
		}
		some := writes[:commandLength(writes, proto.Size(command))]
		if writes = writes[len(some):]; len(writes) == 0 {
			command.ResultId = resultID
		}
		for _, w := range some {
			command.Writes = append(command.Writes, w.RecordWrite)
		}
		instant, err := p.server.Commit(command, last && len(writes) == 0)
		if err != nil {
			return p.abandon(orphans, err)
		}
		for _, w := range some {
			if w.session != nil {
				w.session.guarded, w.session.updated = true, instant
			}
			if n := w.GetCreate(); n.GetType() == chunkType {
				orphans = append(orphans, &logpb.RecordWrite{Operation: &logpb.RecordWrite_Delete{Delete: n.Id}})
			} else {
				orphans = nil // chunks come directly before their owner
			}
		}
	}
	return nil
}

// abandon deletes chunks after the command with their owner was refused. After any other error that command may still
// commit, so they stay.
func (p *planner) abandon(orphans []*logpb.RecordWrite, cause error) error {
	var refusal *graph.Error
	if len(orphans) > 0 && errors.As(cause, &refusal) {
		_, _ = p.server.Commit(&logpb.WriteRecords{Writes: orphans}, false) // if this fails too, they go with their session
	}
	return cause
}

// commandLength returns how many of the writes go into a command that has size bytes already.
func commandLength(writes []*write, size int) int {
	for i, w := range writes {
		full := size >= commandBytes || i >= 2*planWrites
		if size += proto.Size(w.RecordWrite) + 8; i > 0 && (full && !w.continued || size > maxCommandBytes) {
			return i
		}
	}
	return len(writes)
}

// withChunks returns the writes with long texts and other parts moved into chunks, each before its owner.
func (p *planner) withChunks() []*write {
	all := make([]*write, 0, len(p.writes))
	for _, w := range p.writes {
		if n := cmp.Or(w.GetCreate(), w.GetReplace()); n != nil {
			for _, c := range Attach(n, w.parts, p.server.NewID) {
				all = append(all, &write{RecordWrite: &logpb.RecordWrite{Operation: &logpb.RecordWrite_Create{Create: c}}, session: w.session, continued: w.continued})
				w.continued = true
			}
		}
		all = append(all, w)
	}
	return all
}

// Changed returns the nodes that a command creates or replaces, without hidden ones.
func Changed(w *logpb.WriteRecords) (created, replaced []*pb.Node) {
	for _, write := range w.GetWrites() {
		if n := write.GetCreate(); n != nil && !graph.Hidden(n.Type) {
			created = append(created, n)
		} else if n := write.GetReplace(); n != nil && !graph.Hidden(n.Type) {
			replaced = append(replaced, n)
		}
	}
	return created, replaced
}
