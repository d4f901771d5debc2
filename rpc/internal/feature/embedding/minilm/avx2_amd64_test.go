//go:build !purego

package minilm

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestTheIntegerKernelDoesNotOverflow(t *testing.T) {
	// Equal vectors have the largest dot product, and one with a single element has the largest sum of two elements.
	for _, filled := range []int{0, 1, 3, 4, innerWidth} {
		for _, sign := range []float32{1, -1} {
			in := make([]float32, tileRows*innerWidth)
			weights := make([]float32, tileColumns*innerWidth)
			for i := range filled {
				in[i] = 1000 * sign
				weights[i] = 2
			}
			weights[innerWidth+2] = 2 // meets in[0] in Winograd's sum
			out := make([]float32, tileRows*tileColumns)
			newDense(weights, make([]float32, tileColumns)).apply(out, in, 1, &denseScratch{})
			want := 2000 * float64(sign) * float64(filled)
			if !(math.Abs(float64(out[0])-want) <= 0.002*math.Abs(want)) {
				t.Errorf("%d elements: got %v, want %v", filled, out[0], want)
			}
			if filled == 1 && out[1] != 0 {
				t.Errorf("got %v for orthogonal vectors", out[1])
			}
		}
	}
}

func TestTheSoftmaxKernelEqualsThePlainOne(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, count := range []int{1, 7, 16, 17, 250} {
		for _, spread := range []float64{0, 5, 1000} {
			got := randomValues(random, roundUp(count, tileColumns), spread)
			want := slices.Clone(got[:count])
			softmax(got, count, 0.2)
			plainSoftmax(want, 0.2)
			wantClose(t, got[:count], want, 1e-5)
		}
	}
}
