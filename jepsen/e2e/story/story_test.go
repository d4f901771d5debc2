package story

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// defaultSeeds are chosen so that, together, they show every known failure.
var defaultSeeds = []int{2, 15}

var (
	moreSeeds  = flag.Int("seeds", 0, "also run the seeds from 1 to this one")
	onlySeed   = flag.Int("seed", 0, "run only this seed")
	shrinkRuns = flag.Int("shrink", 40, "shrink an unlisted failure in at most this many runs")
)

// shrinkTime is how long shrinking may start new runs.
const shrinkTime = 2 * time.Minute

func generate(seed int) Story { return generateFor(seed, waysIn) }

func generateFor(seed int, some []wayIn) Story {
	ways := each(some, func(way wayIn) Way { return Way{Name: way.name, Lacks: way.lacks} })
	return Generate(uint64(seed), ways, each(events, func(e event) Event { return e.Event }))
}

func serverBinary(t *testing.T) string {
	if testing.Short() {
		t.Skip("make story runs this test")
	}
	binary, err := cluster.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

func knownFailures(t *testing.T) map[string]bool {
	text, err := os.ReadFile("known-failures.txt")
	if err != nil {
		t.Fatal(err)
	}
	known, err := parseKnown(string(text))
	if err != nil {
		t.Fatalf("known-failures.txt: %v", err)
	}
	return known
}

func seeds() []int {
	if *onlySeed != 0 {
		return []int{*onlySeed}
	}
	all := slices.Clone(defaultSeeds)
	for seed := 1; seed <= *moreSeeds; seed++ {
		if !slices.Contains(defaultSeeds, seed) {
			all = append(all, seed)
		}
	}
	return all
}

// shrink returns a short story in which run still finds the kind of failure.
func shrink(story Story, kind string, example failure, run func(Story) map[string]failure) Story {
	deadline := time.Now().Add(shrinkTime)
	return Shrink(story, example.Suspect, *shrinkRuns, func(shorter Story) bool {
		return time.Now().Before(deadline) && run(shorter)[kind] != failure{}
	})
}

func TestEveryAnswerAgreesWithTheModel(t *testing.T) {
	t.Parallel()
	binary := serverBinary(t)
	known := knownFailures(t)
	results := make([]map[string]failure, len(seeds()))
	var shrinkOnce sync.Once
	for i, seed := range seeds() {
		story := generate(seed)
		t.Run(fmt.Sprint("seed=", story.Seed), func(t *testing.T) {
			t.Parallel()
			run := func(s Story) map[string]failure { return play(t, binary, s, &http.Transport{}) }
			results[i] = run(story)
			unlisted, _ := compareKnown(known, results[i])
			for _, kind := range unlisted {
				example := results[i][kind]
				t.Errorf("unlisted failure: %s\nconversation %d: %s", kind, example.Conversation, example.detail)
				if *shrinkRuns > 0 {
					shrinkOnce.Do(func() { t.Logf("it shrinks to: %s", shrink(story, kind, example, run)) })
				}
			}
			if t.Failed() {
				t.Logf("to repeat: make story ARGS='-seed %d'", story.Seed)
			}
		})
	}
	t.Cleanup(func() {
		if t.Failed() || *onlySeed != 0 {
			return
		}
		seen := map[string]failure{}
		for _, failures := range results {
			if failures == nil {
				return // -run has left out a seed
			}
			maps.Copy(seen, failures)
		}
		_, passing := compareKnown(known, seen)
		for _, kind := range passing {
			t.Errorf("no story fails with %q: remove it from known-failures.txt", kind)
		}
	})
}
