package fsm

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// RequestIDBytes is the length of a request id.
const RequestIDBytes = 16

// LogEntry is a committed entry of the replicated log.
type LogEntry struct {
	Index, Term uint64
	// Data is an encoded entry, empty for entries that carry no commands.
	Data []byte
	// Configuration is the membership, for entries that change it.
	Configuration []byte
}

// Result is the result of one command.
type Result struct {
	Revision graph.Revision
	// Err is the refusal, nil when the command was accepted.
	Err error
	// Nodes are the nodes created or updated, as stored. A session is returned as its node.
	Nodes []*pb.Node
	Edge  *pb.Edge
	// EdgesCreated counts the edges that an accepted command created, including automatic edges.
	EdgesCreated int
	// Imported counts what an import did.
	Imported graph.Imported
	// Replayed marks a duplicate of a command that was applied earlier. The result comes from its idempotency record.
	Replayed bool
	// Instant is the commit timestamp of a WriteRecords command that was not replayed.
	Instant int64
}

// Machine is the replicated state machine: it applies the log to a store and gives readers access to it. Apply, Install
// and Close must be called from one goroutine; the other methods are safe for concurrent use.
type Machine struct {
	store *store.Store
	// maxRequestIDs limits the idempotency records of a tenant. It is MaxOutcomes except in tests.
	maxRequestIDs int64

	// name identifies this replica in errors. It may be empty.
	name string

	// applied is the index of the last applied entry; readers poll it without a lock.
	applied atomic.Uint64

	mu sync.Mutex
	// changed is closed and replaced whenever the state advances.
	changed chan struct{}
}

// New returns a machine that takes ownership of the store.
func New(s *store.Store) *Machine {
	m := &Machine{store: s, maxRequestIDs: MaxOutcomes, changed: make(chan struct{})}
	m.applied.Store(s.System().Applied)
	return m
}

// SetName sets the name of this replica in errors. Call it before any WaitApplied or WaitRevision.
func (m *Machine) SetName(name string) { m.name = name }

// Close closes the store. What was not flushed is replayed from the log at the next start.
func (m *Machine) Close() error { return m.store.Close() }

// Apply applies entries in one atomic store batch and returns the command results of each entry. Entries at or below
// the applied index are skipped and have no results; no proposer is waiting for them. Apply panics if an entry does not
// decode or the store fails.
func (m *Machine) Apply(entries []LogEntry) [][]Result {
	results := make([][]Result, len(entries))
	batch := m.store.Begin()
	defer batch.Discard() // after a panic, Install can still replace the store
	a := newApplier(batch, m.maxRequestIDs)
	for i, e := range entries {
		if e.Index <= batch.System().Applied {
			continue
		}
		results[i] = a.applyEntry(e)
	}
	applied := batch.System().Applied
	if err := batch.Commit(); err != nil {
		panic(fmt.Errorf("apply up to entry %d: %w", applied, err))
	}
	m.notifyApplied()
	return results
}

// applyEntry advances the applied index and applies the commands of one entry in order.
func (a *applier) applyEntry(e LogEntry) []Result {
	sys := a.batch.System()
	sys.Applied, sys.Term = e.Index, e.Term
	if e.Configuration != nil {
		sys.ConfigIndex, sys.Config = e.Index, e.Configuration
	}
	if len(e.Data) == 0 {
		return nil
	}
	commands, err := DecodeEntry(e.Data)
	if err != nil {
		panic(fmt.Errorf("entry %d: %w", e.Index, err))
	}
	a.beginEntry(graph.Revision(e.Index + sys.Base))
	results, decoded := make([]Result, len(commands)), make([]*logpb.Command, len(commands))
	replaces := false
	for i, c := range commands {
		command, err := DecodeCommand(c.Command)
		if err != nil {
			panic(fmt.Errorf("entry %d: command %d: %w", e.Index, i, err))
		}
		results[i], decoded[i] = a.applyCommand(command, c.Stamp), command
		replaces = replaces || i > 0 && replacesNodes(command)
	}
	if replaces {
		backdateResults(results, decoded, a.revision)
	}
	return results
}

// replacesNodes reports whether a command can invalidate a node that an earlier command of the same entry returned.
func replacesNodes(c *logpb.Command) bool {
	switch c.Operation.(type) {
	case *logpb.Command_UpdateNode, *logpb.Command_DeleteNode, *logpb.Command_DeleteSession, *logpb.Command_WriteRecords:
		return true
	default:
		return false
	}
}

// backdateResults lowers the revision returned for a node that a later command of the same entry changed. All commands
// of an entry share one revision, and the earlier writer must not pass a compare-and-set against a change that it never
// saw. It is given the previous revision, so its compare-and-set fails.
func backdateResults(results []Result, commands []*logpb.Command, revision graph.Revision) {
	changed := map[string]bool{}
	for i := len(results) - 1; i >= 0; i-- {
		for _, n := range results[i].Nodes {
			if changed[n.Id] && n.Revision == uint64(revision) {
				n.Revision--
			}
			changed[n.Id] = changed[n.Id] || !results[i].Replayed
		}
		for _, w := range commands[i].GetWriteRecords().GetWrites() {
			changed[w.GetReplace().GetId()] = true
		}
		for _, n := range commands[i].GetImport().GetNodes() { // an import returns no nodes
			changed[n.Id] = true
		}
	}
}

// notifyApplied publishes the applied index and wakes all waiters.
func (m *Machine) notifyApplied() {
	m.applied.Store(m.store.System().Applied)
	m.mu.Lock()
	close(m.changed)
	m.changed = make(chan struct{})
	m.mu.Unlock()
}

// Changed returns a channel that is closed when the state next advances. Call it before reading the state, so that no
// change is missed.
func (m *Machine) Changed() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

// Applied is the index of the last applied entry.
func (m *Machine) Applied() uint64 { return m.applied.Load() }

// WaitApplied waits until the entry at index is applied.
func (m *Machine) WaitApplied(ctx context.Context, index uint64) error {
	for {
		changed := m.Changed()
		if m.Applied() >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return m.lagError(index, ctx.Err())
		}
	}
}

// lagError wraps err with how far this replica is behind index, and with its name if it has one.
func (m *Machine) lagError(index uint64, err error) error {
	at, base := m.Applied(), m.store.System().Base
	err = fmt.Errorf("revision %d is not applied here yet, only up to %d: %w", index+base, at+base, err)
	if m.name == "" {
		return err
	}
	return fmt.Errorf("%s lags by %d entries: %w", m.name, index-min(index, at), err)
}

// WaitRevision waits until the state is at least at a revision.
func (m *Machine) WaitRevision(ctx context.Context, r graph.Revision) error {
	base := m.store.System().Base
	if uint64(r) <= base {
		return nil
	}
	return m.WaitApplied(ctx, uint64(r)-base)
}

// Store is the machine's store, for readers.
func (m *Machine) Store() *store.Store { return m.store }

// RevisionLeap is the gap between the highest known revision of a backup's source and the first revision of the
// restored graph, so that the two share no revision (docs/internals/decisions.md, D5).
const RevisionLeap = 1 << 40

// Revision is the revision of a state.
func Revision(s store.System) graph.Revision { return graph.Revision(s.Applied + s.Base) }

// Install replaces the state with a staged Raft snapshot that covers the log up to index and term.
func (m *Machine) Install(staged *store.Staged, index, term uint64) error {
	if err := m.store.Install(staged, index, term); err != nil {
		return err
	}
	m.notifyApplied()
	return nil
}

// tenantOf is the tenant whose graph a command works on.
func tenantOf(c *logpb.Command) graph.Tenant { return graph.Tenant(c.Tenant) }
