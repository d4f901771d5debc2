package erase

// This file plans the erasure that finishes an incomplete one: it applies an operator's decision to the list.

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// maxDecided bounds the ids that a receipt has of the erased records of a list, and of the kept ones.
const maxDecided = 5000

// A verdict is the decision about one listed record.
type verdict struct {
	*pb.UndecidedRecord
	// holder is the record, or the session of a call or a span.
	holder stored.Node
	user   string
	erases bool
	// refusal says why it cannot be erased, or is nil.
	refusal error
}

// planFinish selects the records of a decision. A dry run reports in its verdicts what the erasure would refuse.
func (a *Service) planFinish(ctx context.Context, req *pb.EraseRequest, isDryRun bool) (*erasurePlan, error) {
	d := req.Finish
	switch {
	case !proto.Equal(req, &pb.EraseRequest{Finish: d}):
		return nil, graph.Invalidf("finish", "must be the only field")
	case d.KeepAll && d.EraseAll:
		return nil, graph.Invalidf("finish.keep_all", "must be false with erase_all")
	}
	st, err := a.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	l, err := listToDecide(st, d.ErasureId, isDryRun)
	if err != nil {
		return nil, err
	}
	p := newRequestedPlan(ctx, st)
	p.Subject = receipt.Subject(p.Salt, "finish "+d.ErasureId)
	p.draft.Finishes = d.ErasureId
	p.verdicts, err = decide(st, l, d)
	if err != nil {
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

// listToDecide returns the list of an incomplete erasure.
func listToDecide(st *txn.Snapshot, name string, isDryRun bool) (list, error) {
	all, err := st.Erasures()
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(e *logpb.Erasure) bool { return graph.Tenant(e.OfTenant) != st.Tenant })
	waiting, err := incompleteIn(st.Graph, st.Tenant, all)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(all, func(e *logpb.Erasure) bool { return e.Name == name })
	refusal := &graph.Error{Kind: graph.Precondition, Reason: "NOT_INCOMPLETE", ResourceType: "erasure", ResourceName: name}
	switch finisher := finishersIn(all)[name]; {
	case at < 0 && waiting[name] == nil:
		return nil, erasureNotFound(name)
	case waiting[name] == nil:
		refusal.Message = fmt.Sprintf("erasure %s is %s, so it has no list to decide", name, erasureOf(all[at], nil).State)
		return nil, refusal
	case finisher != nil && !isDryRun:
		refusal.Message = fmt.Sprintf("erasure %s is already being finished by erasure %s", name, finisher.Name)
		return nil, refusal
	}
	lists, err := storedLists(st.Graph)
	l := listIn(lists[name])
	if len(l) == 0 && at >= 0 { // it ended below feature level 8, which stored no lists
		l.addDraft(erasure.DraftOf(all[at]))
	}
	return l, err
}

// decide returns the verdicts about the listed records that still exist.
func decide(st *txn.Snapshot, l list, d *pb.ErasureDecision) (verdicts []verdict, _ error) {
	stated, err := statedIn(d, l)
	if err != nil {
		return nil, err
	}
	erased := map[string]bool{}
	for _, r := range l.sorted() {
		v := verdict{UndecidedRecord: r}
		v.holder, err = holderOf(st.Graph, r)
		if err != nil {
			return nil, err
		}
		if v.holder.Node == nil {
			continue
		}
		v.user, err = ownership.UserOf(st, v.holder.Node)
		if err != nil {
			return nil, err
		}
		erases, isStated := stated[r.Id]
		byDefault := d.EraseAll || !d.KeepAll && v.user == "" && !r.NearMiss && !r.Shared
		v.erases = erases || !isStated && byDefault
		erased[r.Id] = v.erases
		verdicts = append(verdicts, v)
	}
	for i, v := range verdicts {
		if erases, isStated := stated[v.Id]; erased[v.SessionId] && isStated && !erases {
			return nil, graph.Invalidf("finish.keep", "has %s, whose session %s would be erased: keep that too", v.Id, v.SessionId)
		}
		verdicts[i].erases = v.erases || erased[v.SessionId]
	}
	return verdicts, nil
}

// statedIn returns whether to erase each record that a decision names.
func statedIn(d *pb.ErasureDecision, l list) (map[string]bool, error) {
	stated := map[string]bool{}
	for i, id := range slices.Concat(d.Keep, d.Erase) {
		erases, field := false, "finish.keep"
		if i >= len(d.Keep) {
			erases, field = true, "finish.erase"
		}
		if l[id] == nil {
			return nil, graph.Invalidf(field, "has %.80q, which the erasure does not list", id)
		}
		if earlier, isStated := stated[id]; isStated && earlier != erases {
			return nil, graph.Invalidf(field, "has %s, which is also in keep", id)
		}
		stated[id] = erases
	}
	return stated, nil
}

// addVerdicts puts the verdicts into the draft. The records beyond maxDecided go into the list of this erasure.
func (p *erasurePlan) addVerdicts(st *txn.Snapshot, isDryRun bool) error {
	p.draft.Confirmed = map[string][]string{}
	p.deferred = list{}
	erased := 0
	for i, v := range p.verdicts {
		switch {
		case !v.erases:
			p.draft.KeptCount++
			if len(p.draft.Kept) < maxDecided {
				p.draft.Kept = append(p.draft.Kept, v.Id)
			}
			continue
		case erased == maxDecided:
			p.deferred.add(v.UndecidedRecord)
			continue
		}
		erased++
		refusal := refusalOf(st, v)
		switch {
		case refusal != nil && !isDryRun:
			return refusal
		case refusal != nil:
			p.verdicts[i].refusal = refusal
		case v.Id == v.holder.GetSession().GetId():
			if err := p.add(st, v.holder.Record.Position); err != nil {
				return err
			}
		default:
			sessionID := v.holder.GetSession().GetId()
			p.draft.Confirmed[sessionID] = append(p.draft.Confirmed[sessionID], v.Id)
			p.addRevision(v.holder.Record.Created)
		}
	}
	return nil
}

// refusalOf returns why an erasure cannot remove a listed record, or nil.
func refusalOf(st *txn.Snapshot, v verdict) error {
	if v.holder.Type == stored.SessionType {
		return checkNoHold(st, v.holder.Record.Position)
	}
	k := stored.KindOf(v.holder.Type)
	if k.Subjects == stored.OwnAndSources || k.Owner == stored.Shared && v.holder.Recording.GetPromptVersion() == nil {
		return nil
	}
	return &graph.Error{Kind: graph.Precondition, ResourceType: "node", ResourceName: v.Id, Message: fmt.Sprintf(
		"an erasure cannot remove the %s %s, because other records depend on it: delete or edit it, or keep it", v.Kind, v.Id)}
}
