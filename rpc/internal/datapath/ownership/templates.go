package ownership

// A template belongs to no session, but releases before 0.11.0 imported the system prompt of a chat as one. "The customer is Ada"
// must go with her sessions, and "You are a helpful assistant", which Bob's use too, must stay. This file decides about templates.

import (
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// maxAnonymousUses is the number of uses without a user above which a template is the application's, and no near miss.
const maxAnonymousUses = 16

type templateFinder struct {
	*finder
	// view includes the edges of archived sessions.
	view *remnants.View
}

func newTemplateFinder(st *txn.Snapshot) templateFinder {
	return templateFinder{finder: newFinder(st, Subject{}), view: recorded.WithRemnants(st.Graph)}
}

// Templates decides about the templates that the erased sessions of some findings use, and those with known ids. The
// action is Erase for an unedited imported system prompt that nothing else uses, and Keep for a near miss. Managed
// prompts, and templates that another user has, get no finding.
func Templates(st *txn.Snapshot, found *Findings, known []string) (all []Finding, _ error) {
	f := newTemplateFinder(st)
	f.Findings = *found
	ids := slices.Concat(known, f.archivedTemplates, f.usedTemplates())
	slices.Sort(ids)
	lacksRemnants := sync.OnceValue(f.lacksRemnants)
	for _, id := range slices.Compact(ids) {
		n := f.node(id)
		if n.GetTemplate() == nil || n.Recording.GetPromptVersion() != nil {
			continue
		}
		finding := Finding{ID: id, Type: n.Type, Action: Keep, Position: n.Record.Position, Created: n.Record.Created}
		switch uses, isShared := f.otherUses(n); {
		case isShared:
			continue
		case uses > 0:
			finding.Reason = "the subject's sessions use it, and so does a record that names no user"
		case !isUneditedSystemPrompt(n):
			finding.Reason = "only the subject's sessions use it, but it was edited or is not an imported system prompt"
		case lacksRemnants():
			finding.Reason = "the subject's sessions use it, and an archived session without facts may too"
		default:
			finding.Action = Erase
			finding.Reason = "is an imported system prompt that no other session uses"
		}
		all = append(all, finding)
	}
	return all, f.err
}

// usedTemplates returns the ids of the templates that the prompts of the erased sessions instantiate.
func (f templateFinder) usedTemplates() (ids []string) {
	seen := map[graph.Position]bool{}
	for _, s := range f.All {
		if s.Type != stored.SessionType || s.Action != Erase || s.Position == 0 {
			continue
		}
		for prompt, err := range f.view.Walk(graph.Walk{Session: s.Position, Type: stored.PromptType}) {
			if !f.ok(err) {
				return nil
			}
			for e, err := range f.view.Edges(graph.EdgeWalk{Node: prompt.Position, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES}) {
				if f.ok(err) && !seen[e.To] {
					seen[e.To] = true
					ids = append(ids, f.idAt(e.To))
				}
			}
		}
	}
	return ids
}

// otherUses counts the edges between a template and the records that stay, until they show that it is shared.
func (f templateFinder) otherUses(n stored.Node) (uses int, isShared bool) {
	for _, incoming := range []bool{true, false} {
		for e, err := range f.view.Edges(graph.EdgeWalk{Node: n.Record.Position, Incoming: incoming}) {
			sessionID := f.idAt(max(e.FromSession, e.ToSession)) // the template's end has no session
			if !f.ok(err) || f.erases(sessionID) {
				continue
			}
			uses++
			hasUser := sessionID != "" && len(f.session(sessionID).users) > 0
			if hasUser || uses > maxAnonymousUses {
				return uses, true
			}
		}
	}
	return uses, false
}

func (f templateFinder) idAt(at graph.Position) string {
	n, err := stored.Decode(f.view.NodeAt(at))
	f.ok(err)
	return n.GetId()
}

// lacksRemnants reports whether the edges of a session that stays are only in its archive.
func (f templateFinder) lacksRemnants() bool {
	for row, err := range f.st.Archives(f.st.Tenant, 0) {
		if !f.ok(err) || !stored.IsEvicted(row.State) || f.erases(row.State.SessionId) {
			continue
		}
		if complete, err := remnants.Complete(f.st.Graph, row.State.SessionId); !f.ok(err) || !complete {
			return true
		}
	}
	return false
}

// isUneditedSystemPrompt also checks the content, because an export does not carry the revision of an edit.
func isUneditedSystemPrompt(n stored.Node) bool {
	t := n.GetTemplate()
	imported := recorded.SystemPrompt(t.TemplateText)
	hasImportedText := imported.Id == n.Id || mask.In(t.TemplateText)
	hasAdditions := t.Version != imported.Version || len(t.Variables)+len(t.Metadata) > 0
	wasUpdated := n.Record.Modified != n.Record.Created
	isEdited := hasAdditions || wasUpdated
	return recorded.IsSystemPrompt(n.Node) && hasImportedText && !isEdited
}
