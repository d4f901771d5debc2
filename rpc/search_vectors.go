package rpc

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/embedding"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/search"
)

// A vectorSearch is the part of one search that ranks by embeddings.
type vectorSearch struct {
	server *Server
	ctx    context.Context
	state  *readState
	// sessionID is that of the search's filter, if it has one.
	sessionID string
	warnings  []string
	// matches are the nodes that were similar enough to be hits without a word of the query.
	matches map[graph.Position]float64
}

func (v *vectorSearch) signal() search.Signal {
	return search.Signal{Name: "vector", Weight: 1, Scores: v.scores}
}

// scores runs with a slot of Server.scanning held, and gives it up while it waits for the endpoint.
func (v *vectorSearch) scores(text string, admits func(graph.Position) (bool, error)) (none search.Scores, err error) {
	s, view := v.server, v.state.View(v.state.tenant)
	view.Watch(v.ctx.Err)
	var session graph.NodeRecord
	if v.sessionID != "" {
		var found bool
		if session, found, err = view.NodeByID(v.sessionID); err != nil || !found {
			return none, err
		}
	}
	<-s.scanning
	query, err := s.embedding.Client.Query(v.ctx, text)
	s.scanning <- struct{}{}
	if err != nil {
		// The error may name internal addresses, so only the log has it.
		if v.ctx.Err() == nil && !errors.Is(err, outbound.ErrOpen) {
			s.logger.Warn("embedding a query failed", "error", err)
		}
		v.warnings = append(v.warnings, "the embedding endpoint is unavailable: ranked by words only")
		return none, v.ctx.Err()
	}
	nearest, complete, err := query.Nearest(view, session.Position)
	if err != nil {
		return none, err
	}
	if !complete {
		v.warnings = append(v.warnings, fmt.Sprintf("only the newest %d vectors were compared: older nodes are found by their words", embedding.MaxCompared))
	}
	scores, err := s.embedding.Client.Scores(nearest, admits)
	v.matches = scores.Matches
	return scores, err
}
