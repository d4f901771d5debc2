package stats

import (
	"cmp"
	"math"
	"slices"
)

const (
	// maxExactSteps bounds the exact test. It is enough for any 16 differences, and for 500 of one size.
	maxExactSteps = 1 << 17
	// resolution is the number of units in the largest difference. Sums of whole units are exact.
	resolution = 720720 << 10
)

// Paired is a sample of items that were each measured twice.
type Paired struct {
	// Differences has at least one element. A drop is negative.
	Differences []float64
	// Step is the size that a difference is assumed to have if all observed ones are 0.
	Step float64
}

// Differs reports whether any difference is not 0.
func (p Paired) Differs() bool { return p.largest() > 0 }

func (p Paired) largest() float64 { return max(slices.Max(p.Differences), -slices.Min(p.Differences)) }

// PValue is the two-sided paired permutation test: the probability that differences of these sizes, with random signs,
// have a sum at least as far from 0. For booleans this is McNemar's exact test.
func (p Paired) PValue() float64 {
	differences := slices.DeleteFunc(slices.Clone(p.Differences), func(d float64) bool { return d == 0 })
	if len(differences) == 0 {
		return 1
	}
	largest := p.largest()
	probabilities := map[int64]float64{0: 1}
	var observed int64
	steps := 0
	for _, d := range differences {
		steps += len(probabilities)
		if steps > maxExactSteps {
			return approximatePValue(differences)
		}
		units := int64(math.Round(d / largest * resolution))
		observed += units
		next := make(map[int64]float64, len(probabilities)+1)
		for sum, probability := range probabilities {
			next[sum+units] += probability / 2
			next[sum-units] += probability / 2
		}
		probabilities = next
	}
	threshold := max(observed, -observed) - int64(len(differences)) // rounding must not break a tie
	var tail float64
	for sum, probability := range probabilities {
		if max(sum, -sum) >= threshold {
			tail += probability
		}
	}
	return tail
}

// approximatePValue takes the sum to be normally distributed, with a continuity correction.
func approximatePValue(differences []float64) float64 {
	var sum, variance float64
	smallest := math.Inf(1)
	for _, d := range differences {
		sum += d
		variance += d * d
		smallest = min(smallest, math.Abs(d))
	}
	return math.Erfc(max(0, math.Abs(sum)-smallest) / math.Sqrt(2*variance))
}

// MinPairs returns how many items must differ for [Paired.PValue] to be below a level.
func MinPairs(level float64) int { return int(math.Log2(2/level)) + 1 }

// Interval returns the 95% confidence interval of the mean difference. It is Student's interval after adding one rise and one
// drop, as Bonett and Price (2012) do for paired proportions. Without them, a few equal differences would claim certainty.
func (p Paired) Interval() (low, high float64) {
	step := cmp.Or(p.largest(), p.Step)
	padded := append([]float64{step, -step}, p.Differences...)
	n := float64(len(padded))
	mean, variance := meanAndVariance(padded)
	margin := studentQuantile(0.975, n-1) * math.Sqrt(variance/n)
	return mean - margin, mean + margin
}

// DetectableDrop estimates the smallest drop of the mean that [Paired.PValue] finds at a level in 80% of samples.
//
// It solves n·drop² = z²·(noise + growth·drop). A drop that affects only some items adds variance: a whole step for each
// if the items are stable, and none once half of them vary by chance.
func (p Paired) DetectableDrop(level float64) float64 {
	const power = 0.8
	var rises, drops float64
	step := cmp.Or(p.largest(), p.Step)
	for _, d := range p.Differences {
		if d > 0 {
			rises++
		} else if d < 0 {
			drops++
		}
	}
	n := float64(len(p.Differences))
	varying := 2 * min(rises, drops) / n
	growth := step * max(0, 1-2*varying)
	mean, variance := meanAndVariance(p.Differences)
	variance *= n / max(1, n-1)
	shift := max(0, math.Abs(mean)-math.Sqrt(variance/n)) // the variance that a real change causes is not noise
	noise := max(0, variance-growth*shift)
	z := studentQuantile(1-level/2, n) + studentQuantile(power, n)
	half := z * z * growth / (2 * n)
	return half + math.Sqrt(half*half+z*z*noise/n)
}

func meanAndVariance(values []float64) (mean, variance float64) {
	var all Cluster
	for _, value := range values {
		all.Add(value, 1)
	}
	return all.Mean(), all.Variance()
}

// studentQuantile approximates a quantile of Student's distribution (Abramowitz and Stegun, 26.7.5).
func studentQuantile(probability, degrees float64) float64 {
	z := math.Sqrt2 * math.Erfinv(2*probability-1)
	first := (z*z*z + z) / 4
	second := (5*math.Pow(z, 5) + 16*z*z*z + 3*z) / 96
	return z + first/degrees + second/(degrees*degrees)
}
