package dataset

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// maxRecordBytes leaves space below the limit of an import for the keys of an earlier version.
	maxRecordBytes = 990_000
	// A plan is full at planSteps writes or planBytes.
	planSteps = 200
	planBytes = 1 << 20
)

// A planner collects the writes of one command.
type planner struct {
	*reader
	txn   *txn.Txn
	plan  *txn.Plan
	bytes int
	// uploads are those of the items that the plan copies from calls.
	uploads []itemUpload
}

// A change is the work of a request.
type change[T any] struct {
	lock string
	// plan clears Final if it needs another command. committed, if not nil, is called after each command.
	plan      func(*planner)
	committed func()
	// reply gets the node that the last plan names as its result.
	reply func(*reader, *pb.Node) T
}

func write[T any](ctx context.Context, s *Service, req proto.Message, c change[T]) (reply T, err error) {
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return reply, err
	}
	return writeIn(ctx, t, c)
}

func writeIn[T any](ctx context.Context, t *txn.Txn, c change[T]) (reply T, err error) {
	unlock, err := t.Lock(c.lock)
	if err != nil {
		return reply, err
	}
	defer unlock()
	last := t.Replayed
	for final := false; !final && t.Replayed == nil; {
		result, err := t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
			p := &planner{reader: newReader(ctx, st), txn: t, plan: &txn.Plan{Final: true, Atomic: true, ShowDeletes: true}}
			c.plan(p)
			final = p.plan.Final
			return p.plan, p.err
		})
		if err != nil {
			return reply, err
		}
		last = &result
		if c.committed != nil {
			c.committed()
		}
	}
	err = t.View(func(st *txn.Snapshot) error {
		r := newReader(ctx, st)
		reply = c.reply(r, txn.FirstNode(*last))
		return r.err
	})
	return reply, err
}

func (p *planner) full() bool { return len(p.plan.Steps) >= planSteps || p.bytes >= planBytes }

func (p *planner) add(w *logpb.RecordWrite, n *pb.Node) {
	p.plan.Steps = append(p.plan.Steps, &txn.Step{RecordWrite: w})
	p.bytes += proto.Size(n)
}

// need makes the plan depend on the existence of a node.
func (p *planner) need(id string) { p.plan.Nodes = append(p.plan.Nodes, &logpb.NodeCondition{Id: id}) }

// watch makes the plan depend on the newest node with a key.
func (p *planner) watch(key []byte) {
	condition := &logpb.KeyCondition{Key: key}
	for at, err := range p.Graph.Lookup(0, key) {
		p.ok(err)
		condition.Newest = uint64(at)
		break
	}
	p.plan.Keys = append(p.plan.Keys, condition)
}

// edit returns the stored node with an id, or nil if there is none, and a copy or a new node for the caller to change
// and save. The plan then depends on the stored node being unchanged.
func (p *planner) edit(id string, t pb.NodeType) (old, n *pb.Node) {
	found := p.node(id, t)
	if found.Node == nil {
		p.watch(self.of(id))
		return nil, &pb.Node{Id: id, Type: t, Recording: &pb.Recording{}}
	}
	p.plan.Nodes = append(p.plan.Nodes, &logpb.NodeCondition{Id: id, Digest: graph.NodeDigest(found.Record)})
	return found.Node, proto.CloneOf(found.Node)
}

// save plans to write a node as a member of some lists, and reports whether the node replaces a stored version that
// differs. It sets *updated only in that case: until its first update, a record has the commit timestamp of its
// creation.
func (p *planner) save(old, n *pb.Node, updated **timestamppb.Timestamp, lists ...[]byte) (replaced bool) {
	n.Recording.Keys = append(slices.Concat(lists, p.originKeys(n.Recording.Origin)), self.of(n.Id))
	if size := proto.Size(n.Recording); size > maxRecordBytes {
		p.ok(graph.Invalidf("request", "would store a record of %d bytes, at most %d", size, maxRecordBytes))
	}
	p.ok(graph.CheckImport("", n))
	switch {
	case old == nil:
		p.add(txn.Create(n), n)
	case !proto.Equal(old, n):
		before := cmp.Or(*updated, old.CreatedAt).AsTime()
		*updated = graph.Timestamp(max(p.Now.UnixNano(), before.UnixNano()+1))
		p.add(txn.Replace(n), n)
		return true
	}
	return false
}
