package stats

import "math"

// A Cluster sums values that may be correlated, such as those of one session.
type Cluster struct {
	N, Sum, Squares float64
	// isNumeric is true once a value is neither 0 nor 1.
	isNumeric bool
}

// Add counts a value weight times.
func (c *Cluster) Add(value, weight float64) {
	c.N += weight
	c.Sum += weight * value
	c.Squares += weight * value * value
	c.isNumeric = c.isNumeric || value != 0 && value != 1
}

// Plus returns the sums of the values of both.
func (c *Cluster) Plus(other Cluster) Cluster {
	return Cluster{N: c.N + other.N, Sum: c.Sum + other.Sum, Squares: c.Squares + other.Squares, isNumeric: c.isNumeric || other.isNumeric}
}

// Minus returns the sums without a part of the values.
func (c *Cluster) Minus(part Cluster) Cluster {
	return Cluster{N: c.N - part.N, Sum: c.Sum - part.Sum, Squares: c.Squares - part.Squares, isNumeric: c.isNumeric}
}

// Mean returns 0 without values.
func (c *Cluster) Mean() float64 { return c.Sum / max(c.N, 1) }

// Variance returns the mean squared distance of the values from their mean.
func (c *Cluster) Variance() float64 { return max(0, c.Squares/max(c.N, 1)-c.Mean()*c.Mean()) }

// A Sample is a group of independent clusters.
type Sample struct {
	Total    Cluster
	Clusters int
	// These are the sums of N², N·Sum and Sum² over the clusters.
	sizeSquares, products, sumSquares float64
}

// Add adds a cluster, unless it is empty.
func (s *Sample) Add(c Cluster) {
	if c.N > 0 {
		s.Total = s.Total.Plus(c)
		s.count(c, 1)
	}
}

// Plus returns the sample with a share of the clusters of another.
func (s *Sample) Plus(other Sample, share float64) Sample {
	part := other.Total
	part.N *= share
	part.Sum *= share
	part.Squares *= share
	return Sample{
		Total:       s.Total.Plus(part),
		Clusters:    s.Clusters + int(share*float64(other.Clusters)),
		sizeSquares: s.sizeSquares + share*other.sizeSquares,
		products:    s.products + share*other.products,
		sumSquares:  s.sumSquares + share*other.sumSquares,
	}
}

// Remove reverts the Add of a cluster.
func (s *Sample) Remove(c Cluster) {
	if c.N > 0 {
		s.Total = s.Total.Minus(c)
		s.count(c, -1)
	}
}

func (s *Sample) count(c Cluster, sign float64) {
	s.Clusters += int(sign)
	s.sizeSquares += sign * c.N * c.N
	s.products += sign * c.N * c.Sum
	s.sumSquares += sign * c.Sum * c.Sum
}

// effectiveSize returns how many independent values carry as much information: the size divided by the design effect (Rao and
// Scott, 1992). Distances are taken from the mean under the null hypothesis, so a single deviating cluster counts about once.
func (s *Sample) effectiveSize(mean float64) float64 {
	ofClusters := s.sumSquares - 2*mean*s.products + mean*mean*s.sizeSquares
	ofValues := s.Total.Squares - 2*mean*s.Total.Sum + mean*mean*s.Total.N
	if ofValues <= 0 || ofClusters <= ofValues {
		return s.Total.N
	}
	return s.Total.N * ofValues / ofClusters
}

// Higher returns the one-sided p-value for a mean that is higher in group than in rest, or 1 if it is not higher. Each sample
// counts with its effective size. Values of 0 and 1 get Fisher's test, and others a t-test.
func Higher(group, rest Sample) float64 {
	pooled := group.Total.Plus(rest.Total)
	difference := group.Total.Mean() - rest.Total.Mean()
	roundingError := 1e-9 * math.Abs(pooled.Mean())
	if min(group.Clusters, rest.Clusters) < 2 || difference <= roundingError {
		return 1
	}
	n, m := group.effectiveSize(pooled.Mean()), rest.effectiveSize(pooled.Mean())
	if !pooled.isNumeric {
		whole := func(x float64) int { return int(math.Round(x)) }
		return Fisher(whole(n*group.Total.Mean()), whole(n), whole(m*rest.Total.Mean()), whole(m))
	}
	a, b := group.Total.Variance()/n, rest.Total.Variance()/m
	// A small sample of skewed values often understates its variance, so the pooled variance is a lower bound.
	variance := max(a+b, pooled.Variance()*(1/n+1/m))
	return studentTail(difference/math.Sqrt(variance), min(group.Clusters, rest.Clusters)-1)
}

// HigherSum is like Higher for the sums of two equally long periods, in which clusters arrive as a Poisson process.
func HigherSum(group, rest Sample) float64 {
	difference := group.Total.Sum - rest.Total.Sum
	if difference <= 0 {
		return 1
	}
	return studentTail(difference/math.Sqrt(group.sumSquares+rest.sumSquares), group.Clusters+rest.Clusters-1)
}
