package graph

import (
	"iter"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Tenant is the internal number of a tenant. Each tenant has a separate graph; 1 is `default`.
type Tenant uint32

// DefaultTenant always exists. It owns what was stored before there were tenants, and serves anonymous callers.
const (
	DefaultTenant     Tenant = 1
	DefaultTenantName        = "default"
)

// Revision numbers commits: it is the index of the log entry plus a replicated base (docs/internals/decisions.md, D5).
type Revision uint64

// Position is the sequence number of a record in creation order, shared by the nodes and edges of all tenants. It is
// never reused, breaks ties in every sort order, and is how index entries refer to records. 0 means none.
type Position uint64

// NodeRecord is a stored node: its storage metadata and its encoded bytes.
type NodeRecord struct {
	Created, Modified Revision
	Position          Position
	// Session is the node of the session it belongs to: itself for a session, 0 for agents and templates.
	Session Position
	// Ordinal is the ordinal of its creation event within revision Created.
	Ordinal uint32
	// Wire is the canonical encoding of the Node, without its revision.
	Wire []byte
}

// EdgeRecord is a stored edge.
type EdgeRecord struct {
	Created, Modified      Revision
	Position               Position
	From, To               Position
	FromSession, ToSession Position // sessions of the endpoints, 0 for none
	// Automatic marks an edge that the server created together with a node.
	Automatic bool
	Type      pb.EdgeType
	// Wire is the canonical encoding of the Edge, without its revision.
	Wire []byte
}

// SessionState is the lifecycle state of a session. It is stored: never renumber.
type SessionState uint8

// The states.
const (
	SessionActive SessionState = 1
	SessionClosed SessionState = 2
	// SessionArchived means that only the session node remains in the graph; its members are in an archive.
	SessionArchived SessionState = 3
)

// SessionRecord is the mutable state of a session, rewritten by every write to it.
type SessionRecord struct {
	Position Position // of the session's node
	State    SessionState
	// Updated is the commit timestamp of the last write to the session, in Unix nanoseconds.
	Updated int64
	// Tail is the last prompt of the session's FOLLOWS chain, or 0 if there is none.
	Tail Position
	// SubjectDigests holds keyed digests of the metadata entries that plugins changed or removed, so that the session
	// can be found by the original values. The bytes are opaque here. It is empty for sessions from feature level 1.
	SubjectDigests string
}

// Attribute is an indexed, exact property of a node.
type Attribute struct {
	Key   string // one of attributeKeys
	Value string
}

// Walk selects nodes by index. The zero Walk is all nodes of the tenant, newest first.
type Walk struct {
	// Session restricts to the members of a session, the session node included.
	Session Position
	// Type restricts to one type; 0 is all.
	Type pb.NodeType
	// Attribute restricts to nodes that have it; not together with Session.
	Attribute *Attribute
	// After and Before bound the time of the node, inclusive, Unix nanoseconds.
	After, Before *int64
	// From is a cursor: the walk resumes strictly after it.
	From *Place
	// OldestFirst reverses the order.
	OldestFirst bool
}

// Place is the sort key of a node in lists, also used as a cursor: its time, then its position.
type Place struct {
	Time     int64 // Unix nanoseconds
	Position Position
}

// Entry is an index entry for a node.
type Entry struct {
	Place
	Type pb.NodeType
}

// EdgeWalk selects the edges of a node, in the order they were committed.
type EdgeWalk struct {
	Node     Position
	Incoming bool // else outgoing
	Type     pb.EdgeType
	// From resumes strictly after the edge at this position.
	From Position
}

// A Tombstone is a deletion that took effect atomically and whose rows sweeps are still removing
// (docs/internals/decisions.md, D6).
type Tombstone struct {
	Position Position // of the session's or the node's row
	Session  bool     // also covers all members of the session
	// Archived: the session node stays visible, and the sweep emits no events. Restoring: the members are being
	// restored; they are hidden but not swept.
	Archived, Restoring bool
	// Phase and Reached record the progress of the sweep, so that the next one does not rescan removed rows. Position
	// and Session alone identify a tombstone.
	Phase   uint8
	Reached Place
}

// View reads the graph of one tenant in one state. Records under a tombstone are absent, whether or not they have been
// swept. An error means corruption, never absence. A View is not safe for concurrent use.
type View interface {
	// NodeByID and EdgeByID find records by id, NodeAt and EdgeAt by position.
	NodeByID(id string) (NodeRecord, bool, error)
	NodeAt(at Position) (NodeRecord, bool, error)
	EdgeByID(id string) (EdgeRecord, bool, error)
	EdgeAt(at Position) (EdgeRecord, bool, error)
	// NodeReader returns a reader optimized for nearby nodes, such as those of a walk. The caller closes it.
	NodeReader() NodeReader
	// Session is the state of the session whose node is at a position.
	Session(at Position) (SessionRecord, bool, error)
	// Archive returns the archival state of the session at a position, or nil if it has none.
	Archive(at Position) (*logpb.ArchiveState, error)
	// Walk yields index entries in order. The cost grows with what is yielded, not with what is stored.
	Walk(w Walk) iter.Seq2[Entry, error]
	// Edges yields the edges of a node in commit order, whatever their types.
	Edges(w EdgeWalk) iter.Seq2[EdgeRecord, error]
	// Lookup yields the positions of the nodes that have a lookup key with this prefix, by key and then newest first. It
	// includes nodes under a tombstone. session is that of a context entry, and 0 for every other key.
	Lookup(session Position, prefix []byte) iter.Seq2[Position, error]
	// CountNodes reads the node counter of a session (0 for the whole tenant) and a type (0 for all types).
	CountNodes(session Position, t pb.NodeType) (int64, error)
	CountEdges() (int64, error)
	CountActiveSessions() (int64, error)
}

// NodeReader finds nodes by position, as View does. The Wire of a returned record is valid until the next call.
type NodeReader interface {
	NodeAt(at Position) (NodeRecord, bool, error)
	Close()
}

// Tx is the transaction of a command. Its reads see its earlier writes. Writes return no error: a storage failure
// panics, because a replica that skips a write diverges.
type Tx interface {
	View
	// NodeIDTaken and EdgeIDTaken report whether an id is in use, even by a record under a tombstone.
	NodeIDTaken(id string) (bool, error)
	EdgeIDTaken(id string) (bool, error)
	// NextPosition allocates the next position.
	NextPosition() Position
	// PutNode stores a node with its index entries and counters. node carries id and data; rec everything but Wire.
	PutNode(rec NodeRecord, node *pb.Node)
	// ReplaceNode stores a changed node in place of old; position, session, ordinal and Created stay.
	ReplaceNode(old NodeRecord, modified Revision, node *pb.Node)
	// RemoveNode removes a node's row, index entries, counters, and a response's invocation counter. Not its edges.
	RemoveNode(rec NodeRecord)
	// PutEdge stores an edge with its adjacency entries and counters. rec is everything but Wire.
	PutEdge(rec EdgeRecord, edge *pb.Edge)
	RemoveEdge(rec EdgeRecord)
	// PutSession stores the mutable state of a session and maintains the counter of active sessions.
	PutSession(rec SessionRecord)
	RemoveSession(at Position)
	// PutArchive stores the archival state of a session; RemoveArchive removes it, if there is one.
	PutArchive(at Position, a *logpb.ArchiveState)
	RemoveArchive(at Position)
	// Invocations is the next invocation_order of a response; SetInvocations stores it. It is never reused.
	Invocations(response Position) (uint32, error)
	SetInvocations(response Position, next uint32)
	// CountSessionEdges is how many edges touch members of a session.
	CountSessionEdges(session Position) (int64, error)
	// PutTombstone writes a tombstone, which hides a node, or a session and its members, from all later reads; for an existing
	// tombstone it updates the sweep progress. ClearTombstone clears the tombstone.
	PutTombstone(d Tombstone)
	ClearTombstone(d Tombstone)
	// NextTombstone returns the oldest tombstone, skipping those of sessions that are being restored.
	NextTombstone() (Tombstone, bool, error)
	// Unhidden returns a view of the same state that ignores all tombstones.
	Unhidden() View
	// Revealed returns the same transaction with a session's tombstone ignored, so that a restore sees its own writes.
	Revealed(session Position) Tx
}
