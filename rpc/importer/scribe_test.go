package importer

import (
	"io"
	"slices"
	"strings"
	"testing"
)

func TestLongSessionIsRefused(t *testing.T) {
	file := inputFile{Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("{}")), nil }}
	out := newScribe(file, func(_, format string, _ ...any) { t.Log(format) }, func(recordBatch) error {
		t.Error("the session was passed on")
		return nil
	})
	s := out.session(sessionSpec{})
	s.graph.Nodes = slices.Repeat(s.graph.Nodes, maxSessionNodes)
	if first, second := s.prompt(promptSpec{text: "a"}), s.prompt(promptSpec{text: "b"}); !first.ok || second.ok {
		t.Errorf("at the limit %v, above it %v", first.ok, second.ok)
	}
	if err := out.release(); err != nil {
		t.Error(err)
	}
}
