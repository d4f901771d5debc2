package dataset

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// A list is a set of records that share a lookup key. The values are stored.
type list string

const (
	datasets    list = "datasets"
	allItems    list = "items"        // of a dataset, or of "" for the tenant
	activeItems list = "active items" // likewise
	runs        list = "runs"         // likewise
	namedRuns   list = "named runs"   // of a dataset id followed by a name
	results     list = "results"      // of a run
	versions    list = "versions"     // the earlier versions of an item
	naming      list = "naming"       // of a trace id or a call id
	awaiting    list = "awaiting"     // the results that await a call which has no key under naming
	self        list = "self"         // of a node id, for the condition that it is free
)

func (l list) of(owner string) []byte { return stored.PlainKey("dataset list", string(l), owner) }

// A reader reads one snapshot. After its first error it finds nothing, and keeps that error.
type reader struct {
	*txn.Snapshot
	ctx context.Context
	err error
	// withRemnants is the graph with the remnants of archived sessions.
	withRemnants graph.View
	// names caches the names of datasets by id.
	names  map[string]string
	pricer *usage.Pricer
	budget *txn.PageBudget
	// outcomes, if not nil, collects the outcomes of the summarized results by node id.
	outcomes map[string]*outcome
	// warnings are about the results that were shown.
	warnings []string
}

func newReader(ctx context.Context, st *txn.Snapshot) *reader {
	return &reader{
		Snapshot: st, ctx: ctx, withRemnants: recorded.WithRemnants(st.Graph), names: map[string]string{}, budget: txn.NewPageBudget(ctx, true),
	}
}

func read[T any](ctx context.Context, s *Service, reply func(*reader) *T) (*T, error) {
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	r := newReader(ctx, st)
	result := reply(r)
	if r.err != nil {
		return nil, r.err
	}
	return result, nil
}

// ok keeps the first error, including the context's, and reports whether there has been none.
func (r *reader) ok(err error) bool {
	r.err = cmp.Or(r.err, err, r.ctx.Err())
	return r.err == nil
}

// node returns a node if it exists and has the type.
func (r *reader) node(id string, t pb.NodeType) stored.Node {
	if id == "" {
		return stored.Node{}
	}
	n, err := stored.Decode(r.Graph.NodeByID(id))
	if !r.ok(err) || n.GetType() != t {
		return stored.Node{}
	}
	return n
}

func (r *reader) at(position graph.Position) *pb.Node {
	if r.err != nil {
		return nil
	}
	n, err := stored.Decode(r.Graph.NodeAt(position))
	r.ok(err)
	return n.Node
}

// each yields nodes until the first error.
func (r *reader) each(nodes iter.Seq2[stored.Node, error]) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		for n, err := range nodes {
			if !r.ok(err) || !yield(n.Node) {
				return
			}
		}
	}
}

// lookup yields the nodes with a key, newest first.
func (r *reader) lookup(key []byte) iter.Seq[*pb.Node] { return r.each(stored.Lookup(r.Graph, key)) }

// positions is lookup without reading the nodes.
func (r *reader) positions(key []byte) (all []graph.Position) {
	for at, err := range r.Graph.Lookup(0, key) {
		if !r.ok(err) {
			return nil
		}
		all = append(all, at)
	}
	return all
}

func (r *reader) count(key []byte) int32 { return length(r.positions(key)) }

func length[T any](all []T) int32 { return int32(min(len(all), math.MaxInt32)) } // #nosec G115 -- bounded

// fits charges a message to the reply, and reports whether the reply has space for the message.
func (r *reader) fits(m proto.Message) bool {
	full, err := r.budget.Add(m)
	return r.ok(err) && !full
}

type pageRequest interface {
	proto.Message
	GetLimit() int32
	GetPageToken() string
}

// page returns the part of some nodes that a request asks for. It sorts the slice all in place. An offset applies to
// the first page.
func page[T proto.Message](
	r *reader, req pageRequest, all []graph.Position, newestFirst bool, show func(*pb.Node) T,
) (found []T, next string) {
	return pageOfKeys(r, req, all, newestFirst, func(at graph.Position) T { return show(r.at(at)) })
}

// pageOfKeys is page for sort keys that need not be positions of nodes.
func pageOfKeys[T proto.Message](
	r *reader, req pageRequest, all []graph.Position, newestFirst bool, show func(graph.Position) T,
) (found []T, next string) {
	limit, err := txn.Limit(req.GetLimit())
	r.ok(err)
	tokens := r.PageTokens(req)
	cursor, err := tokens.Cursor(req.GetPageToken())
	r.ok(err)
	order := func(a, b graph.Position) int {
		if newestFirst {
			a, b = b, a
		}
		return cmp.Compare(a, b)
	}
	slices.SortFunc(all, order)
	first := 0
	if cursor != nil {
		first, _ = slices.BinarySearchFunc(all, cursor.Position, order)
	} else if skips, ok := req.(interface{ GetOffset() int32 }); ok {
		first = int(skips.GetOffset())
	}
	if first < 0 {
		r.ok(graph.Invalidf("offset", "must not be negative"))
	}
	for i := first; i < len(all) && r.err == nil; i++ {
		if len(found) < limit {
			if entry := show(all[i]); r.fits(entry) || len(found) == 0 {
				found = append(found, entry)
				continue
			}
		}
		return found, tokens.Token(&graph.Place{Position: all[i]})
	}
	return found, ""
}
