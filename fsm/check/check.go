// Package check verifies that a state is consistent: that applying commands could have produced it.
//
// It adds semantic checks to the row checks of package store. Each record must pass request validation, each edge must
// join the nodes that it names, and each member must belong to its session. Each event must be in the hash chain, and
// may hold detail only of an existing record. Sweep progress, template usage counts and invocation counters must match
// the rows.
//
// There are no false positives, and in a state without findings the references between rows hold in both directions.
// Memory use does not grow with the store. The package only reads a snapshot; it does not access files or the log.
package check

import (
	"encoding/binary"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/internal/ledger"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Faults in addition to those of package store.
const (
	// FaultRecord: a record that fails validation.
	FaultRecord store.Fault = "record"
	// FaultRevision: a revision that is in the future or out of order.
	FaultRevision store.Fault = "revision"
	// FaultMember: a record that does not belong to the session that it names.
	FaultMember store.Fault = "member"
	// FaultEnds: an edge whose endpoints are not the nodes that it names, or have types that are not allowed.
	FaultEnds store.Fault = "ends"
	// FaultSession: a session's state is invalid or inconsistent with its prompts.
	FaultSession store.Fault = "session"
	// FaultUses: a template's usage count or a response's invocation counter is lower than its edges imply.
	FaultUses store.Fault = "uses"
	// FaultTombstone: a tombstone for a missing record, or one whose sweep has skipped rows.
	FaultTombstone store.Fault = "tombstone"
	// FaultEvent: an event that does not match its digest, or holds detail of a missing record. FaultChain: an event
	// that breaks the hash chain.
	FaultEvent store.Fault = "event"
	FaultChain store.Fault = "chain"
	// FaultOutcome: an invalid idempotency record.
	FaultOutcome store.Fault = "outcome"
	// FaultPlugin: an invalid plugin setting.
	FaultPlugin store.Fault = "plugin"
	// FaultArchive: an archival state that is invalid or inconsistent with its session.
	FaultArchive store.Fault = "archive"
	// faultAudit: an audit record that breaks its hash chain.
	faultAudit store.Fault = "audit"
	// FaultJob: an invalid job state.
	FaultJob store.Fault = "job"
	// FaultErasure: an invalid erasure.
	FaultErasure store.Fault = "erasure"
	// FaultPolicy: an invalid retention policy.
	FaultPolicy store.Fault = "policy"
	// FaultTenant: an invalid tenant row.
	FaultTenant store.Fault = "tenant"
)

// Options of a check.
type Options struct {
	// Report is called once for each finding.
	Report func(store.Finding)
	// Progress, if not nil, is called with the number of rows read so far. Its error aborts the check.
	Progress func(rows uint64) error
	// Room is the approximate maximum number of keys held in memory; 0 means the default.
	Room int
}

// State checks a snapshot. It returns an error only if Progress does.
func State(sn *store.Snapshot, o Options) (store.Checked, error) {
	if o.Room == 0 {
		o.Room = ledger.DefaultRoom
	}
	r := &rules{sn: sn, sys: sn.System(), report: o.Report, references: ledger.New(o.Room)}
	r.begin()
	done, err := sn.Check(store.CheckOptions{Report: o.Report, Visit: r.visit, Next: r.next, Progress: o.Progress, Room: o.Room})
	if done.Whole {
		done.Unnamed += r.references.Unseen()
	}
	if err == nil && done.Whole {
		r.auditLog()
	}
	return done, err
}

// auditLog verifies the hash chains of the audit log.
func (r *rules) auditLog() {
	breaks, err := fsm.VerifyAudit(r.sn, func(*pb.AuditRecord) error { return nil })
	if err != nil {
		r.report(store.Finding{Fault: faultAudit, Space: "system", Key: "audit log", Problem: err.Error()})
	}
	for _, b := range breaks {
		r.report(store.NewFinding(faultAudit, store.AuditKey(b.Chain, b.Sequence), "%s", b.Problem))
	}
}

// rules checks rows as the store's scan delivers them.
type rules struct {
	sn     *store.Snapshot
	sys    store.System
	report func(store.Finding)
	// references compares the stored and expected counts of references between rows, in bounded memory.
	references *ledger.Ledger
	// laterPass is set after the first pass. Later passes only count references; other findings are already reported.
	laterPass bool

	tombstones map[tombstoneKey]bool
	feed       feed
	index      feedIndex
	edges      edgeGroup
	members    memberGroup
	// newest is the creation event of the last node seen, which belongs to tenant.
	tenant graph.Tenant
	newest store.EventKey
}

// tombstoneKey identifies a tombstone.
type tombstoneKey struct {
	tenant  graph.Tenant
	at      graph.Position
	session bool
}

func (r *rules) begin() {
	r.tombstones = map[tombstoneKey]bool{}
	r.feed = feed{}
	r.edges = edgeGroup{}
	r.members = memberGroup{}
	r.tenant = 0
	r.newest = store.EventKey{}
}

// next ends a pass and reports whether another is needed.
func (r *rules) next() bool {
	r.endOfEdges()
	r.endOfMembers()
	r.endOfFeed()
	r.index.end()
	r.references.Differences(r.reportMismatch)
	r.laterPass = true
	r.begin()
	return r.references.Next()
}

func (r *rules) fault(fault store.Fault, key []byte, format string, args ...any) {
	if !r.laterPass {
		r.report(store.NewFinding(fault, key, format, args...))
	}
}

// unreadable reports a row that a check could not read.
func (r *rules) unreadable(key []byte, err error) { r.fault(store.FaultRead, key, "%v", err) }

func (r *rules) visit(row store.Row) {
	switch row := row.(type) {
	case store.TellingRow:
		r.event(row)
	case store.IndexedRow:
		r.indexed(row)
	case store.OutcomeRow:
		r.outcome(row)
	case store.TombstoneRow:
		r.tombstone(row)
	case store.NodeRow:
		r.node(row)
	case store.EdgeRow:
		r.edge(row)
	case store.AdjacentRow:
		r.adjacent(row)
	case store.MemberRow:
		r.member(row)
	case store.SessionRow:
		r.session(row)
	case store.ArchiveRow:
		r.archive(row)
	case store.PluginRow:
		r.setting(FaultPlugin, store.PluginKey(row.Setting.Name), fsm.CheckPlugin(row.Setting), row.Setting.Change)
	case store.JobRow:
		r.setting(FaultJob, store.JobKey(row.State.Name), fsm.CheckJob(row.State), row.State.Change)
	case store.ErasureRow:
		r.setting(FaultErasure, store.ErasureKey(row.Erasure.Name), fsm.CheckErasure(row.Erasure), row.Erasure.Change)
	case store.PolicyRow:
		key := store.TenantPolicyKey(graph.Tenant(row.Policy.Tenant), row.Policy.Name)
		r.setting(FaultPolicy, key, fsm.CheckPolicy(row.Policy), row.Policy.Change)
	case store.TenantRow:
		r.setting(FaultTenant, store.TenantKey(graph.Tenant(row.Tenant.Id)), fsm.CheckTenant(row.Tenant), row.Tenant.Change)
	default:
		panic(fmt.Sprintf("check: no rule for %T", row))
	}
}

// setting reports a system row's validation error, if any, and checks the number of the command that wrote it.
func (r *rules) setting(fault store.Fault, key []byte, invalid error, change uint64) {
	if invalid != nil {
		r.fault(fault, key, "%v", invalid)
	}
	if change == 0 || change > r.sys.Commands {
		r.fault(fault, key, "was created by command %d, but only %d were applied", change, r.sys.Commands)
	}
}

// Kinds of ledger keys, with field sizes in bytes. Each is a reference from one row that other rows must confirm.
const (
	refSession  = 's' // position (8) and id of a session, referenced by each member
	refEndpoint = 'e' // position (8), session (8) and id of a node, referenced by each of its edges
	refDetail   = 'd' // revision (8), ordinal (4) and id of a record whose creation event holds detail
)

func referenceKey(kind byte, t graph.Tenant, a, b uint64, id string) []byte {
	k := make([]byte, 0, 21+len(id))
	k = binary.BigEndian.AppendUint32(append(k, kind), uint32(t))
	k = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(k, a), b)
	return append(k, id...)
}

// reportMismatch reports a ledger key whose stored and expected counts differ.
func (r *rules) reportMismatch(key []byte, n ledger.Entry) {
	t := graph.Tenant(binary.BigEndian.Uint32(key[1:]))
	a := binary.BigEndian.Uint64(key[5:])
	b := binary.BigEndian.Uint64(key[13:])
	id := string(key[21:])
	at := graph.Position(a)
	switch key[0] {
	case refSession:
		r.report(store.NewFinding(FaultMember, store.NodeKey(t, at), "is session %q and has %d members in its index, but %d nodes refer to it", id, n.Stored, n.Due))
	case refEndpoint:
		r.report(store.NewFinding(FaultEnds, store.NodeKey(t, at), "is %q of session %d and has %d adjacency entries, but %d edges refer to it", id, b, n.Stored, n.Due))
	case refDetail:
		k := store.EventKey{Revision: graph.Revision(a), Ordinal: uint32(b)}
		if n.Stored > n.Due {
			r.report(store.NewFinding(FaultEvent, store.FeedKey(k), "holds the detail of %q, which does not exist", id))
			return
		}
		r.report(store.NewFinding(FaultEvent, store.FeedKey(k), "should be the creation event of %q, with its detail", id))
	}
}

// node checks a node's row.
func (r *rules) node(row store.NodeRow) {
	t := row.Tenant
	rec := row.Record
	n := row.Node
	key := store.NodeKey(t, rec.Position)
	if !r.laterPass {
		if n.Type == pb.NodeType_NODE_TYPE_PENDING { // it is never imported, so the checks of an import do not apply
			hasPartsAndKey := len(n.GetRecording().GetPending()) > 0 && len(n.Recording.Keys) > 0
			if !hasPartsAndKey || n.NodeData != nil || n.CreatedAt == nil {
				r.fault(FaultRecord, key, "is a pending node, which must have parts, a key and created_at, and no node_data")
			}
		} else if n.Type == pb.NodeType_NODE_TYPE_EXTRACTION_BUDGET { // likewise
			if n.GetRecording().GetExtractionBudget() == nil || n.NodeData != nil || n.CreatedAt == nil {
				r.fault(FaultRecord, key, "is an extraction budget, which must have its record and created_at, and no node_data")
			}
		} else if n.Type == pb.NodeType_NODE_TYPE_FOLDED_DIGESTS { // likewise
			if len(n.GetRecording().GetFoldedDigests().GetKeys()) == 0 || n.NodeData != nil || n.CreatedAt == nil {
				r.fault(FaultRecord, key, "is a node of folded digests, which must have keys and created_at, and no node_data")
			}
		} else if n.Type == pb.NodeType_NODE_TYPE_UNDECIDED { // likewise
			if list := n.GetRecording().GetUndecided(); list.GetErasureId() == "" || len(list.Records) == 0 || n.NodeData != nil {
				r.fault(FaultRecord, key, "is the list of an erasure, which must have erasure_id and records, and no node_data")
			}
		} else if n.Type == pb.NodeType_NODE_TYPE_REMOVAL_MARKS { // likewise
			if m := n.GetRecording().GetRemovalMarks(); len(m.GetKeys()) == 0 || m.RemovedAt == nil || n.NodeData != nil {
				r.fault(FaultRecord, key, "is a node of removal marks, which must have keys and removed_at, and no node_data")
			}
		} else if n.Type == pb.NodeType_NODE_TYPE_ARCHIVED_FACTS {
			r.remnants(key, row)
		} else if err := graph.VerifyNode(n); err != nil {
			r.fault(FaultRecord, key, "%v", err)
		}
		r.revisions(key, rec.Created, rec.Modified)
		r.inOrder(t, key, store.EventKey{Revision: rec.Created, Ordinal: rec.Ordinal})
	}
	r.membership(key, row)
	creation := store.EventKey{Revision: rec.Created, Ordinal: rec.Ordinal}
	switch {
	case rec.Ordinal == graph.Untold, !r.sys.Trimmed.Less(creation):
	case graph.TellsDetail(n.Type):
		r.references.Due(referenceKey(refDetail, t, uint64(creation.Revision), uint64(creation.Ordinal), n.Id), 1)
	case !r.laterPass:
		r.creationEvent(key, row, creation)
	}
}

func (r *rules) revisions(key []byte, created, modified graph.Revision) {
	if now := fsm.Revision(r.sys); created == 0 || created > modified || modified > now {
		r.fault(FaultRevision, key, "was created at revision %d and modified at %d, but the state is at %d", created, modified, now)
	}
}

// inOrder checks that creation events are in position order, since both are allocated together. Restored nodes have no
// event.
func (r *rules) inOrder(t graph.Tenant, key []byte, creation store.EventKey) {
	if creation.Ordinal == graph.Untold {
		return
	}
	if t == r.tenant && !r.newest.Less(creation) {
		r.fault(FaultRevision, key, "has the creation event %v, but the previous node has %v", creation, r.newest)
	}
	r.tenant, r.newest = t, creation
}

// membership checks a node's session membership.
func (r *rules) membership(key []byte, row store.NodeRow) {
	rec, n := row.Record, row.Node
	switch {
	case n.Type == pb.NodeType_NODE_TYPE_SESSION:
		if rec.Session != rec.Position {
			r.fault(FaultMember, key, "is a session and belongs to position %d instead of itself", rec.Session)
		}
	case graph.OutsideSessions(n):
		if rec.Session != 0 || n.SessionId != "" {
			r.fault(FaultMember, key, "is %v, which cannot belong to a session, but belongs to %q at position %d", n.Type, n.SessionId, rec.Session)
		}
	default:
		if rec.Session == 0 {
			r.fault(FaultMember, key, "is %v and belongs to no session", n.Type)
		}
	}
	if rec.Session != 0 {
		r.references.Due(referenceKey(refSession, row.Tenant, uint64(rec.Session), 0, n.SessionId), 1)
	}
}

// edge checks an edge's row.
func (r *rules) edge(row store.EdgeRow) {
	t := row.Tenant
	rec := row.Record
	e := row.Edge
	key := store.EdgeKey(t, rec.Position)
	if !r.laterPass {
		err := graph.VerifyEdge(e)
		if err == nil && rec.Automatic {
			err = graph.VerifyAutomatic(rec)
		}
		if err != nil {
			r.fault(FaultRecord, key, "%v", err)
		}
		r.revisions(key, rec.Created, rec.Modified)
	}
	r.references.Due(referenceKey(refEndpoint, t, uint64(rec.From), uint64(rec.FromSession), e.FromNodeId), 1)
	r.references.Due(referenceKey(refEndpoint, t, uint64(rec.To), uint64(rec.ToSession), e.ToNodeId), 1)
}
