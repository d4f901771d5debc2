package usage

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/subject"
)

// maxReplyBytes leaves space in a reply for totals, model names and a page token.
const maxReplyBytes = graph.MaxReplyBytes - 512<<10

// framingBytes is the most that the tag and the length of a row add to a reply.
const framingBytes = 4

// A Reader answers one request of one tenant.
type Reader struct {
	// View hides what is under a tombstone, and Rows must not count it.
	View graph.View
	Rows *derived.Tx
	// MetadataKeys are those of the consumer.
	MetadataKeys []string
	Prices       []*pb.ModelPrice

	lookup subject.Lookup
	table  priceTable
	priced map[string]*pb.ModelPrice
	names  map[graph.Position]name
}

// A name is that of an agent or a template, with the template's version.
type name struct{ name, version string }

// nameAt returns the zero name for position 0 and for a deleted node.
func (r *Reader) nameAt(at graph.Position) (name, error) {
	if found, ok := r.names[at]; ok || at == 0 {
		return found, nil
	}
	n, _, err := nodeAt(r.View, at)
	if r.names == nil {
		r.names = map[graph.Position]name{}
	}
	r.names[at] = name{cmp.Or(n.GetAgent().GetName(), n.GetTemplate().GetName()), n.GetTemplate().GetVersion()}
	return r.names[at], err
}

func (r *Reader) priceOf(model string) *pb.ModelPrice {
	if r.table == nil {
		r.table, r.priced = newPriceTable(r.Prices), map[string]*pb.ModelPrice{}
	}
	p, ok := r.priced[model]
	if !ok {
		p = r.table.find(model)
		r.priced[model] = p
	}
	return p
}

// eachFact calls fn with the facts in a span, of one session or of all (0), until it returns false. It finds them through
// the graph's time index.
func (r *Reader) eachFact(ctx context.Context, session graph.Position, s span, fn func(session graph.Position, f *fact) (bool, error)) error {
	nodes := r.View.NodeReader()
	defer nodes.Close()
	var f fact
	for _, typ := range []pb.NodeType{responseType, toolType} {
		for e, err := range r.View.Walk(graph.Walk{Session: session, Type: typ, After: &s.from, Before: new(s.to - 1), OldestFirst: true}) {
			rec := graph.NodeRecord{Session: session}
			if err == nil && session == 0 {
				rec, _, err = nodes.NodeAt(e.Position)
			}
			value, getErr := r.Rows.Get(kindFact, factKey(rec.Session, e.Position))
			if err := cmp.Or(err, getErr, ctx.Err()); err != nil {
				return err
			}
			if value == nil {
				continue
			}
			if err := f.decode(value); err != nil {
				return err
			}
			if !s.contains(f.time) { // an update that the rows do not have yet has moved it
				continue
			}
			if more, err := fn(rec.Session, &f); err != nil || !more {
				return err
			}
		}
	}
	return nil
}
