//go:build (!amd64 && !arm64) || purego

package minilm

const hasVectorKernel = false

func vectorKernel(*float32, int, *float32, int, *float32, *float32, int) {
	panic("minilm: this platform has no vector kernel")
}
