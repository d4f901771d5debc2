package erase

// Releases before 0.11.0 imported a chat's system prompt, such as "The customer is Ada", as a template outside its session. It can be
// deleted only after the sessions that use it, which are also the only way to find it. So the draft lists its id first.

import (
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// unlinkedLevel is the feature level from which a write can require that a node has no edges. Only the replay on an
// older backup meets a lower one.
const unlinkedLevel = 6

// addTemplates adds each template of the erased sessions to the draft, as a system prompt to erase or as a near miss (a
// related record that stays). A template that the draft already lists for erasure stays listed, although in a backup it
// may still be shared with the sessions of another receipt.
func (p *erasurePlan) addTemplates(st *txn.Snapshot) error {
	listed := slices.Sorted(slices.Values(p.draft.SystemPrompts))
	templates, err := ownership.Templates(st, p.findings, nil)
	var misses []ownership.Finding
	for _, f := range templates {
		switch _, isListed := slices.BinarySearch(listed, f.ID); {
		case isListed, p.findings.ByID[f.ID] != nil, slices.Contains(p.draft.Kept, f.ID):
			continue
		case f.Action != ownership.Erase: // a near miss: f.Reason already says why it stays
		case st.System().FeatureLevel < unlinkedLevel:
			f.Reason += fmt.Sprintf(", but erasing it needs feature level %d", unlinkedLevel)
		case len(p.Sessions)+len(p.draft.SystemPrompts) >= graph.MaxErasedSessions:
			f.Reason += ", but the receipt is full"
		default:
			p.addSystemPrompt(f)
			continue
		}
		misses = append(misses, f)
	}
	// If the draft has counted more near misses than it lists, an earlier pass may have counted these already.
	listsAllNearMisses := p.draft.NearMissCount == int64(len(p.draft.NearMisses))
	if listsAllNearMisses {
		p.addNearMisses(misses)
	}
	return err
}

func (p *erasurePlan) addSystemPrompt(f ownership.Finding) {
	p.addRevision(f.Created)
	p.draft.SystemPrompts = append(p.draft.SystemPrompts, f.ID)
	p.findings.All = append(p.findings.All, &f)
	if i := slices.IndexFunc(p.draft.NearMisses, func(r receipt.ListedRecord) bool { return r.ID == f.ID }); i >= 0 {
		p.draft.NearMisses = slices.Delete(p.draft.NearMisses, i, i+1)
		p.draft.NearMissCount--
	}
}

// eraseSystemPrompts deletes the listed system prompts that are still unused and unedited, after the sessions are gone.
func (a remover) eraseSystemPrompts(ctx context.Context, of *logpb.Erasure) error {
	st := a.open(ctx, of)
	defer st.Close()
	templates, err := ownership.Templates(st, &ownership.Findings{}, erasure.DraftOf(of).SystemPrompts)
	if err != nil {
		return err
	}
	for _, f := range templates {
		if f.Action != ownership.Erase {
			continue
		}
		if err := a.deleteUnused(ctx, st, f); err != nil {
			return fmt.Errorf("system prompt %s: %w", f.ID, err)
		}
	}
	return nil
}

// deleteUnused deletes a template. The command is refused if the template was edited since the snapshot, or has gained
// a live or an archived edge.
func (a remover) deleteUnused(ctx context.Context, st *txn.Snapshot, f ownership.Finding) error {
	rec, _, err := st.Graph.NodeAt(f.Position)
	if err != nil {
		return err
	}
	// The condition requires that the newest block with archived edges of the template is still the newest. Lookup
	// yields that block first.
	archivedEdges := &logpb.KeyCondition{Key: remnants.EdgesKey(f.ID)}
	for at, err := range st.Graph.Lookup(0, archivedEdges.Key) {
		if err != nil {
			return err
		}
		archivedEdges.Newest = uint64(at)
		break
	}
	canCheckEdges := st.System().FeatureLevel >= unlinkedLevel
	return a.propose(ctx, st.Tenant, txn.WriteRecords(&logpb.WriteRecords{
		Keys:   []*logpb.KeyCondition{archivedEdges},
		Nodes:  []*logpb.NodeCondition{{Id: f.ID, Digest: graph.NodeDigest(rec), Unlinked: canCheckEdges}},
		Writes: []*logpb.RecordWrite{txn.Delete(f.ID)},
	}))
}

// CorrectDraft updates the draft of an erasure after EraseTraces. A listed system prompt that still exists was used or
// edited meanwhile, so the draft lists it as a near miss instead of as erased. It then completes the undecided list.
func (e Graph) CorrectDraft(ctx context.Context, of *logpb.Erasure) error {
	st := e.remover().open(ctx, of)
	defer st.Close()
	p := storedPlan(st, of)
	var erased []string
	var kept []ownership.Finding
	for _, id := range p.draft.SystemPrompts {
		switch _, exists, err := st.Graph.NodeByID(id); {
		case err != nil:
			return err
		case exists:
			kept = append(kept, ownership.Finding{ID: id, Type: stored.TemplateType, Reason: "was used or edited during the erasure"})
		default:
			erased = append(erased, id)
		}
	}
	if len(kept) > 0 {
		p.draft.SystemPrompts = erased
		p.addNearMisses(kept)
	}
	err := e.remover().completeList(ctx, st, p)
	p.draft.Store(of)
	return err
}
