package records

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
)

func TestLongSessionIsRefused(t *testing.T) {
	file := input.File{Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("{}")), nil }}
	out := NewBuilder(file, func(_, format string, _ ...any) { t.Log(format) }, func(Batch) error {
		t.Error("the session was passed on")
		return nil
	})
	s := out.NewSession(SessionSpec{})
	s.Graph.Nodes = slices.Repeat(s.Graph.Nodes, MaxSessionNodes)
	if first, second := s.Prompt(PromptSpec{Text: "a"}), s.Prompt(PromptSpec{Text: "b"}); !first.OK || second.OK {
		t.Errorf("at the limit %v, above it %v", first.OK, second.OK)
	}
	if err := out.Release(); err != nil {
		t.Error(err)
	}
}
