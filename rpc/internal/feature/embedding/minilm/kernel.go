//go:build (amd64 || arm64) && !purego

package minilm

import (
	"runtime"

	"golang.org/x/sys/cpu"
)

// hasVectorKernel reports whether this processor can run vectorKernel. Every arm64 processor has NEON.
var hasVectorKernel = runtime.GOARCH == "arm64" || cpu.X86.HasAVX2 && cpu.X86.HasFMA

// vectorKernel is plainKernel with vector instructions. depth is the number of rows of the panel, and at least 1.
//
//go:noescape
func vectorKernel(in *float32, stride int, panel *float32, depth int, bias, out *float32, outStride int)
