package erase

// This file stores the list that an erasure leaves for an operator to decide. The subject's words are gone by then, so no
// search could rebuild it. A receipt cuts its lists and is evicted, whereas these records stay until the list is decided.

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// entriesPerNode bounds one stored part of a list.
const entriesPerNode = 1000

// A list has the undecided records and gaps of an erasure by id.
type list map[string]*pb.UndecidedRecord

// isGap reports whether an entry stands for records that the erasure could not examine.
func isGap(r *pb.UndecidedRecord) bool { return r.Kind == receipt.GapKind }

func (l list) add(r *pb.UndecidedRecord) { l[r.Id] = merged(l[r.Id], r) }

// merged joins two entries about one record. known may be nil. A near miss that is also listed for review, as
// when it quotes the subject, has both reasons. It stays a near miss, which erase_unnamed keeps.
func merged(known, added *pb.UndecidedRecord) *pb.UndecidedRecord {
	switch {
	case known == nil:
		return added
	case !known.NearMiss && !added.NearMiss:
		return known
	case !known.NearMiss: // the near miss comes first
		known, added = added, known
	}
	both := proto.CloneOf(known)
	both.Shared = known.Shared || added.Shared
	both.Reason = receipt.JoinReasons(known.Reason, added.Reason)
	return both
}

// addListed adds those entries of a receipt's list that need a decision.
func (l list) addListed(records []receipt.ListedRecord, areNearMisses bool) {
	for _, r := range records {
		if !r.IsUnread() && !r.OtherUser {
			l.add(&pb.UndecidedRecord{Id: r.ID, SessionId: r.Session, Kind: r.Kind, Reason: r.Reason, NearMiss: areNearMisses, Shared: r.Shared})
		}
	}
}

func (l list) addDraft(d erasure.Draft) {
	l.addListed(d.ToReview, false)
	l.addListed(d.NearMisses, true)
	l.addListed(d.Gaps, false)
}

func (l list) sorted() (all []*pb.UndecidedRecord) {
	for _, id := range slices.Sorted(maps.Keys(l)) {
		all = append(all, l[id])
	}
	return all
}

// storedLists returns the nodes of a tenant's lists by erasure.
func storedLists(v graph.View) (map[string][]*pb.Node, error) {
	lists := map[string][]*pb.Node{}
	for n, err := range stored.Walk(v, graph.Walk{Type: stored.UndecidedType, OldestFirst: true}) {
		if err != nil {
			return nil, err
		}
		name := n.Recording.GetUndecided().GetErasureId()
		lists[name] = append(lists[name], n.Node)
	}
	return lists, nil
}

func listIn(nodes []*pb.Node) list {
	l := list{}
	for _, n := range nodes {
		for _, r := range n.Recording.GetUndecided().GetRecords() {
			l.add(r)
		}
	}
	return l
}

// holderOf returns the node that says whose a listed record is: the record, or the session of a member. The node is
// nil if the record is gone. One that was archived is not gone.
func holderOf(v graph.View, r *pb.UndecidedRecord) (stored.Node, error) {
	n, err := stored.Decode(v.NodeByID(r.Id))
	if err != nil || r.SessionId == "" {
		return n, err
	}
	if n.Node != nil {
		return stored.Decode(v.NodeAt(n.Record.Session))
	}
	session, err := stored.Decode(v.NodeByID(r.SessionId))
	if err != nil || session.Node == nil {
		return session, err
	}
	state, err := v.Archive(session.Record.Position)
	if !stored.IsEvicted(state) {
		return stored.Node{}, err
	}
	return session, err
}

// storeList adds to the stored list of an erasure the entries that it lacks. A tenant that is being deleted needs none.
func (a remover) storeList(ctx context.Context, p *erasurePlan, l list) error {
	if len(l) == 0 {
		return nil
	}
	st := a.open(ctx, p.Erasure)
	defer st.Close()
	if ends, err := isBeingDeleted(st); err != nil || ends {
		return err
	}
	lists, err := storedLists(st.Graph)
	if err != nil {
		return err
	}
	known := listIn(lists[p.Name])
	missing := slices.DeleteFunc(l.sorted(), func(r *pb.UndecidedRecord) bool {
		return proto.Equal(known[r.Id], merged(known[r.Id], r))
	})
	for some := range slices.Chunk(missing, entriesPerNode) {
		part := &pb.UndecidedList{ErasureId: p.Name, Records: some}
		if p.level >= causesLevel {
			part.EarlierErasureIds = p.draft.Earlier()
		}
		kind := &pb.Recording_Undecided{Undecided: part}
		write := txn.Create(&pb.Node{Id: txn.NewID(), Type: stored.UndecidedType, Recording: &pb.Recording{Kind: kind}})
		if err := a.propose(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: []*logpb.RecordWrite{write}})); err != nil {
			return err
		}
	}
	return nil
}

// storeOverflow stores the list early if the draft of a plan has no room for all of it. earlier is the previous draft.
func (a remover) storeOverflow(ctx context.Context, p *erasurePlan, earlier erasure.Draft) error {
	listsAllToReview := p.draft.ToReviewCount <= int64(len(p.draft.ToReview))
	listsAllNearMisses := p.draft.NearMissCount <= int64(len(p.draft.NearMisses))
	if listsAllToReview && listsAllNearMisses {
		return nil
	}
	l := list{}
	l.addListed(p.toReview, false)
	l.addListed(slices.Concat(earlier.NearMisses, p.nearMisses), true)
	return a.storeList(ctx, p, l)
}

// deleteList deletes the stored list of the named erasure, if there is one. inTenantOf only selects the tenant.
func (a remover) deleteList(ctx context.Context, inTenantOf *logpb.Erasure, name string) error {
	if name == "" {
		return nil
	}
	st := a.open(ctx, inTenantOf)
	lists, err := storedLists(st.Graph)
	st.Close()
	for some := range slices.Chunk(lists[name], 250) {
		records := &logpb.WriteRecords{}
		for _, n := range some {
			records.Writes = append(records.Writes, txn.Delete(n.Id))
		}
		if err := a.propose(ctx, st.Tenant, txn.WriteRecords(records)); err != nil {
			return err
		}
	}
	return err
}

// completeList stores the whole list after the last deletion, and counts its records in the draft.
func (a remover) completeList(ctx context.Context, st *txn.Snapshot, p *erasurePlan) error {
	all, err := st.Erasures()
	if err != nil {
		return err
	}
	lists, err := storedLists(st.Graph)
	if err != nil {
		return err
	}
	p.addSearchGaps()
	l := list{}
	if !p.draft.Decided && finishersIn(all)[p.Name] == nil { // a restore repeats both erasures
		l = listIn(lists[p.Name])
		l.addDraft(p.draft)
	}
	var toReview int64
	for id, r := range l {
		if isGap(r) {
			continue
		}
		holder, err := holderOf(st.Graph, r)
		if err != nil {
			return err
		}
		if holder.Node == nil {
			delete(l, id)
		} else if !r.NearMiss {
			toReview++
		}
	}
	p.draft.ToReviewCount = max(p.draft.ToReviewCount, toReview)
	p.draft.Undecided = int64(len(l))
	if len(l) == 0 {
		return a.deleteList(ctx, p.Erasure, p.Name)
	}
	return a.storeList(ctx, p, l)
}
