package archival

import (
	"context"
	"io"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Graph is the part of the graph that archival needs. It returns the same errors as the API: a missing session is a
// [graph.NotFound].
type Graph interface {
	Tenants
	// State gets the archival state of a session.
	State(ctx context.Context, sessionID string) (Session, error)
	// LocalState returns the archival state of a session, or nil, as this node has it. It is cheaper than State, and may
	// be out of date.
	LocalState(ctx context.Context, sessionID string) (*logpb.ArchiveState, error)
	// Export writes a session and all its members as JSON Lines. An unchanged session yields the same bytes.
	Export(ctx context.Context, sessionID string, revision uint64, w io.Writer) (Extent, error)
	// AwaitConsumers waits briefly for the feed consumers (the leader's jobs) to receive all events up to a revision, because
	// eviction redacts the events of the evicted records. The error names a job that is behind.
	AwaitConsumers(ctx context.Context, revision uint64) error
	// Step advances the archival of a session by one step, as a compare-and-set on the previous step.
	Step(context.Context, *logpb.SetArchive) error
	// Restore writes records back to a session at RESTORING and returns the number of edges skipped. Duplicates are
	// ignored. Edges that were skipped earlier may be sent on their own, also at RESTORED.
	Restore(context.Context, *logpb.Import) (leftOut int64, err error)
	// Tick advances the commit timestamp. Only writes advance it, so without Tick nothing would age in an idle cluster.
	Tick(context.Context) error
	// Idle lists sessions, oldest first and after a cursor, that have had no write for the given duration, are not
	// evicted and are under no legal hold. It scans a bounded number of sessions; next is zero after the last page.
	Idle(ctx context.Context, after graph.Place, since time.Duration) (sessionIDs []string, next graph.Place, err error)
	// Archives lists archival states after a position; next is 0 after the last page.
	Archives(ctx context.Context, after graph.Position) (some []Archived, next graph.Position, err error)
	// Evicted returns up to most archived and evicted sessions, newest session first. It considers those evicted within
	// the duration lately and since the last restore from backup; a duration of 0 removes both limits.
	Evicted(ctx context.Context, lately time.Duration, most int) ([]*logpb.ArchiveState, error)
	// Forget removes the archival state of a deleted session whose archives have been deleted from the vault.
	Forget(ctx context.Context, gone graph.Position, state *logpb.ArchiveState) error
	// AddRemnants stores the remnants of an evicted session. It calls read only if the session lacks them.
	AddRemnants(ctx context.Context, state *logpb.ArchiveState, read func(RecordVisitor) error) error
	// CopiesFrom returns 0 if the graph was not restored from a backup. Otherwise it returns a revision above those of
	// the graph and of its source, and below those of any graph that is restored from its own backups.
	CopiesFrom() uint64
	// MarkExpiring remembers for good that sessions are about to expire. Expired returns those of some sessions that
	// have this mark and are gone.
	MarkExpiring(ctx context.Context, sessionIDs []string) error
	Expired(ctx context.Context, sessionIDs []string) ([]string, error)
}

// A Session is the status of a session.
type Session struct {
	// Archive holds its archival state and legal hold, or is nil if it has neither.
	Archive *logpb.ArchiveState
	// Policy is its retention policy, nil for none.
	Policy *logpb.RetentionPolicy
	// Unchanged means that the session has not changed since its archival was planned, as far as can be determined
	// without reading all of it.
	Unchanged bool
	// Revision is the revision at which this status was read.
	Revision uint64
	// Created and Updated are the session's own times.
	Created, Updated time.Time
}

// Extent is the size of an export.
type Extent struct {
	Nodes, Edges int64
	// Newest is the revision of the session's newest node.
	Newest uint64
	// SelfContained is set if the session is known to have no edge to another session.
	SelfContained bool
}

// Archived is the archival state of one session.
type Archived struct {
	// Gone is the former position of a deleted session, or 0 if the session exists.
	Gone  graph.Position
	State *logpb.ArchiveState
}
