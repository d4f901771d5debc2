package dataset

// An experiment's calls repeat the text of their item, and outlive it. An erasure reaches them only through the item
// and its results, so a deleted result leaves a stand-in of the result and a stand-in of the item. A stand-in, which the
// manual calls a tombstone, has ids and digests, but no text, and is in no list. It has neither dataset nor run, and is
// erased like the record that it stands for.

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A deletion plans one command of the deletion of a dataset, an item or a run, or of the replacement of results.
type deletion struct {
	*planner
	keepsItems bool
	// seen has the nodes that the plan visits or writes.
	seen map[string]bool
}

func (s *Service) delete(ctx context.Context, req proto.Message, find func(*reader) *pb.Node) (*emptypb.Empty, error) {
	return write(ctx, s, req, change[*emptypb.Empty]{
		plan: func(p *planner) {
			root := find(p.reader)
			d := &deletion{planner: p, keepsItems: root.GetType() == stored.RunType, seen: map[string]bool{}}
			p.plan.Final = d.deleteTree(root)
		},
		reply: func(*reader, *pb.Node) *emptypb.Empty { return &emptypb.Empty{} },
	})
}

// deleteTree deletes a node after the records that have it in their origin, and reports whether all fit into the plan.
func (d *deletion) deleteTree(n *pb.Node) bool {
	d.seen[n.GetId()] = true
	key := graph.ReferenceKey(n.GetId())
	for child := range d.lookup(key) {
		switch {
		case child.Recording.GetOrigin() == nil || d.seen[child.Id]:
		case child.Id == standInID(n):
			d.saveItemStandIn(n)
		case d.full() || !d.deleteTree(child):
			return false
		}
	}
	d.watch(key)
	d.add(txn.Delete(n.GetId()), n)
	if n.GetType() == stored.RunItemType {
		d.saveResultStandIn(n.Id)
	}
	return true
}

// standInID returns the id of an item's stand-in. The id differs between items that had the same id at different
// times.
func standInID(item *pb.Node) string {
	return stored.DerivedID("deleted item", item.Id, fmt.Sprint(item.CreatedAt.AsTime().UnixNano()))
}

// hasSubjects reports whether any erasure can find an item.
func hasSubjects(item *pb.Node) bool {
	o := graph.OriginOf(item)
	return o.GetTraceId() != "" || len(o.GetSessionIds())+len(o.GetMetadata())+len(item.GetRecording().GetSubjectDigests()) > 0
}

// keepReplacedCalls leaves a stand-in of a stored result if the sent result removes its trace or any of its call ids.
func (d *deletion) keepReplacedCalls(id string, sent *pb.DatasetRunItem) {
	isRemoved := func(call string) bool { return !slices.Contains(sent.CallIds, call) }
	old := graph.OriginOf(d.node(id, stored.RunItemType).Node)
	removesCalls := removesTrace(sent, old) || slices.ContainsFunc(old.GetCallIds(), isRemoved)
	if replacesResult(sent, old) && removesCalls {
		d.saveResultStandIn(id)
	}
}

// saveResultStandIn plans the stand-ins of a result and of its item. It does nothing for a result without calls, or
// whose item has no subject.
func (d *deletion) saveResultStandIn(id string) {
	_, old := d.edit(id, stored.RunItemType)
	result, origin := resultOf(old), originOf(old)
	item := d.node(stored.ItemNodeID(result.ItemId), stored.ItemType).Node
	hasCalls := origin.TraceId != "" || len(origin.CallIds)+len(origin.SessionIds) > 0
	if !hasCalls || !hasSubjects(item) || !slices.Contains(origin.SourceIds, item.Id) {
		return
	}
	d.saveItemStandIn(item)
	origin.SourceIds = []string{standInID(item)}
	kept := &pb.StoredDatasetRunItem{ItemId: result.ItemId, SpanId: result.SpanId}
	recording := &pb.Recording{Origin: origin, Kind: &pb.Recording_DatasetRunItem{DatasetRunItem: kept}}
	d.save(nil, &pb.Node{Id: txn.NewID(), Type: stored.RunItemType, Recording: recording}, &kept.UpdatedAt)
}

// saveItemStandIn copies the subjects of an item. While the item exists, the stand-in only refers to it.
func (d *deletion) saveItemStandIn(item *pb.Node) {
	id := standInID(item)
	if d.seen[id] {
		return
	}
	d.seen[id] = true
	_, item = d.edit(item.Id, stored.ItemType)
	old, n := d.edit(id, stored.ItemType)
	kept := itemOf(n)
	n.Recording.Kind = &pb.Recording_DatasetItem{DatasetItem: kept}
	originOf(n).SourceIds = []string{item.Id}
	if !d.keepsItems {
		origin := originOf(item)
		kept.SourceResponseId = itemOf(item).SourceResponseId
		kept.SourceSpanId = itemOf(item).SourceSpanId
		n.Recording.Origin = &pb.Origin{SessionIds: origin.SessionIds, TraceId: origin.TraceId}
		n.Recording.SubjectDigests = subject.Union(item.Recording.SubjectDigests, d.Digester().Dropped(origin.Metadata, nil), nil)
		subject.AddNames(n, subject.Names(item))
	}
	d.save(old, n, &kept.UpdatedAt)
}
