package search

import (
	"context"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// An Embedder gets the vector of a query from an endpoint. The memories of a recall have a similarity floor of their own.
type Embedder func(ctx context.Context, text string, recallsMemories bool) (Ranker, error)

// A Ranker scores the nodes of a session, or of all if that is 0, by their similarity to one query. It returns a warning
// if it could not compare them all.
type Ranker func(view *store.View, session graph.Position, admits func(graph.Position) (bool, error)) (s Scores, warning string, err error)

// A vectorSearch is the part of one search that ranks by embeddings.
type vectorSearch struct {
	*Run
	// sessionID is that of the search's filter, if it has one.
	sessionID       string
	recallsMemories bool
	warnings        []string
	// matches are the nodes that were similar enough to be hits without a word of the query.
	matches map[graph.Position]float64
}

func (v *vectorSearch) signal() Signal { return Signal{Name: "vector", Weight: 1, Scores: v.scores} }

// scores runs with a slot of Service.Scanning held, and gives it up while it waits for the endpoint.
func (v *vectorSearch) scores(text string, admits func(graph.Position) (bool, error)) (none Scores, err error) {
	if v.withheld {
		v.warnings = append(v.warnings, "a plugin did not let the query pass to the embedding endpoint: ranked by words only")
		return none, v.ctx.Err()
	}
	if v.Masked != nil {
		text = string(new(analyzer).parse(*v.Masked).withoutExclusions())
	}
	if strings.TrimSpace(text) == "" {
		return none, nil
	}
	var session graph.NodeRecord
	if v.sessionID != "" {
		var found bool
		if session, found, err = v.State.Graph.NodeByID(v.sessionID); err != nil || !found {
			return none, err
		}
	}
	<-v.service.Scanning
	rank, err := v.service.Embed(v.ctx, text, v.recallsMemories)
	v.service.Scanning <- struct{}{}
	if err != nil {
		v.warnings = append(v.warnings, "the embedding endpoint is unavailable: ranked by words only")
		return none, v.ctx.Err()
	}
	scores, warning, err := rank(v.State.Graph, session.Position, admits)
	if warning != "" {
		v.warnings = append(v.warnings, warning)
	}
	v.matches = scores.Matches
	return scores, err
}
