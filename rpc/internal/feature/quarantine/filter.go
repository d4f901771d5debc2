package quarantine

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
)

// A Filter withholds the affected nodes of one snapshot. After an error it withholds every node, and keeps that error.
type Filter struct {
	// ids are those of the quarantines, in the order of the taint's baselines.
	ids   []string
	taint *provenance.Taint
	err   error
}

// NewFilter returns the filter of a snapshot. That of a nil service allows everything.
func (s *Service) NewFilter(st *txn.Snapshot) *Filter {
	if s == nil {
		return &Filter{}
	}
	all, _, err := load(st.Graph, "")
	f := &Filter{err: err}
	var baselines []*provenance.Baseline
	for _, n := range all {
		b, err := s.cacheOf(st, n.Id).get(st, n)
		if err != nil {
			return &Filter{err: err}
		}
		f.ids, baselines = append(f.ids, n.Id), append(baselines, b)
	}
	if len(all) > 0 {
		f.taint = provenance.NewTaint(st.Graph, baselines)
	}
	return f
}

// Allows reports whether no quarantine affects the node with an id.
func (f *Filter) Allows(id string) bool { return f.quarantineOf(id) == "" && f.err == nil }

// Narrow returns a test for the nodes that accept, which may be nil, and the filter both allow.
func (f *Filter) Narrow(accept func(*pb.Node) bool) func(*pb.Node) bool {
	if f.taint == nil && f.err == nil {
		return accept
	}
	return func(n *pb.Node) bool { return (accept == nil || accept(n)) && f.Allows(n.Id) }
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

// A cacheKey has the cluster's epoch, because a restore hands out positions again.
type cacheKey struct {
	epoch        uint32
	tenant       graph.Tenant
	quarantineID string
}

// cached is the latest baseline of a quarantine.
type cached struct {
	// firstWalk makes concurrent reads share the walk after a restart.
	firstWalk sync.Mutex
	baseline  atomic.Pointer[provenance.Baseline]
	// refreshed is the commit timestamp of the state whose affected nodes are all in stored lists.
	refreshed atomic.Int64
}

func (s *Service) cacheOf(st *txn.Snapshot, id string) *cached {
	c, _ := s.baselines.LoadOrStore(cacheKey{st.System().Lineage, st.Tenant, id}, &cached{})
	return c.(*cached)
}

func (c *cached) get(st *txn.Snapshot, n *pb.Node) (*provenance.Baseline, error) {
	c.firstWalk.Lock()
	defer c.firstWalk.Unlock()
	if c.baseline.Load() == nil {
		w, err := newWalk(st, n)
		if err != nil {
			return nil, err
		}
		c.baseline.Store(w.Baseline)
	}
	return c.baseline.Load(), nil
}

// Refresh renews the baselines of a tenant, and stores what its quarantines have reached since the last time.
func (s *Service) Refresh(ctx context.Context) error {
	st, err := s.Graph.OpenSnapshot(ctx)
	if err != nil {
		return err
	}
	all, _, err := load(st.Graph, "")
	st.Close()
	for key := range s.baselines.Range {
		k := key.(cacheKey)
		if k.tenant == st.Tenant && !slices.ContainsFunc(all, func(n *pb.Node) bool { return n.Id == k.quarantineID }) {
			s.baselines.Delete(key)
		}
	}
	for _, n := range all {
		err = errors.Join(err, s.refresh(ctx, n.Id))
	}
	return err
}

func (s *Service) refresh(ctx context.Context, id string) error {
	t, err := s.Graph.Begin(ctx, action, nil)
	if err != nil {
		return err
	}
	_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		n, err := find(st.Graph, id)
		c := s.cacheOf(st, id)
		if err != nil || c.refreshed.Load() == st.System().Instant {
			return &txn.Plan{}, err
		}
		w, err := newWalk(st, n)
		if err != nil {
			return nil, err
		}
		c.baseline.Store(w.Baseline)
		plan := &txn.Plan{Steps: w.newLists(), Keys: w.listsUnchanged, Nodes: []*logpb.NodeCondition{{Id: id}}}
		if len(plan.Steps) == 0 {
			c.refreshed.Store(w.Instant)
		}
		return plan, nil
	})
	return err
}
