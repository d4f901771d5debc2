package fsm_test

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A replica of a release below the level would store fewer events, and diverge.
func TestMemoriesHaveEventsOnlyFromTheirLevel(t *testing.T) {
	eventsAt := func(level uint32) uint64 {
		w := newWorld(t)
		w.must(raise(level))
		w.must(createSession("s1"))
		w.must(createNodes(aPrompt("p1", "s1")))
		w.must(goldenMemories())
		return w.system().Events
	}
	first, below, at := eventsAt(2), eventsAt(graph.OptInEventsLevel-1), eventsAt(graph.OptInEventsLevel)
	if below != first || at <= below {
		t.Errorf("got %d events at level 2, %d below the level of opt-in events and %d at it, want more only at it", first, below, at)
	}
}
