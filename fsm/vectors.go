package fsm

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// setVectors stores the vectors whose nodes still have the text that was embedded. It emits no event and does not count
// as a write to a session, so it delays neither archival nor retention.
func (a *applier) setVectors(s *logpb.SetVectors) error {
	tx := a.batch.Tx(a.tenant)
	for _, v := range s.GetVectors() {
		rec, ok, err := tx.NodeAt(graph.Position(v.GetPosition()))
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		n, err := rec.Node()
		if err != nil {
			return err
		}
		if graph.EmbeddingDigest(graph.EmbeddingText(n)) == v.GetTextDigest() {
			tx.PutVector(store.Vector{Position: rec.Position, Model: s.Model, Values: v.Values})
		}
	}
	return nil
}
