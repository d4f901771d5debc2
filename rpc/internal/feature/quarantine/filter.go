package quarantine

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
)

// A Filter withholds the affected nodes of one snapshot. After an error it withholds every node, and keeps that error.
type Filter struct {
	// ids are the ids of the quarantines, in the order of the taint's baselines.
	ids    []string
	taint  *provenance.Taint
	err    error
	view   graph.View
	copies *recorded.Copies
	// These cache DocumentsOf and findArchivedCopies.
	documents      map[string]*recorded.DocumentTexts
	archivedCopies map[string]map[string]string
}

// NewFilter returns the filter of a snapshot. If the service is nil, the filter allows everything.
func (s *Service) NewFilter(st *txn.Snapshot) *Filter {
	if s == nil {
		return &Filter{}
	}
	all, _, err := load(st.Graph, "")
	f := &Filter{err: err, view: st.Graph, documents: map[string]*recorded.DocumentTexts{}}
	var baselines []*provenance.Baseline
	for _, n := range all {
		w, err := s.cacheOf(st, n.Id).get(st, n)
		if err != nil {
			return &Filter{err: err}
		}
		f.ids = append(f.ids, n.Id)
		baselines = append(baselines, w.Baseline)
	}
	if len(all) > 0 {
		f.taint = provenance.NewTaint(st.Graph, baselines)
		f.copies = recorded.NewCopies(st.Graph, st.Digester())
		f.archivedCopies = map[string]map[string]string{}
	}
	return f
}

// Allows reports whether no quarantine affects the node with an id.
func (f *Filter) Allows(id string) bool { return f.quarantineOf(id) == "" && f.err == nil }

// IsEmpty reports whether the tenant has no quarantine.
func (f *Filter) IsEmpty() bool { return f.taint == nil }

// AllowsMessage is like Allows, but also withholds a message from which an affected document cannot be removed.
func (f *Filter) AllowsMessage(n *pb.Node) bool {
	_, hasDocument := f.HasArchivedDocument(n)
	return !hasDocument && f.Allows(n.Id)
}

// Narrow returns a predicate for the nodes that pass both accept and the filter. accept may be nil. Without a
// quarantine or an error, Narrow returns accept itself.
func (f *Filter) Narrow(accept func(*pb.Node) bool) func(*pb.Node) bool {
	if f.taint == nil && f.err == nil {
		return accept
	}
	return func(n *pb.Node) bool { return (accept == nil || accept(n)) && f.Allows(n.Id) }
}

// DocumentsOf returns the affected documents that the messages of a session may contain. These include the documents of
// the sessions whose history it repeats.
func (f *Filter) DocumentsOf(sessionID string) *recorded.DocumentTexts {
	if known := f.documents[sessionID]; known != nil {
		return known
	}
	documents := &recorded.DocumentTexts{}
	if f.taint == nil {
		return documents
	}
	f.documents[sessionID] = documents
	isAffected := func(id string) bool { return !f.Allows(id) }
	for _, id := range f.copies.Conversation(sessionID) {
		session, err := stored.Decode(f.view.NodeByID(id))
		if session.GetSession() != nil {
			err = documents.AddSession(f.view, session.Record.Position, isAffected)
		}
		f.err = cmp.Or(f.err, err, f.copies.Err)
	}
	return documents
}

// hasPasted reports whether a node is a prompt that contains an affected document.
func (f *Filter) hasPasted(id string) bool {
	if f.taint == nil {
		return false
	}
	n, err := stored.Decode(f.view.NodeByID(id))
	f.err = cmp.Or(f.err, err)
	text := n.GetPrompt().GetContent()
	return text != "" && f.DocumentsOf(n.SessionId).Blank(text) != text
}

// Err returns the first error.
func (f *Filter) Err() error { return f.err }

func (f *Filter) quarantineOf(id string) string {
	if f.taint == nil || f.err != nil {
		return ""
	}
	var i int
	i, f.err = f.taint.Source(id)
	if i < 0 {
		return ""
	}
	return f.ids[i]
}

// A cacheKey has the cluster's epoch, because a restore reuses positions.
type cacheKey struct {
	epoch        uint32
	tenant       graph.Tenant
	quarantineID string
}

// cached is the latest walk of a quarantine.
type cached struct {
	// firstWalk makes concurrent reads share the walk after a restart.
	firstWalk sync.Mutex
	walk      atomic.Pointer[walk]
}

func (s *Service) cacheOf(st *txn.Snapshot, id string) *cached {
	c, _ := s.walks.LoadOrStore(cacheKey{st.System().Lineage, st.Tenant, id}, &cached{})
	return c.(*cached)
}

// get returns the cached walk of quarantine n, and makes it on first use. It updates the walk with the documents and
// lists that were stored since.
func (c *cached) get(st *txn.Snapshot, n *pb.Node) (*walk, error) {
	c.firstWalk.Lock()
	defer c.firstWalk.Unlock()
	if c.walk.Load() == nil {
		w, err := newWalk(st, n)
		if err != nil {
			return nil, err
		}
		c.walk.Store(w)
	}
	w := c.walk.Load()
	if last := graph.Position(st.System().Position); last > w.documentsCovered {
		if err := w.CoverNewDocuments(st.Graph, w.documentsCovered, st.System().Instant); err != nil {
			return nil, err
		}
		w.documentsCovered = last
	}
	return w, w.coverNewLists(st.Graph)
}

// coverNewLists lets filters see the lists that other replicas have stored, before this one extends its walk.
func (w *walk) coverNewLists(v graph.View) error {
	newest := w.newestCovered
	for at, err := range v.Lookup(0, listKey(w.node.Id)) {
		if err != nil {
			return err
		}
		if at <= w.newestCovered {
			break
		}
		list, err := stored.Decode(v.NodeAt(at))
		if err != nil {
			return err
		}
		w.AddListed(list.GetRecording().GetQuarantine().GetReachedIds(), list.GetCreatedAt().AsTime().UnixNano())
		newest = max(newest, at)
	}
	w.newestCovered = newest
	return nil
}
