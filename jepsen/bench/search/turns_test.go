package search

import (
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// BenchmarkRecallTurns counts the questions for which a recall with the default settings returns an evidence turn.
func BenchmarkRecallTurns(b *testing.B) {
	b.Run("LoCoMo", func(b *testing.B) { measureEvidence(b, readLoCoMo(b)) })
	b.Run("BEAM", func(b *testing.B) { measureEvidence(b, readBEAM(b)) })
}

func measureEvidence(b *testing.B, conversations []conversation) {
	var questions, found float64
	for _, c := range conversations {
		s := start(b, b.TempDir())
		turnOf := c.load(b, s)
		s.awaitIndex(b)
		memories := graphgrpc.NewMemoryServiceClient(s.conn)
		for _, q := range c.Questions {
			questions++
			ids := must(memories.Recall(b.Context(), &pb.RecallRequest{Q: q.Text}))(b).MemoryIds
			if slices.ContainsFunc(ids, func(id string) bool { return slices.Contains(q.Evidence, turnOf[id]) }) {
				found++
			}
		}
		must(0, s.Kill())(b)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(questions, "questions")
	b.ReportMetric(found, "found")
}
