package erase

// This file stores the list that an erasure leaves for an operator to decide. The subject's words are gone by then, so no
// search could rebuild it. A receipt cuts its lists and is evicted, whereas these records stay until the list is decided.

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

const (
	// entriesPerNode bounds one stored part of a list.
	entriesPerNode = 1000
	// incomplete is the state of an erasure that has ended, and whose list is not decided.
	incomplete = "incomplete"
)

// A list has the undecided records of an erasure by id.
type list map[string]*pb.UndecidedRecord

// add adds an entry. A near miss replaces another entry about the same record, because it is kept by default.
func (l list) add(r *pb.UndecidedRecord) {
	if l[r.Id] == nil || r.NearMiss {
		l[r.Id] = r
	}
}

// addKept adds those entries of a receipt's list that need a decision.
func (l list) addKept(records []receipt.KeptRecord, areNearMisses bool) {
	for _, r := range records {
		if !r.IsUnread() && !r.OtherUser {
			l.add(&pb.UndecidedRecord{Id: r.ID, SessionId: r.Session, Kind: r.Kind, Reason: r.Reason, NearMiss: areNearMisses, Shared: r.Shared})
		}
	}
}

func (l list) addDraft(d erasure.Draft) {
	l.addKept(d.ToReview, false)
	l.addKept(d.NearMisses, true)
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

// holderOf returns the node that says whose a listed record is: the record, or the session of a call or a span. The node is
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
func (a remover) storeList(ctx context.Context, of *logpb.Erasure, l list) error {
	if len(l) == 0 {
		return nil
	}
	st := a.open(ctx, of)
	defer st.Close()
	if ends, err := isBeingDeleted(st); err != nil || ends {
		return err
	}
	lists, err := storedLists(st.Graph)
	if err != nil {
		return err
	}
	known := listIn(lists[of.Name])
	missing := slices.DeleteFunc(l.sorted(), func(r *pb.UndecidedRecord) bool {
		return known[r.Id] != nil && (known[r.Id].NearMiss || !r.NearMiss)
	})
	for some := range slices.Chunk(missing, entriesPerNode) {
		kind := &pb.Recording_Undecided{Undecided: &pb.UndecidedList{ErasureId: of.Name, Records: some}}
		write := txn.Create(&pb.Node{Id: txn.NewID(), Type: stored.UndecidedType, Recording: &pb.Recording{Kind: kind}})
		if err := a.propose(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: []*logpb.RecordWrite{write}})); err != nil {
			return err
		}
	}
	return nil
}

// storeOverflow stores the list early if the draft of a plan has no room for all of it. earlier is the previous draft.
func (a remover) storeOverflow(ctx context.Context, p *erasurePlan, earlier erasure.Draft) error {
	if p.draft.ToReviewCount <= int64(len(p.draft.ToReview)) && p.draft.NearMissCount <= int64(len(p.draft.NearMisses)) {
		return nil
	}
	l := list{}
	l.addKept(p.toReview, false)
	l.addKept(slices.Concat(earlier.NearMisses, p.nearMisses), true)
	return a.storeList(ctx, p.Erasure, l)
}

// deleteList deletes the stored list of an erasure in the tenant of another.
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
	l := list{}
	if !p.draft.Decided && finishersIn(all)[p.Name] == nil { // a restore repeats both erasures
		l = listIn(lists[p.Name])
		l.addDraft(p.draft)
	}
	var toReview int64
	for id, r := range l {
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
	return a.storeList(ctx, p.Erasure, l)
}

// finishersIn returns the erasures that finish another, by the name of that.
func finishersIn(all []*logpb.Erasure) map[string]*logpb.Erasure {
	finishers := map[string]*logpb.Erasure{}
	for _, e := range all {
		if hasField(e, "finishes") {
			finishers[erasure.DraftOf(e).Finishes] = e
		}
	}
	return finishers
}

// hasField reports whether a draft or a receipt may have a field, without decoding its megabyte.
func hasField(e *logpb.Erasure, name string) bool {
	return bytes.Contains(e.Receipt, []byte(`"`+name+`":`))
}

// incompleteIn returns the incomplete erasures of a tenant as callers see them, by name. It includes those that the
// cluster has evicted, of which only the list is left. all has the erasures that it remembers.
func incompleteIn(v graph.View, t graph.Tenant, all []*logpb.Erasure) (map[string]*pb.Erasure, error) {
	lists, err := storedLists(v)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(slices.Clone(all), func(e *logpb.Erasure) bool { return graph.Tenant(e.OfTenant) != t })
	finishers := finishersIn(all)
	found := map[string]*pb.Erasure{}
	for _, e := range all {
		delete(lists, e.Name)
		if e.Finished == 0 || !hasField(e, "undecided") || finishers[e.Name].GetFinished() != 0 {
			continue
		}
		found[e.Name] = erasureOf(e, nil)
		found[e.Name].State = incomplete
		found[e.Name].Undecided = erasure.DraftOf(e).Undecided
	}
	for name, nodes := range lists {
		at := nodes[0].CreatedAt
		found[name] = &pb.Erasure{ErasureId: name, State: incomplete, Undecided: int64(len(listIn(nodes))), StartedAt: at, FinishedAt: at}
	}
	return found, nil
}

// CountIncomplete counts the incomplete erasures of all tenants, as far as this node has applied the log.
func (a *Service) CountIncomplete() (count int, _ error) {
	snap := a.Machine.Store().Snapshot()
	defer snap.Close()
	all, err := snap.Erasures()
	if err != nil {
		return 0, err
	}
	tenants, err := snap.Tenants()
	if err != nil {
		return 0, err
	}
	for _, row := range append(tenants, &logpb.Tenant{Id: uint32(graph.DefaultTenant)}) {
		if endsTenant(row) {
			continue
		}
		t := graph.Tenant(row.Id)
		found, err := incompleteIn(snap.View(t), t, all)
		if err != nil {
			return 0, err
		}
		count += len(found)
	}
	return count, nil
}
