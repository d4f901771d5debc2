package erase

// The list of an incomplete erasure is a guess, so the server has no default for it: erasing could take a stranger's call, and
// keeping could leave the subject's words. This file turns an operator's decision into a verdict for each entry.
//
// For example, with `erase: [A]` and `keep_all`, A is erased and all others stay. With only `erase: [A]`, the others are
// undecided, and the request is refused.

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// undecided is the action for an entry that a decision leaves out.
const undecided ownership.Action = "undecided"

// A verdict is the decision about one entry of a list.
type verdict struct {
	*pb.UndecidedRecord
	// holder is the record, or the session of a member. A gap has none.
	holder stored.Node
	user   string
	// action is Erase, Keep or undecided.
	action ownership.Action
	// refusal says why it cannot be erased, or is nil.
	refusal error
	// begins and calls are as in ErasureRecord. Only a dry run sets them.
	begins string
	calls  int64
}

// blanketFlags counts the flags of a decision that hold for all entries that it does not name.
func blanketFlags(d *pb.ErasureDecision) (count int) {
	for _, isSet := range []bool{d.KeepAll, d.EraseAll, d.EraseUnnamed} {
		if isSet {
			count++
		}
	}
	return count
}

// blanketAction returns the action for an entry that a decision does not name.
func blanketAction(d *pb.ErasureDecision, v verdict) ownership.Action {
	isUnnamed := v.user == "" && !v.NearMiss && !v.Shared
	if seeded.FinishNeedsNoDecision {
		d = &pb.ErasureDecision{KeepAll: d.KeepAll, EraseAll: d.EraseAll, EraseUnnamed: true}
	}
	switch {
	case d.KeepAll:
		return ownership.Keep
	case isGap(v.UndecidedRecord) || blanketFlags(d) == 0:
		return undecided
	case d.EraseAll || isUnnamed:
		return ownership.Erase
	default:
		return ownership.Keep
	}
}

// decide returns the verdicts about the gaps, and about the listed records that still exist.
func decide(st *txn.Snapshot, l list, d *pb.ErasureDecision) (verdicts []verdict, _ error) {
	stated, err := statedIn(d, l)
	if err != nil {
		return nil, err
	}
	actions := map[string]ownership.Action{}
	for _, r := range l.sorted() {
		v, exists, err := newVerdict(st, r)
		if err != nil {
			return nil, err
		}
		if exists {
			v.action = cmp.Or(stated[r.Id], blanketAction(d, v))
			actions[r.Id] = v.action
			verdicts = append(verdicts, v)
		}
	}
	for i, v := range verdicts {
		if actions[v.SessionId] != ownership.Erase {
			continue
		}
		if stated[v.Id] == ownership.Keep {
			return nil, graph.Invalidf("finish.keep", "has %s, whose session %s would be erased: keep that too", v.Id, v.SessionId)
		}
		verdicts[i].action = ownership.Erase
	}
	return verdicts, nil
}

// newVerdict returns a verdict without an action, and whether its record still exists.
func newVerdict(st *txn.Snapshot, r *pb.UndecidedRecord) (v verdict, exists bool, err error) {
	v.UndecidedRecord = r
	if isGap(r) {
		return v, true, nil
	}
	v.holder, err = holderOf(st.Graph, r)
	if err != nil || v.holder.Node == nil {
		return v, false, err
	}
	v.user, err = ownership.UserOf(st, v.holder.Node)
	return v, true, err
}

// statedIn returns the action for each entry that a decision names.
func statedIn(d *pb.ErasureDecision, l list) (map[string]ownership.Action, error) {
	stated := map[string]ownership.Action{}
	for _, id := range d.Keep {
		if l[id] == nil {
			return nil, graph.Invalidf("finish.keep", "has %.80q, which the erasure does not list", id)
		}
		stated[id] = ownership.Keep
	}
	for _, id := range d.Erase {
		switch {
		case l[id] == nil:
			return nil, graph.Invalidf("finish.erase", "has %.80q, which the erasure does not list", id)
		case isGap(l[id]):
			return nil, graph.Invalidf("finish.erase", "has %s, which is a gap and no record: it can only be kept", id)
		case stated[id] == ownership.Keep:
			return nil, graph.Invalidf("finish.erase", "has %s, which is also in keep", id)
		}
		stated[id] = ownership.Erase
	}
	return stated, nil
}

// checkDecided refuses a decision that leaves an entry out. A flag that erases may leave the gaps to a later decision,
// as long as it decides a record.
func checkDecided(d *pb.ErasureDecision, verdicts []verdict) error {
	left := slices.DeleteFunc(slices.Clone(verdicts), func(v verdict) bool { return v.action != undecided })
	refusal := &graph.Error{Kind: graph.Invalid, Reason: "UNDECIDED", Field: "finish"}
	switch {
	case len(left) == 0:
		return nil
	case blanketFlags(d) == 0:
		refusal.Message = fmt.Sprintf("finish leaves %s undecided, such as %s: name each in keep or erase, or set erase_unnamed, erase_all or keep_all",
			plural.Count(len(left), "listed record"), left[0].Id)
		return refusal
	case len(left) == len(verdicts):
		refusal.Message = "finish has no record to erase, and only keep_all accepts the gap that is left: " + left[0].Reason
		return refusal
	}
	return nil
}
