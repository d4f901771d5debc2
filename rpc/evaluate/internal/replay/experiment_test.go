package replay

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// A script gives the verdict of the nth replay of the variant that has some of the sources a, b and c.
type script func(has string, n int) verdict

func scripted(s script) *experiment {
	keys := []string{"a", "b", "c"}
	return &experiment{keys: keys, replays: defaultReplays, mayDouble: true, replay: func(v *variant) (sample, error) {
		has := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return slices.Contains(v.Without, key) })
		return sample{Verdict: s(strings.Join(has, ""), len(v.Answers))}, nil
	}}
}

func badIf(condition bool) verdict {
	if condition {
		return bad
	}
	return notBad
}

func guilty(keys string) script {
	return func(has string, _ int) verdict { return badIf(strings.ContainsAny(has, keys)) }
}

func (s script) undecidedIf(condition func(has string, n int) bool) script {
	return func(has string, n int) verdict {
		if condition(has, n) {
			return undecided
		}
		return s(has, n)
	}
}

func TestAnExperimentNamesOnlyWhatItProves(t *testing.T) {
	withoutB := func(has string, _ int) bool { return !strings.Contains(has, "b") }
	for name, c := range map[string]struct {
		script            script
		outcome           outcome
		causes, undecided string
		calls             int
	}{
		"one cause":        {guilty("b"), found, "b", "", 32},
		"two that agree":   {guilty("ac"), found, "ac", "", 64},
		"any source":       {guilty("abc"), notIsolated, "", "", 68},
		"a good control":   {guilty(""), notReproduced, "", "", 10},
		"always bad":       {func(string, int) verdict { return bad }, staysBad, "", "", 38},
		"a small drop":     {func(has string, n int) verdict { return badIf(has != "" || n > 3) }, inconclusive, "", "", 38},
		"no drop":          {func(_ string, n int) verdict { return badIf(n > 1) }, staysBad, "", "", 35},
		"rarely bad":       {func(_ string, n int) verdict { return badIf(n == 3) }, notReproduced, "", "", 20},
		"bad half of time": {func(has string, n int) verdict { return badIf(has[0] == 'a' && n%2 == 0) }, found, "a", "", 50},
		"innocent cut off": {guilty("a").undecidedIf(withoutB), found, "a", "b", 32},
		"culprit cut off":  {guilty("b").undecidedIf(withoutB), inconclusive, "", "b", 28},
		"a third fails":    {guilty("ac").undecidedIf(func(_ string, n int) bool { return n%3 == 0 }), found, "ac", "", 96},
		"all fail":         {func(string, int) verdict { return undecided }, inconclusive, "", "", 6},
	} {
		e := scripted(c.script)
		got, err := e.run()
		var causes string
		for _, cause := range e.causes {
			causes += cause.key
		}
		var calls int
		for _, v := range e.variants {
			calls += len(v.Answers)
		}
		if err != nil || got != c.outcome || calls != c.calls {
			t.Errorf("%s: %s after %d calls (%v), want %s after %d", name, got, calls, err, c.outcome, c.calls)
		}
		if causes != c.causes || strings.Join(e.undecided, "") != c.undecided {
			t.Errorf("%s: causes %q and undecided %q, want %q and %q", name, causes, e.undecided, c.causes, c.undecided)
		}
	}
}

func TestChanceAloneRarelyAccusesASource(t *testing.T) {
	const trials = 1000
	random := rand.New(rand.NewPCG(1, 2))
	for _, rate := range []float64{0.3, 0.5, 0.7, 0.9} {
		accused := 0
		for range trials {
			if got, _ := scripted(func(string, int) verdict { return badIf(random.Float64() < rate) }).run(); got == found {
				accused++
			}
		}
		if accused > trials*falseAlarmRate {
			t.Errorf("with %g of all answers bad, %d of %d tests name a cause", rate, accused, trials)
		}
	}
}
