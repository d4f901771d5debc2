// Package stats tests whether a difference exceeds chance. It does no I/O and draws no random numbers.
package stats

import "math"

// Fisher is Fisher's exact test, one-sided. It returns the probability that a group of size members has at least hits of all
// hits, if it does not differ from the other group.
func Fisher(hits, size, otherHits, otherSize int) float64 {
	allHits := hits + otherHits
	tables := logChoose(size+otherSize, allHits)
	var tail float64
	for k := hits; k <= min(size, allHits); k++ {
		term := math.Exp(logChoose(size, k) + logChoose(otherSize, allHits-k) - tables)
		tail += term
		if term < tail*1e-15 {
			break
		}
	}
	return min(tail, 1)
}

func logChoose(n, k int) float64 { return logFactorial(n) - logFactorial(k) - logFactorial(n-k) }

func logFactorial(n int) float64 {
	value, _ := math.Lgamma(float64(n + 1))
	return value
}

// maxDegrees bounds the series of studentTail. More degrees of freedom hardly change the distribution.
const maxDegrees = 1000

// studentTail returns the probability that Student's t exceeds a value (Abramowitz and Stegun, 26.7.3 and 26.7.4).
func studentTail(t float64, degrees int) float64 {
	degrees = max(1, min(degrees, maxDegrees))
	angle := math.Atan(t / math.Sqrt(float64(degrees)))
	sin, cos := math.Sincos(angle)
	var series float64
	term := sin
	for k := 2 + degrees%2; k <= degrees; k += 2 {
		series += term
		term *= cos * cos * float64(k-1) / float64(k)
	}
	if degrees%2 == 1 {
		series = (angle + cos*series) * 2 / math.Pi
	}
	return max(0, min((1-series)/2, 1))
}
