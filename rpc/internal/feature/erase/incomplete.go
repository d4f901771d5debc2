package erase

// An erasure is done only if no record that it listed is left undecided. A finisher may list a record again, so the answer
// depends on later erasures, and is derived on each read.
//
// For example, Ada's erasure lists a title call, whose session is then archived. `erase finish` cannot remove one call from
// an archive, and lists the session. Both erasures are incomplete until a third decides that session.

import (
	"bytes"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// incomplete is the state of an erasure that has ended, and whose list is not decided.
const incomplete = "incomplete"

// finishersIn returns the erasures that finish another, by the name of the one that each finishes.
func finishersIn(all []*logpb.Erasure) map[string]*logpb.Erasure {
	finishers := map[string]*logpb.Erasure{}
	for _, e := range all {
		if hasField(e, "finishes") {
			finishers[erasure.DraftOf(e).Finishes] = e
		}
	}
	return finishers
}

// hasField reports whether a draft or a receipt may have a field. It avoids decoding them, since each may have a megabyte.
func hasField(e *logpb.Erasure, name string) bool {
	return bytes.Contains(e.Receipt, []byte(`"`+name+`":`))
}

// A tenantErasures has what the cluster knows of the erasures of one tenant. It may have evicted one whose list is left.
type tenantErasures struct {
	byName    map[string]*logpb.Erasure
	finishers map[string]*logpb.Erasure
	lists     map[string][]*pb.Node
}

// erasuresOf selects the erasures of a tenant among all that the cluster remembers, and reads their lists.
func erasuresOf(v graph.View, t graph.Tenant, all []*logpb.Erasure) (tenantErasures, error) {
	own := slices.DeleteFunc(slices.Clone(all), func(e *logpb.Erasure) bool { return graph.Tenant(e.OfTenant) != t })
	byName := map[string]*logpb.Erasure{}
	for _, e := range own {
		byName[e.Name] = e
	}
	lists, err := storedLists(v)
	return tenantErasures{byName: byName, finishers: finishersIn(own), lists: lists}, err
}

// undecided returns the erasures that have ended and whose own list is not decided, as callers see them, by name.
func (t tenantErasures) undecided() map[string]*pb.Erasure {
	found := map[string]*pb.Erasure{}
	for name, e := range t.byName {
		if e.Finished != 0 && hasField(e, "undecided") && t.finishers[name].GetFinished() == 0 {
			found[name] = erasureOf(e, nil)
			found[name].State = incomplete
			found[name].Undecided = erasure.DraftOf(e).Undecided
		}
	}
	for name, nodes := range t.lists {
		if t.byName[name] == nil {
			at := nodes[0].CreatedAt
			found[name] = &pb.Erasure{ErasureId: name, State: incomplete, Undecided: int64(len(listIn(nodes))), StartedAt: at, FinishedAt: at}
		}
	}
	return found
}

// incomplete returns the undecided erasures, and the earlier ones that await their decision.
func (t tenantErasures) incomplete() map[string]*pb.Erasure {
	undecided := t.undecided()
	found := maps.Clone(undecided)
	for _, awaited := range undecided {
		for _, name := range t.finishedBy(awaited.ErasureId) {
			shown := &pb.Erasure{ErasureId: name, StartedAt: awaited.StartedAt, FinishedAt: awaited.FinishedAt}
			if e := t.byName[name]; e != nil {
				shown = erasureOf(e, nil)
			}
			if shown.FinishedAt == nil { // a restore is repeating it
				continue
			}
			shown.State = incomplete
			shown.Undecided = awaited.Undecided
			shown.Awaits = awaited.ErasureId
			found[name] = shown
		}
	}
	return found
}

// finishedBy returns the earlier erasures that the named one finishes, directly or not, as far as the cluster knows them.
func (t tenantErasures) finishedBy(name string) (earlier []string) {
	for t.byName[name] != nil {
		d := erasure.DraftOf(t.byName[name]).Decision
		if d.Finishes == "" {
			return earlier
		}
		if len(d.AlsoFinishes) > 0 { // it names the rest of the chain
			return slices.Concat(earlier, d.Earlier())
		}
		name = d.Finishes
		earlier = append(earlier, name)
	}
	if nodes := t.lists[name]; nodes != nil { // it was evicted, but its list names the rest
		earlier = append(earlier, nodes[0].Recording.GetUndecided().GetEarlierErasureIds()...)
	}
	return earlier
}

// CountIncomplete counts the lists of all tenants that wait for a decision, as far as this node has applied the log.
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
		known, err := erasuresOf(snap.View(t), t, all)
		if err != nil {
			return 0, err
		}
		count += len(known.undecided())
	}
	return count, nil
}
