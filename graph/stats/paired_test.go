package stats

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestPairedPValues(t *testing.T) {
	signs := func(up, down int) []float64 {
		return append(slices.Repeat([]float64{1}, up), slices.Repeat([]float64{-1}, down)...)
	}
	for _, c := range []struct {
		differences  []float64
		want, within float64
	}{
		{[]float64{0, 0}, 1, 0},
		{signs(3, 3), 1, 0},
		{signs(5, 0), 2.0 / 32, 0},
		{append(signs(1, 9), 0), 22.0 / 1024, 0},
		{[]float64{0.1, 0.2, -0.3, 1.7}, 10.0 / 16, 0}, // a tie that binary fractions miss
		{signs(530, 470), 0.0620, 1e-3},                // the binomial tail, beyond maxExactSteps
	} {
		if got := (Paired{Differences: c.differences}).PValue(); math.Abs(got-c.want) > c.within {
			t.Errorf("%.1v: got %v, want %v", c.differences, got, c.want)
		}
	}
}

func TestMinPairsAreJustEnough(t *testing.T) {
	for _, level := range []float64{0.05, 0.0125, 1.0 / 32} {
		drops := slices.Repeat([]float64{-1}, MinPairs(level))
		if (Paired{Differences: drops}).PValue() >= level || (Paired{Differences: drops[1:]}).PValue() < level {
			t.Errorf("level %v: got %d", level, len(drops))
		}
	}
}

func TestPairedEstimatesHoldInASimulation(t *testing.T) {
	const trials, level = 300, 0.05
	random := rand.New(rand.NewPCG(1, 2))
	// passRates gives an item one of some pass rates. A drop lowers them all in proportion.
	passRates := func(repetitions int, rates ...float64) func(float64) float64 {
		mean, _ := meanAndVariance(rates)
		return func(drop float64) (difference float64) {
			rate := rates[random.IntN(len(rates))]
			for range repetitions {
				difference += math.Floor(random.Float64()+rate*(1-drop/mean)) - math.Floor(random.Float64()+rate)
			}
			return difference / float64(repetitions)
		}
	}
	for _, c := range []struct {
		name       string
		items      int
		difference func(drop float64) float64
	}{
		{"stable", 30, passRates(1, 1)},
		{"rarely flaky", 100, passRates(1, 0.97)},
		{"noisy", 50, passRates(1, 0, 0.3, 0.6, 0.9)},
		{"repeated", 50, passRates(4, 0, 0.3, 0.6, 0.9)},
		{"continuous", 10, func(drop float64) float64 { return random.NormFloat64()/10 - drop }},
	} {
		draw := func(drop float64) Paired {
			p := Paired{Step: 1}
			for range c.items {
				p.Differences = append(p.Differences, c.difference(drop))
			}
			return p
		}
		var detectable, found, covered float64
		for range trials {
			detectable += draw(0).DetectableDrop(level) / trials
		}
		for range trials {
			if draw(detectable).PValue() < level {
				found += 1.0 / trials
			}
			drop := random.Float64() * detectable
			if low, high := draw(drop).Interval(); low <= -drop && -drop <= high {
				covered += 1.0 / trials
			}
		}
		t.Logf("%s: a drop of %.3f is found in %.2f; the interval covers %.3f", c.name, detectable, found, covered)
		if found < 0.7 || found > 0.95 || covered < 0.93 {
			t.Errorf("%s: want it found in about 0.8, and a coverage of about 0.95", c.name)
		}
	}
}
