package scoring

import "math"

// A Rating is the value of one score.
type Rating struct {
	// Number is NaN if there is none. False is 0 and true is 1.
	Number float64
	Label  string
}

// Ratings are the scores with one name that one answer, or a session as a whole, has received. Their number is the mean, and they
// have each rater's label. A trace is bad if one of its answers is.
type Ratings []Rating

// Mean returns the mean of the numbers. Without any it is NaN, which is neither below nor above a threshold.
func (all Ratings) Mean() float64 {
	var sum, count float64
	for _, r := range all {
		if !math.IsNaN(r.Number) {
			sum += r.Number
			count++
		}
	}
	if count == 1 {
		return sum
	}
	return rounded(sum / count)
}

// rounded removes the error of a sum, so that the mean of 0.1 and 0.7 is not below 0.4.
func rounded(number float64) float64 {
	const precision = 1e12
	if math.Abs(number) > 1e3 {
		return number
	}
	return math.Round(number*precision) / precision
}
