package memory

// A follow-up does not name its subject. After "Plan my trip to Porto", the question "What should I pack?" has no word of the
// memories about that trip. So this file adds the user's earlier messages to the question of a recall.

import (
	"context"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

const maxEarlierMessages = 2

func checkEarlierMessages(req *pb.RecallRequest) error {
	if count := len(req.GetEarlierMessages()); count > maxEarlierMessages {
		return graph.Invalidf("earlier_messages", "must have at most %d messages, got %d", maxEarlierMessages, count)
	}
	for _, text := range req.GetEarlierMessages() {
		if len(text) > search.MaxQueryBytes {
			return graph.Invalidf("earlier_messages", "must have messages of at most %d bytes, got one of %d", search.MaxQueryBytes, len(text))
		}
	}
	return nil
}

// addEarlierMessages passes each earlier message to the plugins, like a query, and returns the calls of their after-hooks.
// A refused message is left out, because it would otherwise cost the next two messages their memories.
func (m *Service) addEarlierMessages(ctx context.Context, r *Recaller, req *pb.RecallRequest) (finishes []func(nodes int)) {
	for _, text := range req.EarlierMessages {
		if strings.TrimSpace(text) == "" || text == req.Q {
			continue
		}
		query := &pb.SearchRequest{Q: text}
		finish, narrowed, err := m.Search.RunHooks(ctx, query)
		if err != nil {
			r.Run.Warnings = append(r.Run.Warnings, "an earlier message was ignored, because a plugin refused it or failed")
			continue
		}
		finishes = append(finishes, finish)
		r.Narrow = search.Both(r.Narrow, narrowed.Accept)
		message := search.NewQuestion(ctx, PlainQuery(query.Q), r.Now)
		r.Question.AddEarlier(message, withoutOperators(m.Search.Screen(ctx, query.Q)))
	}
	return finishes
}

// withoutOperators applies [PlainQuery] to a masked query.
func withoutOperators(s search.Screened) search.Screened {
	if s.Masked != nil {
		s.Masked = new(PlainQuery(*s.Masked))
	}
	return s
}
