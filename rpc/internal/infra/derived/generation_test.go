package derived

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

func TestTheGenerationRisesOnlyWithAnErasureASnapshotOrARebuild(t *testing.T) {
	s, r := store.OpenMemory(), rand.New(rand.NewPCG(1, 1))
	x := New(s, hclog.NewNullLogger(), mirror(1, 1))
	var reported Generation
	x.OnGeneration = func(g Generation) { reported = g }
	for _, c := range []struct {
		name   string
		change func()
		rises  bool
	}{
		{"the first build", func() { write(t, s, r, 2) }, true},
		{"a write", func() { write(t, s, r, 2) }, false},
		{"an erasure", func() {
			b := s.Begin()
			b.PutErasure(&logpb.Erasure{Name: "e"})
			must(0, b.Commit())
		}, true},
		{"a snapshot", func() {
			var checkpoint bytes.Buffer
			system := must(s.WriteCheckpoint(&checkpoint))
			must(0, s.Install(must(s.Stage(&checkpoint)), system.Applied, system.Term))
		}, true},
		{"a rebuild", func() { x.consumers[0].Version++ }, true},
	} {
		before := reported
		c.change()
		must(0, x.CatchUp())
		must(x.Step())
		rows := must(x.Read(t.Context(), "1", 1))
		rows.Close()
		if rows.Generation != reported || reported > before != c.rises {
			t.Errorf("after %s a reader has %d, and %d was reported; before it was %d", c.name, rows.Generation, reported, before)
		}
	}
}
