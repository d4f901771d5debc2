package memory_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

func TestARecallThatTheLocalModelShedsRanksByWords(t *testing.T) {
	r := start(t)
	r.rememberOf("ada", "Plays chess")
	r.rememberOf("ada", "Owns a kayak")
	r.service.Search.LocalProblem = func(context.Context) string { return "" }
	r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) { return nil, search.ErrOverloaded }
	req := profileOf("ada", "chess")
	req.EarlierMessages = []string{"hello"}
	want := []string{"the local embedding model is overloaded: ranked by words only"}
	if got := r.wantRecalled(req, "Plays chess", "Owns a kayak").Warnings; !slices.Equal(got, want) {
		t.Errorf("got the warnings %q, want %q", got, want)
	}
}

func TestOnlyARequestToAnEndpointOutlivesItsRecall(t *testing.T) {
	for _, isLocal := range []bool{false, true} {
		r := start(t)
		r.rememberOf("ada", "Plays chess")
		if isLocal {
			r.service.Search.LocalProblem = func(context.Context) string { return "" }
		}
		caller, leave := context.WithTimeout(t.Context(), time.Hour)
		stopped := make(chan bool, 1)
		r.service.Search.Embed = func(ctx context.Context, _ string, _ bool) (search.QueryVector, error) {
			leave()
			stopped <- ctx.Err() != nil
			return nil, context.Canceled
		}
		_, _ = r.service.Recall(caller, profileOf("ada", "chess")) // its caller has left
		leave()
		if got := <-stopped; got != isLocal {
			t.Errorf("local model %t: the embedder was stopped: %t", isLocal, got)
		}
	}
}
