package erase

// Deleting a listed record is not enough: its bytes must leave every disk, and a restore must not bring it back. So a decision is a
// second erasure, which finishes the first. If the operator erases a title call from Ada's list, that erasure takes the call and its
// scores, and signs a receipt of its own. This file plans it.

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// maxDecided bounds each of the two lists of ids in the receipt of a decision: the erased records, and the kept ones.
const maxDecided = 5000

// planFinish selects the records of a decision. A dry run reports in its verdicts what the erasure would refuse.
func (a *Service) planFinish(ctx context.Context, req *pb.EraseRequest, isDryRun bool) (*erasurePlan, error) {
	d := req.Finish
	switch {
	case !proto.Equal(req, &pb.EraseRequest{Finish: d}):
		return nil, graph.Invalidf("finish", "must be the only field")
	case blanketFlags(d) > 1:
		return nil, graph.Invalidf("finish", "may have only one of keep_all, erase_all and erase_unnamed")
	}
	st, err := a.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	p := newRequestedPlan(ctx, st)
	if err := p.decideList(st, d, isDryRun); err != nil {
		return nil, err
	}
	if err := p.addVerdicts(st, isDryRun); err != nil {
		return nil, err
	}
	s := subjectOf(p.Erasure, p.draft)
	if isDryRun {
		s.ReadArchive = a.archiveReader(ctx)
	}
	if err := p.addOwned(st, s); err != nil {
		return nil, err
	}
	if p.isEmpty() { // the decision needs a receipt too
		p.addPlaceholder()
	}
	return p, nil
}

// decideList makes a new plan the finisher of an erasure, with a verdict for each entry of its list.
func (p *erasurePlan) decideList(st *txn.Snapshot, d *pb.ErasureDecision, isDryRun bool) error {
	all, err := st.Erasures()
	if err != nil {
		return err
	}
	known, err := erasuresOf(st.Graph, st.Tenant, all)
	if err != nil {
		return err
	}
	l, err := known.listToDecide(d.ErasureId, isDryRun)
	if err != nil {
		return err
	}
	p.Subject = receipt.Subject(p.Salt, "finish "+d.ErasureId)
	p.draft.Finishes = d.ErasureId
	if p.level >= causesLevel {
		p.draft.AlsoFinishes = known.finishedBy(d.ErasureId)
	}
	p.verdicts, err = decide(st, l, d)
	if err != nil {
		return err
	}
	if !isDryRun {
		return checkDecided(d, p.verdicts)
	}
	for i := range p.verdicts {
		if err := p.verdicts[i].describe(st.Graph); err != nil {
			return err
		}
	}
	return nil
}

// listToDecide returns the list of an incomplete erasure.
func (t tenantErasures) listToDecide(name string, isDryRun bool) (list, error) {
	e, waiting := t.byName[name], t.incomplete()[name]
	refusal := &graph.Error{Kind: graph.Precondition, Reason: "NOT_INCOMPLETE", ResourceType: "erasure", ResourceName: name}
	switch finisher := t.finishers[name]; {
	case e == nil && waiting == nil:
		return nil, erasureNotFound(name)
	case waiting == nil && finisher != nil:
		refusal.Message = fmt.Sprintf("erasure %s has been finished by erasure %s, whose decision is final", name, finisher.Name)
		return nil, refusal
	case waiting == nil:
		refusal.Message = fmt.Sprintf("erasure %s is %s, so it has no list to decide", name, erasureOf(e, nil).State)
		return nil, refusal
	case waiting.Awaits != "": // a repeated request must not decide a list that its sender has not seen
		refusal.Message = fmt.Sprintf("the list of erasure %s is decided, but erasure %s has listed records again: finish that one", name, waiting.Awaits)
		return nil, refusal
	case finisher != nil && !isDryRun:
		refusal.Message = fmt.Sprintf("erasure %s is already being finished by erasure %s", name, finisher.Name)
		return nil, refusal
	}
	l := listIn(t.lists[name])
	if len(l) == 0 && e != nil { // it ended below feature level 8, which stored no lists
		l.addDraft(erasure.DraftOf(e))
	}
	return l, nil
}

// addVerdicts puts the verdicts into the draft. The undecided gaps, and the records beyond maxDecided, go into the list of
// this erasure.
func (p *erasurePlan) addVerdicts(st *txn.Snapshot, isDryRun bool) error {
	p.draft.Confirmed = map[string][]string{}
	p.deferred = list{}
	erased := 0
	for i := range p.verdicts {
		v := &p.verdicts[i]
		switch {
		case v.action == undecided && isGap(v.UndecidedRecord):
			p.draft.Gaps = append(p.draft.Gaps, receipt.ListedRecord{ID: v.Id, Kind: v.Kind, Reason: v.Reason})
		case v.action != ownership.Erase:
			p.draft.KeptCount++
			if len(p.draft.Kept) < maxDecided {
				p.draft.Kept = append(p.draft.Kept, v.Id)
			}
		case erased == maxDecided:
			p.deferred.add(v.UndecidedRecord)
		default:
			erased++
			v.refusal = refusalOf(st, *v)
			if v.refusal != nil && !isDryRun {
				return v.refusal
			}
			if err := p.addConfirmed(st, *v); err != nil {
				return err
			}
		}
	}
	return nil
}

// addConfirmed adds a record that the operator erases, unless it has a refusal.
func (p *erasurePlan) addConfirmed(st *txn.Snapshot, v verdict) error {
	sessionID := v.holder.GetSession().GetId()
	switch {
	case v.refusal != nil:
		return nil
	case v.Id == sessionID:
		return p.add(st, v.holder.Record.Position)
	}
	p.draft.Confirmed[sessionID] = append(p.draft.Confirmed[sessionID], v.Id)
	p.addRevision(v.holder.Record.Created)
	return nil
}

// refusalOf returns why an erasure cannot remove a listed record, or nil.
func refusalOf(st *txn.Snapshot, v verdict) error {
	if v.holder.Type == stored.SessionType {
		return checkNoHold(st, v.holder.Record.Position)
	}
	k := stored.KindOf(v.holder.Type)
	isManagedPrompt := v.holder.Recording.GetPromptVersion() != nil
	if k.Subjects == stored.OwnAndSources || k.Owner == stored.Shared && !isManagedPrompt {
		return nil
	}
	return &graph.Error{Kind: graph.Precondition, ResourceType: "node", ResourceName: v.Id, Message: fmt.Sprintf(
		"an erasure cannot remove the %s %s, because other records depend on it: delete or edit it, or keep it", v.Kind, v.Id)}
}
