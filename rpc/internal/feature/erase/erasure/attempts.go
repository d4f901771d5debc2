package erasure

// An erasure is stored, so each next leader would repeat a search that has killed the last one. A killed process records
// nothing, so this file counts each attempt before it begins, and a leader that survives takes its count back.
//
// For example, n1 counts 1 and dies. n2 and n3 count 2 and 3, search for that erasure alone with half the memory, and die
// too. The next leader erases the subject's own records without the search, and the receipt says so.

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

const (
	maxFailedSearches = 3
	// uncountTimeout is how long a former leader tries to take its counts back, and how long the next one waits for that.
	uncountTimeout = 3 * time.Second
)

// attempts is what a leader knows of the counts that it has made.
type attempts struct {
	// open has the count that this leader has given to each erasure. A retry after an error uses it again.
	open map[string]int
	// since is when it began to lead.
	since time.Time
}

// isOpen reports whether the last attempt that an erasure counts is this leader's.
func (a attempts) isOpen(e *logpb.Erasure) bool {
	return a.open[e.Name] > 0 && a.open[e.Name] == DraftOf(e).SearchAttempts
}

// failed returns how many searches of an erasure have ended with their leader.
func (a attempts) failed(e *logpb.Erasure) int {
	if a.isOpen(e) {
		return a.open[e.Name] - 1
	}
	return DraftOf(e).SearchAttempts
}

func withAttempts(e *logpb.Erasure, count int) *logpb.Erasure {
	next, draft := proto.CloneOf(e), DraftOf(e)
	draft.SearchAttempts = count
	draft.Store(next)
	return next
}

// countAttempt counts a search for some erasures, and replaces them by their new states.
func (w *Worker) countAttempt(ctx context.Context, erasures []*logpb.Erasure) error {
	for i, e := range erasures {
		if w.attempts.isOpen(e) {
			continue
		}
		count := DraftOf(e).SearchAttempts + 1
		w.attempts.open[e.Name] = count // also if Save fails, which may have stored it
		saved, err := w.Graph.Save(ctx, withAttempts(e, count))
		if err != nil && w.changedSince(e) {
			return errChanged
		}
		if err != nil {
			return err
		}
		erasures[i] = saved
	}
	return nil
}

// uncountAttempts takes back the counts of the searches that a shutdown, a pause or a change of leader has interrupted.
func (w *Worker) uncountAttempts(ctx context.Context) {
	if len(w.attempts.open) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), uncountTimeout)
	defer cancel()
	all, err := w.Graph.All()
	if err != nil {
		w.Logger.Warn("interrupted searches for quotes count as failed", "error", err)
	}
	var saving sync.WaitGroup
	for _, e := range all {
		if !w.attempts.isOpen(e) {
			continue
		}
		saving.Go(func() {
			err := panics.Catch(func() error {
				_, err := w.Graph.Save(ctx, withAttempts(e, w.attempts.failed(e)))
				return err
			})
			if err != nil {
				w.Logger.Warn("an interrupted search for quotes may count as failed", "erasure", e.Name, "error", err)
			}
		})
	}
	saving.Wait()
}

// skipSearch returns the state in which an erasure goes on without its search.
func (w *Worker) skipSearch(e *logpb.Erasure) *logpb.Erasure {
	w.Logger.Warn("skipping the search for quotes, because it kept ending the leader; raise --memory", "erasure", e.Name)
	next, draft := proto.CloneOf(e), DraftOf(e)
	draft.Searched = true
	draft.SearchAgain = false
	draft.SearchSkipped = true
	draft.SearchAttempts = 0
	draft.Store(next)
	return next
}
