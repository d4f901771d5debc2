// Package quarantine implements source quarantine: QuarantineService, and the filter that excludes records derived from
// a quarantined source from recall. See docs/memory/quarantine.md.
//
// A quarantine is a hidden node that names its source. It changes no other node, so lifting it restores everything. What
// it affects follows from provenance: each replica caches a downstream walk as a baseline, and a read walks upstream
// through what was written since. A job extends the baseline from the changes.
//
// The ids that a walk finds are also stored, in additional nodes, so that they stay affected when the path to them is
// deleted or archived.
package quarantine

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// idsPerList keeps a list of the longest ids within the size of a node.
const idsPerList = 2000

// listKey returns the lookup key of the lists of ids that a quarantine has reached. For an empty id, it returns the
// lookup key of the quarantines themselves.
func listKey(quarantineID string) []byte { return stored.PlainKey("quarantine", quarantineID) }

func newNode(q *pb.StoredQuarantine) *pb.Node {
	return &pb.Node{Id: txn.NewID(), Type: stored.QuarantineType, Recording: &pb.Recording{
		Kind: &pb.Recording_Quarantine{Quarantine: q}, Keys: [][]byte{listKey(q.QuarantineId)},
	}}
}

// load returns the lists of a quarantine or, for an empty id, all quarantines, newest first. It also returns the
// condition that no such node is added.
func load(v graph.View, quarantineID string) (all []*pb.Node, unchanged []*logpb.KeyCondition, err error) {
	condition := &logpb.KeyCondition{Key: listKey(quarantineID)}
	for n, err := range stored.Lookup(v, condition.Key) {
		if err != nil {
			return nil, nil, err
		}
		condition.Newest = max(condition.Newest, uint64(n.Record.Position))
		if n.Type == stored.QuarantineType {
			all = append(all, n.Node)
		}
	}
	return all, []*logpb.KeyCondition{condition}, nil
}

func find(v graph.View, id string) (*pb.Node, error) {
	if id == "" || len(id) > graph.MaxNameBytes {
		return nil, graph.Invalidf("id", "is %d bytes, must be 1 to %d", len(id), graph.MaxNameBytes)
	}
	n, err := stored.Decode(v.NodeByID(id))
	if q := n.GetRecording().GetQuarantine(); err == nil && (q == nil || q.QuarantineId != "") {
		err = stored.NotFound("quarantine", "Source quarantine", id)
	}
	return n.Node, err
}

// A walk is what a quarantine affects in one snapshot.
type walk struct {
	*provenance.Baseline
	node     *pb.Node
	revision graph.Revision
	// unlisted has the reached nodes that are in no stored list.
	unlisted map[string]*provenance.Reached
	// newestList is the last list that was read, and fromLists are the ids from lists that were not followed yet.
	newestList graph.Position
	fromLists  []provenance.Reached
	// newestCovered is the last list that filters know, and documentsCovered the position up to which they know the documents.
	// The mutex of the cache guards both.
	newestCovered, documentsCovered graph.Position
	// scanned is true once the documents have been searched by name.
	scanned bool
}

// newWalk follows a quarantine from its source, from further seeds, and from its lists.
func newWalk(st *txn.Snapshot, n *pb.Node, more ...provenance.Reached) (*walk, error) {
	q := n.Recording.GetQuarantine()
	w := &walk{node: n, unlisted: map[string]*provenance.Reached{}, Baseline: &provenance.Baseline{
		NodeID: q.NodeId, DocumentKeys: slices.Collect(slices.Chunk(q.DocumentDigest, graph.LookupKeyBytes)),
		Since: st.Now.UnixNano(),
	}}
	if n.CreatedAt != nil { // a new quarantine is walked before it is stored
		w.Since = n.CreatedAt.AsTime().UnixNano()
	}
	if !mask.In(q.Source) { // other sources may mask alike
		w.DocumentName = q.Source
	}
	if own := recorded.DocumentKeys(st, q.Source); q.Source != "" && !bytes.Equal(slices.Concat(own...), q.DocumentDigest) {
		w.DocumentKeys = append(w.DocumentKeys, own...) // it was imported with the keys of another cluster
	}
	if q.Source != "" {
		w.DocumentKeys = append(w.DocumentKeys, recorded.ArchivedDocumentKey(q.Source))
	}
	sources, err := w.sources(recorded.WithRemnants(st.Graph))
	if err != nil {
		return nil, err
	}
	if err := w.readLists(st.Graph); err != nil {
		return nil, err
	}
	reached, err := w.Reach(st.Graph, slices.Concat(sources, more, w.fromLists))
	if err != nil {
		return nil, err
	}
	w.apply(st, &provenance.Extension{Of: w.Baseline, Reached: reached})
	w.newestCovered = w.newestList
	return w, nil
}

// apply advances a walk to a snapshot.
func (w *walk) apply(st *txn.Snapshot, e *provenance.Extension) {
	for id := range e.Replaced {
		delete(w.unlisted, id)
	}
	for id, r := range e.Reached {
		if w.Reached[id] == nil || e.Replaced[id] {
			w.unlisted[id] = r
		}
	}
	for _, r := range w.fromLists {
		delete(w.unlisted, r.ID)
	}
	w.fromLists = nil
	w.revision = st.Revision
	e.Apply(graph.Position(st.System().Position), st.System().Instant)
}

// sources returns the node that the quarantine names, its members if it is a session, and the documents.
func (w *walk) sources(v graph.View) (seeds []provenance.Reached, err error) {
	var groups []iter.Seq2[stored.Node, error]
	for _, key := range w.DocumentKeys {
		groups = append(groups, stored.Lookup(v, key))
	}
	if w.NodeID != "" {
		seeds = append(seeds, provenance.Reached{ID: w.NodeID})
		root, err := stored.Decode(v.NodeByID(w.NodeID))
		if err != nil {
			return nil, err
		}
		if root.GetSession() != nil {
			groups = append(groups, stored.Walk(v, graph.Walk{Session: root.Record.Position, OldestFirst: true}))
		}
	}
	for _, group := range groups {
		for n, err := range group {
			if err != nil {
				return nil, err
			}
			if provenance.HasContent(n.Type) {
				seeds = append(seeds, provenance.Reached{ID: n.Id})
			}
		}
	}
	return seeds, nil
}

// readLists reads the lists that were stored since its last call. It skips a listed memory that was replaced after its
// list was stored.
func (w *walk) readLists(v graph.View) error {
	var lists []stored.Node
	for list, err := range stored.Lookup(v, listKey(w.node.Id)) {
		if err != nil {
			return err
		}
		if list.Record.Position <= w.newestList {
			break
		}
		lists = append(lists, list)
	}
	for _, list := range slices.Backward(lists) {
		q := list.GetRecording().GetQuarantine()
		for _, id := range q.GetReachedIds() {
			delete(w.unlisted, id)
			if w.Reached[id] != nil {
				continue
			}
			n, err := stored.Decode(v.NodeByID(id))
			if err != nil {
				return err
			}
			if !stored.Memory(n.Node).GetUpdatedAt().AsTime().After(list.CreatedAt.AsTime()) {
				w.fromLists = append(w.fromLists, provenance.Reached{ID: id, Relation: provenance.ReachedEarlier, Inferred: q.Inferred})
			}
		}
		w.newestList = list.Record.Position
	}
	return nil
}

// inOrder returns the reached nodes that are in the graph, oldest first.
func inOrder(reached map[string]*provenance.Reached) []*provenance.Reached {
	all := slices.SortedFunc(maps.Values(reached), func(a, b *provenance.Reached) int { return cmp.Compare(a.Position, b.Position) })
	return slices.DeleteFunc(all, func(r *provenance.Reached) bool { return r.Position == 0 })
}

// newLists returns the writes that store the ids which are in no list yet.
func (w *walk) newLists() (steps []*txn.Step) {
	unlisted := map[bool][]string{}
	for _, r := range inOrder(w.unlisted) {
		unlisted[r.Inferred] = append(unlisted[r.Inferred], r.ID)
	}
	for _, inferred := range []bool{false, true} {
		for ids := range slices.Chunk(unlisted[inferred], idsPerList) {
			list := newNode(&pb.StoredQuarantine{QuarantineId: w.node.Id, ReachedIds: ids, Inferred: inferred})
			steps = append(steps, &txn.Step{RecordWrite: txn.Create(list)})
		}
	}
	return steps
}

// summary returns the quarantine with its counts. A session counts as inferred if all its affected nodes are.
func (w *walk) summary() *pb.Quarantine {
	counts, onlyInferred := map[bool]*pb.AffectedCounts{false: {}, true: {}}, map[graph.Position]bool{}
	for _, r := range w.Reached {
		switch c := counts[r.Inferred]; r.Type {
		case stored.ResponseType:
			c.Responses++
		case stored.MemoryType:
			c.Memories++
		case stored.DocumentType:
			c.Documents++
		case stored.ToolType:
			c.ToolInvocations++
		case stored.PromptType:
			c.Prompts++
		}
		if inferred, seen := onlyInferred[r.Session]; r.Session != 0 && (!seen || inferred) {
			onlyInferred[r.Session] = r.Inferred
		}
	}
	for _, inferred := range onlyInferred {
		counts[inferred].Sessions++
	}
	q := w.node.Recording.GetQuarantine()
	return &pb.Quarantine{
		Id: w.node.Id, NodeId: q.NodeId, Source: q.Source, Reason: q.Reason, CreatedAt: w.node.CreatedAt, WrittenBy: w.node.WrittenBy,
		Affected: counts[false], Inferred: counts[true],
	}
}

// page returns the summary with a page of the affected nodes. Page tokens depend only on the source, so they are valid
// for all quarantines and dry runs of that source.
func (w *walk) page(ctx context.Context, st *txn.Snapshot, limit int32, token string) (*pb.Quarantine, error) {
	reply := w.summary()
	page := txn.NewPage[*pb.AffectedNode](ctx, cmp.Or(int(limit), defaultLimit))
	pages := st.PageTokens(&pb.Quarantine{NodeId: reply.NodeId, Source: reply.Source})
	from, err := pages.Cursor(token)
	if err != nil {
		return nil, err
	}
	view := recorded.WithRemnants(st.Graph)
	for _, r := range inOrder(w.Reached) {
		if from != nil && r.Position < from.Position {
			continue
		}
		n, err := stored.Decode(view.NodeAt(r.Position))
		if err != nil {
			return nil, err
		}
		shown := &pb.AffectedNode{Node: provenance.Summarize(n.Node), ViaNodeId: r.ViaID, Relation: r.Relation, Inferred: r.Inferred}
		added, err := page.Add(shown, graph.Place{Position: r.Position + 1})
		if err != nil {
			return nil, err
		}
		if !added {
			break
		}
	}
	reply.Nodes = page.Items
	reply.NextPageToken = pages.Token(page.Next)
	return reply, nil
}
