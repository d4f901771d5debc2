package promptcache

// This file diagnoses imported answers. A log has their token counts, models and times, but not their requests.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// isImported reports whether a call has token counts, and came with an imported conversation.
func (a *Analyzer) isImported(c *call) bool {
	if c.recorded != nil || c.promptTokens == 0 || c.session == 0 {
		return false
	}
	if _, isCached := a.importedSessions[c.session]; !isCached {
		session, err := stored.Decode(a.view.NodeAt(c.session))
		a.importedSessions[c.session] = a.ok(err) && stored.ImportFormat(session.Node) != ""
	}
	return a.importedSessions[c.session]
}

func (a *Analyzer) diagnoseImported(c *call) diagnosis {
	earlier, isFirst := a.previousImported(c)
	if isFirst {
		return diagnosis{cause: firstCall}
	}
	if earlier == nil {
		return diagnosis{cause: unknown}
	}
	reusable := min(earlier.cacheableTokens(), c.promptTokens)
	d := diagnosis{cause: unknown, lostTokens: reusable - c.cachedTokens, match: &match{earlier: earlier}}
	switch {
	case c.hits(reusable):
		d.lostTokens = 0
	case earlier.model != c.model && earlier.model != "" && c.model != "":
		d.cause = modelChanged
	case 2*c.cachedTokens > reusable:
		d.lostTokens = 0
	case c.start.Sub(earlier.start) > earlier.ttl():
		d.cause = expired
	case earlier.cachedTokens+earlier.writtenTokens == 0: // nothing shows that the provider cached this conversation
		d.lostTokens = 0
	}
	return d
}

// previousImported returns the latest earlier call of the same branch, and prefers a recent call of the same model.
// Other branches, such as a subagent's, have their own prefixes.
func (a *Analyzer) previousImported(c *call) (latest *call, isFirst bool) {
	var branch []string
	var seen, related int
	for at := range a.responses(graph.Walk{Session: c.session, From: &c.place}) {
		seen++
		if seen > maxCandidates || related > maxAlternatives {
			return latest, false
		}
		a.candidateAt(at)
		earlier := a.unrecorded[at]
		if earlier == nil {
			continue
		}
		if earlier.promptID != c.promptID {
			if branch == nil {
				branch = a.branchOf(c.promptID)
			}
			if !slices.Contains(branch, earlier.promptID) {
				continue
			}
		}
		related++
		if earlier.promptTokens == 0 {
			continue
		}
		if earlier.model == c.model {
			return earlier, false
		}
		latest = cmp.Or(latest, earlier)
	}
	return latest, related == 0
}

// branchOf returns the id of a prompt, and the ids of up to maxRecent prompts that lead to it.
func (a *Analyzer) branchOf(promptID string) []string {
	ids := []string{promptID}
	rec, found, err := a.view.NodeByID(promptID)
	for at := rec.Position; a.ok(err) && found && len(ids) <= maxRecent; {
		found = false
		for e, err := range a.view.Edges(graph.EdgeWalk{Node: at, Type: pb.EdgeType_EDGE_TYPE_FOLLOWS}) {
			edge, decodeErr := e.Edge()
			found = a.ok(cmp.Or(err, decodeErr))
			ids = append(ids, edge.GetToNodeId())
			at = e.To
			break
		}
	}
	return ids
}
