package search

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

func TestAnEmbedderThatPanicsFailsTheRequestThatWaits(t *testing.T) {
	s := &Service{Logger: hclog.NewNullLogger()}
	s.Embed = func(context.Context, string, bool) (QueryVector, error) { panic("planted") }
	r := &Run{service: s, ctx: t.Context(), vectorDeadline: time.Now().Add(time.Hour)}
	err := panics.Catch(func() error {
		_, _ = r.embedInTime("text") // an error would only become a warning
		return nil
	})
	if !errors.Is(err, panics.ErrPanic) {
		t.Errorf("got %v", err)
	}
}
