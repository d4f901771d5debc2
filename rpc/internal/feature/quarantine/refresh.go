package quarantine

// This file has the background job that keeps the cached walks and the stored lists current.

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Refresh extends the quarantines of a tenant by what was written since the last time, and stores what they have reached.
func (s *Service) Refresh(ctx context.Context) error {
	s.refreshing.Lock()
	defer s.refreshing.Unlock()
	st, err := s.Graph.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	all, _, err := load(st.Graph, "")
	st.Close()
	if err != nil {
		return err
	}
	for key := range s.walks.Range {
		k := key.(cacheKey)
		if k.tenant == st.Tenant && !slices.ContainsFunc(all, func(n *pb.Node) bool { return n.Id == k.quarantineID }) {
			s.walks.Delete(key)
		}
	}
	if len(all) == 0 {
		return nil
	}
	walks, err := s.currentWalks(ctx, all)
	if errors.Is(err, derived.ErrBehind) { // the index reports its own failures, and reads do not need this job
		return nil
	}
	for _, w := range walks {
		err = errors.Join(err, s.storeLists(ctx, w))
	}
	return err
}

// KeepReached runs Refresh for a request that is about to remove a provenance path from a source, or that has imported
// such a path. Without a quarantine it costs one lookup.
func (s *Service) KeepReached(ctx context.Context) error {
	st, err := s.beginReadIfAny(ctx)
	if st == nil {
		return err
	}
	st.Close()
	return s.Refresh(ctx)
}

// AffectsAny reports whether a quarantine may affect one of the nodes that find returns. Without a quarantine it costs one
// lookup, and does not call find.
func (s *Service) AffectsAny(ctx context.Context, find func(graph.View) ([]string, error)) bool {
	st, err := s.beginReadIfAny(ctx)
	if st == nil {
		return err != nil
	}
	defer st.Close()
	ids, err := find(st.Graph)
	if err != nil || len(ids) == 0 {
		return err != nil
	}
	filter := s.NewFilter(st)
	return slices.ContainsFunc(ids, func(id string) bool { return !filter.Allows(id) })
}

// beginReadIfAny returns a current snapshot, or nil if the tenant has no quarantine.
func (s *Service) beginReadIfAny(ctx context.Context) (*txn.Snapshot, error) {
	st, err := s.Graph.OpenSnapshot(ctx)
	if err != nil {
		return nil, err
	}
	count, err := st.Graph.CountNodes(0, stored.QuarantineType)
	st.Close()
	if err != nil || count == 0 {
		return nil, err
	}
	return s.Graph.BeginRead(ctx) // a follower must have applied the acknowledged writes
}

// currentWalks returns the cached walks of some quarantines, extended to the latest state.
func (s *Service) currentWalks(ctx context.Context, all []*pb.Node) (walks []*walk, err error) {
	st, rows, err := s.Graph.OpenDerived(ctx, consumerName)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for _, n := range all {
		c := s.cacheOf(st, n.Id)
		w, err := c.get(st, n)
		if err == nil && w.revision < st.System().Trimmed.Revision { // the feed no longer has all changes
			w, err = newWalk(st, n)
		}
		if err != nil {
			return nil, err
		}
		c.walk.Store(w)
		if w.revision <= st.Revision { // a concurrent read may have walked a later state
			walks = append(walks, w)
		}
	}
	if len(walks) == 0 {
		return nil, nil
	}
	return walks, extend(st, rows, walks)
}

// extend reads the changes once for all walks.
func extend(st *txn.Snapshot, rows *derived.Reader, walks []*walk) error {
	oldest := slices.MinFunc(walks, func(a, b *walk) int { return cmp.Compare(a.revision, b.revision) })
	changes := changeSet{st: st, positions: map[graph.Position]bool{}}
	err := errors.Join(changes.addCreated(oldest.Position), changes.addUpdated(rows, oldest.revision), changes.addEvents(oldest.revision))
	if err != nil {
		return err
	}
	var sources []string
	for _, w := range walks {
		if !w.scanned && w.DocumentName != "" {
			sources = append(sources, w.DocumentName)
		}
	}
	named, err := documentsNamed(st, sources...)
	if err != nil {
		return err
	}
	var extensions []*provenance.Extension
	for _, w := range walks {
		if err := w.readLists(st.Graph); err != nil {
			return err
		}
		seeds := slices.DeleteFunc(slices.Concat(named[w.DocumentName], w.fromLists), func(r provenance.Reached) bool { return w.Reached[r.ID] != nil })
		extensions = append(extensions, &provenance.Extension{Of: w.Baseline, Seeds: seeds})
	}
	if err := provenance.Extend(st.Graph, extensions, slices.Sorted(maps.Keys(changes.positions))); err != nil {
		return err
	}
	for i, w := range walks {
		w.apply(st, extensions[i])
		w.scanned = true
	}
	return nil
}

// documentsNamed returns, for each source, the documents with that source or id that the keys of a walk may not find.
func documentsNamed(st *txn.Snapshot, sources ...string) (map[string][]provenance.Reached, error) {
	if len(sources) == 0 {
		return nil, nil
	}
	index, err := names.Open(st)
	if err != nil {
		return nil, err
	}
	found := map[string][]provenance.Reached{}
	for document, err := range index.UnkeyedDocuments(sources...) {
		if err != nil {
			return nil, err
		}
		d := document.Recording.GetDocument()
		for _, name := range sources {
			if d.GetSource() == name || d.GetId() == name {
				found[name] = append(found[name], provenance.Reached{ID: document.Id})
			}
		}
	}
	for _, name := range sources {
		for document, err := range stored.Lookup(recorded.WithRemnants(st.Graph), recorded.ArchivedDocumentKey(name)) {
			if err != nil {
				return nil, err
			}
			found[name] = append(found[name], provenance.Reached{ID: document.Id})
		}
	}
	return found, nil
}

// storeLists stores the ids that a walk has reached and that no replica has stored yet.
func (s *Service) storeLists(ctx context.Context, w *walk) error {
	if len(w.unlisted) == 0 {
		return nil
	}
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return err
	}
	_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		_, exists, err := st.Graph.NodeByID(w.node.Id)
		if err != nil || !exists {
			return &txn.Plan{}, err
		}
		if err := w.readLists(st.Graph); err != nil {
			return nil, err
		}
		return &txn.Plan{
			Steps: w.newLists(),
			Keys:  []*logpb.KeyCondition{{Key: listKey(w.node.Id), Newest: uint64(w.newestList)}},
			Nodes: []*logpb.NodeCondition{{Id: w.node.Id}},
		}, nil
	})
	return err
}
