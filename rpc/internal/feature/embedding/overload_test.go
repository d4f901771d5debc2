package embedding

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// A gatedEncoder computes no embedding. A pass ends only when the gate is closed, and a token is a word.
type gatedEncoder struct {
	encoder
	gate   chan struct{}
	passes atomic.Int32
}

func (*gatedEncoder) ReadsScript(string) bool     { return true }
func (*gatedEncoder) ReadsLanguage(string) bool   { return true }
func (*gatedEncoder) CountTokens(text string) int { return len(strings.Fields(text)) }

func (e *gatedEncoder) Embed(context.Context, string) ([]float64, error) {
	e.passes.Add(1)
	<-e.gate
	return []float64{1, 2}, nil
}

// A localRig is a job with a loaded local model. It needs a synctest bubble.
type localRig struct {
	*Job
	*gatedEncoder
	log strings.Builder
	// slots is the number of concurrent passes.
	slots int
}

func newLocalRig(t *testing.T) *localRig {
	client, err := NewClient(Config{LocalDir: "unused", BatchSize: 1})
	if err != nil {
		t.Fatal(err)
	}
	r := &localRig{gatedEncoder: &gatedEncoder{gate: make(chan struct{})}, slots: cap(client.local.passes)}
	r.Job = NewJob(JobConfig{Client: client, Logger: hclog.New(&hclog.LoggerOptions{Output: &r.log})})
	client.local.model = r.gatedEncoder
	close(client.local.checked)
	close(client.local.loaded)
	return r
}

// send starts queries of a length, and returns once each has ended or is blocked. The channel gets their errors.
func (r *localRig) send(ctx context.Context, count, tokens int) <-chan error {
	results := make(chan error, count)
	for range count {
		go func() {
			_, err := r.Job.Embed(ctx, strings.Repeat("a ", tokens), true)
			results <- err
		}()
	}
	synctest.Wait()
	return results
}

// wantEnded expects that exactly count queries have ended, with an error.
func wantEnded(t *testing.T, results <-chan error, count int, want error) {
	t.Helper()
	synctest.Wait()
	if len(results) != count {
		t.Errorf("%d queries have ended, want %d", len(results), count)
	}
	for len(results) > 0 {
		if err := <-results; !errors.Is(err, want) {
			t.Errorf("got the error %v, want %v", err, want)
		}
	}
}

func TestAQueryThatCannotStartSoonIsShedAtOnce(t *testing.T) {
	for tokens, admittedPerSlot := range map[int]int{minilm.MaxTokens: 2, 16: 32} {
		synctest.Test(t, func(t *testing.T) {
			r := newLocalRig(t)
			admitted := admittedPerSlot * r.slots
			results := r.send(t.Context(), admitted+5, tokens)
			wantEnded(t, results, 5, search.ErrOverloaded)
			close(r.gate)
			wantEnded(t, results, admitted, nil)
			wantEnded(t, r.send(t.Context(), admitted, tokens), admitted, nil)
		})
	}
}

func TestNoPassStartsForACallerThatHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLocalRig(t)
		running := r.send(t.Context(), r.slots, minilm.MaxTokens)
		ctx, leave := context.WithCancel(t.Context())
		waiting := r.send(ctx, r.slots, minilm.MaxTokens)
		leave()
		wantEnded(t, waiting, r.slots, context.Canceled)
		next := r.send(t.Context(), r.slots, minilm.MaxTokens) // they take the places of those that left
		close(r.gate)
		wantEnded(t, running, r.slots, nil)
		wantEnded(t, next, r.slots, nil)
		wantEnded(t, r.send(ctx, 100, 1), 100, context.Canceled) // although passes are free
		if got := int(r.passes.Load()); got != 2*r.slots || r.log.Len() > 0 {
			t.Errorf("got %d passes, want %d; the log has %q", got, 2*r.slots, r.log.String())
		}
	})
}

func TestAnOverloadIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLocalRig(t)
		burst := func(wantLines int) {
			t.Helper()
			r.gate = make(chan struct{})
			results := r.send(t.Context(), 2*r.slots+5, minilm.MaxTokens)
			wantEnded(t, results, 5, search.ErrOverloaded)
			time.Sleep(2 * queryTimeout)
			wantEnded(t, results, r.slots, context.DeadlineExceeded)
			close(r.gate)
			wantEnded(t, results, r.slots, nil)
			if log := r.log.String(); strings.Count(log, "\n") != wantLines || strings.Count(log, "is overloaded") != wantLines {
				t.Errorf("want %d warnings, got %q", wantLines, log)
			}
		}
		for range 5 {
			burst(1)
			time.Sleep(overloadQuietPeriod / 2)
		}
		time.Sleep(overloadQuietPeriod / 2)
		burst(2)
	})
}
