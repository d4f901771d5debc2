// Package seeded holds the switches for seeded bugs: defects that are compiled in on purpose, to prove that the tests
// in jepsen detect them.
//
// A release has none of them. Without the build tag "seeded" every switch is the constant false, so the compiler
// removes the branches that test it. With the tag, the linker enables one bug by its id:
//
//	go build -tags seeded -ldflags '-X github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded.Bug=S8' ./cmd/memory-graph
//
// This package holds only the names. Each bug is implemented at its call site and described in jepsen/internal/seeded.
package seeded
