package search

import (
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// BenchmarkRecallTurns counts the questions for which a recall returns an evidence turn: with the default settings, and
// with the minimum relevance of memories.
func BenchmarkRecallTurns(b *testing.B) {
	b.Run("LoCoMo", func(b *testing.B) { measureEvidence(b, readLoCoMo(b)) })
	b.Run("BEAM", func(b *testing.B) { measureEvidence(b, readBEAM(b)) })
	b.Run("LoCoMo+local", func(b *testing.B) { measureEvidence(b, readLoCoMo(b), localModelArgs()...) })
	b.Run("BEAM+local", func(b *testing.B) { measureEvidence(b, readBEAM(b), localModelArgs()...) })
}

func measureEvidence(b *testing.B, conversations []conversation, embeddingArgs ...string) {
	var questions float64
	minimums := map[string]*float64{"found": nil, "found-at-0.15": new(0.15)}
	found := map[string]float64{}
	for _, c := range conversations {
		s := start(b, b.TempDir(), embeddingArgs...)
		turnOf := c.load(b, s)
		s.awaitIndex(b)
		if len(embeddingArgs) > 0 {
			s.awaitVectors(b, c.prompts())
		}
		memories := graphgrpc.NewMemoryServiceClient(s.conn)
		for _, q := range c.Questions {
			questions++
			isEvidence := func(id string) bool { return slices.Contains(q.Evidence, turnOf[id]) }
			for metric, minimum := range minimums {
				reply := must(memories.Recall(b.Context(), &pb.RecallRequest{Q: q.Text, User: profileUser, MinRelevance: minimum}))(b)
				if slices.ContainsFunc(reply.MemoryIds, isEvidence) {
					found[metric]++
				}
			}
		}
		must(0, s.Kill())(b)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(questions, "questions")
	for metric := range minimums {
		b.ReportMetric(found[metric], metric)
	}
}
