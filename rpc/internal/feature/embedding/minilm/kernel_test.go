package minilm

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func randomValues(random *rand.Rand, count int, spread float64) []float32 {
	values := make([]float32, count)
	for i := range values {
		values[i] = float32(random.NormFloat64() * spread)
	}
	return values
}

func wantClose(t *testing.T, got, want []float32, tolerance float64) {
	t.Helper()
	for i := range want {
		if !(math.Abs(float64(got[i]-want[i])) <= tolerance) {
			t.Fatalf("value %d of %d is %v, want %v", i, len(want), got[i], want[i])
		}
	}
}

func TestTheKernelOfADenseLayerComputesItsProduct(t *testing.T) {
	const outputs = 3 * tileColumns
	random := rand.New(rand.NewPCG(1, 2))
	for _, inputs := range []int{width, innerWidth} {
		weights := randomValues(random, inputs*outputs, 1/math.Sqrt(float64(inputs)))
		bias := randomValues(random, outputs, 1)
		for tokens := 1; tokens <= 13; tokens++ {
			in := randomValues(random, (tokens+tileRows)*inputs, 1)
			want := slices.Repeat(bias, tokens)
			for i := range want {
				for k := range inputs {
					want[i] += in[i/outputs*inputs+k] * weights[i%outputs*inputs+k]
				}
			}
			for _, layer := range []dense{newDense(weights, bias), newFloatDense(weights, bias)} {
				got := make([]float32, (tokens+tileRows)*outputs)
				layer.apply(got, in, tokens, &denseScratch{})
				wantClose(t, got, want, 0.005)
			}
		}
	}
}

func TestTheGELUKernelsFollowTheErrorFunction(t *testing.T) {
	values := append(randomValues(rand.New(rand.NewPCG(1, 2)), 1000, 3), 0, 1e-20, 6, -6, 50, -50, 1e20, -1e20)
	want := make([]float32, len(values))
	for i, x := range values {
		want[i] = x * float32(0.5+0.5*math.Erf(float64(x)/math.Sqrt2))
	}
	for _, kernel := range []func([]float32){gelu, plainGELU} {
		got := slices.Clone(values)
		kernel(got)
		wantClose(t, got, want, 1e-5)
	}
}
