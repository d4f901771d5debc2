package privacy

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

var (
	seedCount = flag.Int("seeds", len(languages)/2, "run this many seeds; the default covers each language")
	firstSeed = flag.Int("first-seed", 1, "begin with this seed")
	survey    = flag.Bool("survey", false, "continue after a violation, and list each kind with its seeds")
)

// worldsPerServer is how many seeds run at once. They share the restart, and the purges of their erasures.
const worldsPerServer = 25

func TestThePromisesHoldAfterEachStep(t *testing.T) {
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var worlds []*world
	for first, end := *firstSeed, *firstSeed+*seedCount; first < end; first += worldsPerServer {
		count := min(worldsPerServer, end-first)
		t.Run(fmt.Sprintf("seeds=%d-%d", first, first+count-1), func(t *testing.T) {
			s := startServer(t, binary, count)
			played := playSeeds(s, first, count)
			if _, rest, hasError := strings.Cut(s.node.Logs(), "[ERROR]"); hasError {
				t.Logf("the server's log from its first error:%.4000s", rest)
			}
			worlds = append(worlds, played...)
			for _, w := range played {
				if len(w.violations) > 0 && !*survey {
					t.Error(w.explain(w.violations[0]))
				}
			}
		})
	}
	summarize(t, worlds)
}

func playSeeds(s *server, first, count int) (worlds []*world) {
	var playing sync.WaitGroup
	for seed := first; seed < first+count; seed++ {
		w := newWorld(s, seed)
		worlds = append(worlds, w)
		playing.Go(func() { w.play(func() bool { return len(w.violations) > 0 && !*survey }) })
	}
	playing.Wait()
	return worlds
}

// explain returns a violation with the steps up to it. The checks follow each step, so no shorter prefix fails that way.
// It shows each marker by its name, such as <answer 7>.
func (w *world) explain(v violation) string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, step %d: %s\n", w.seed, v.step, v)
	for i, description := range w.steps[:v.step] {
		fmt.Fprintf(&b, "%3d %s\n", i+1, description)
	}
	fmt.Fprintf(&b, "to repeat: make privacy FIRST_SEED=%d SEEDS=1", w.seed)
	var names []string
	for _, x := range w.texts {
		names = append(names, x.marker, x.name)
	}
	return strings.NewReplacer(names...).Replace(b.String())
}

// summarize lists each kind of violation with its seeds, and how often each exception applied.
func summarize(t *testing.T, worlds []*world) {
	seeds := map[string][]int{}
	shortest := map[string]violation{}
	examples := map[string]string{}
	excused := map[string]int{}
	played := 0
	for _, w := range worlds {
		played += len(w.steps)
		for name := range w.excused {
			excused[name]++
		}
		for _, v := range w.violations {
			seeds[v.kind()] = append(seeds[v.kind()], w.seed)
			if known, ok := shortest[v.kind()]; !ok || v.step < known.step {
				shortest[v.kind()], examples[v.kind()] = v, w.explain(v)
			}
		}
	}
	kinds := slices.Sorted(maps.Keys(seeds))
	if *survey {
		for _, kind := range kinds {
			t.Log(examples[kind])
		}
	}
	for _, kind := range kinds {
		t.Errorf("%s: seeds %v", kind, seeds[kind])
	}
	t.Logf("%d seeds, %d steps", len(worlds), played)
	for _, e := range exceptions {
		t.Logf("the exception %q applied in %d seeds", e.name, excused[e.name])
	}
}

func TestTheManualStatesEachException(t *testing.T) {
	for _, e := range exceptions {
		page, err := os.ReadFile(filepath.Join("../../../docs", e.page))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(strings.Join(strings.Fields(string(page)), " "), e.reason) {
			t.Errorf("%s: %s no longer says %q", e.name, e.page, e.reason)
		}
	}
}
