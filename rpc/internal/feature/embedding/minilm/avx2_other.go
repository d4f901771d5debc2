//go:build !amd64 || purego

package minilm

// Without AVX2, integers are no faster than floats.

type denseScratch struct{}

func weightBytes() int64 { return 4 }

func newDense(weights, bias []float32) dense { return newFloatDense(weights, bias) }

func gelu(values []float32) { plainGELU(values) }

func softmax(row []float32, count int, scale float64) { plainSoftmax(row[:count], scale) }
