package stats

import (
	"math"
	"testing"
)

// sampleOf has one cluster for each value, which holds it size times.
func sampleOf(size float64, values ...float64) (s Sample) {
	for _, value := range values {
		var c Cluster
		c.Add(value, size)
		s.Add(c)
	}
	return s
}

func TestProbabilitiesMatchPublishedValues(t *testing.T) {
	for name, c := range map[string]struct{ got, want float64 }{
		"tea tasting, 4 cups": {Fisher(4, 4, 0, 4), 1.0 / 70},
		"tea tasting, 3 cups": {Fisher(3, 4, 1, 4), 17.0 / 70},
		"far fewer hits":      {Fisher(0, 5000, 4000, 5000), 1},
		"t, 1 degree":         {studentTail(12.706, 1), 0.025},
		"t, 2 degrees":        {studentTail(6.965, 2), 0.01},
		"t, 5 degrees":        {studentTail(-2.015, 5), 0.95},
		"t, 30 degrees":       {studentTail(3.385, 30), 0.001},
	} {
		if !(math.Abs(c.got/c.want-1) < 0.002) {
			t.Errorf("%s: got %v, want %v", name, c.got, c.want)
		}
	}
}

func TestRepeatsWithinAClusterAddNoEvidence(t *testing.T) {
	for _, high := range []float64{1, 7.5} {
		once := Higher(sampleOf(1, high, high, high, 0), sampleOf(1, high, 0, 0, 0))
		repeated := Higher(sampleOf(50, high, high, high, 0), sampleOf(50, high, 0, 0, 0))
		if once > 0.25 || math.Abs(once-repeated) > 1e-9 {
			t.Errorf("for %v, p is %v, and %v with repeats", high, once, repeated)
		}
	}
}

func TestRemoveRevertsAdd(t *testing.T) {
	got := sampleOf(3, 1, 0, 1)
	got.Remove(sampleOf(3, 1).Total)
	if want := sampleOf(3, 1, 0); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}
