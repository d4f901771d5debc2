package erasure

// This file runs the search for quotes beside the worker's loop. It reads all records of a tenant, so one search serves
// all erasures that wait for it.

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// searchWait is how long a pass waits for the search that it has started.
const searchWait = 250 * time.Millisecond

// A search is one call of Graph.Search. drafts is valid once it has returned.
type search struct {
	vaultCall
	erasures []*logpb.Erasure
	drafts   []Draft
}

// search returns the state of an erasure after its search, or errWaits.
func (w *Worker) search(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	if w.searches[e.Name] == nil {
		switch failed := w.attempts.failed(e); {
		case failed > 0 && time.Since(w.attempts.since) < uncountTimeout: // the former leader may still take its count back
			return nil, errWaits
		case failed >= maxFailedSearches:
			return w.skipSearch(e), nil
		}
		if err := w.startSearch(ctx, e); err != nil {
			return nil, err
		}
	}
	s := w.searches[e.Name]
	if !s.returned() {
		return nil, errWaits
	}
	e = cmp.Or(w.stored(e.Name), e) // this pass may have read it before its attempt was counted
	delete(w.searches, e.Name)
	if s.err != nil {
		return nil, s.err
	}
	at := slices.IndexFunc(s.erasures, func(other *logpb.Erasure) bool { return other.Name == e.Name })
	if !bytes.Equal(s.erasures[at].Receipt, e.Receipt) { // a replay has changed the draft
		return nil, errWaits
	}
	next := proto.CloneOf(e)
	s.drafts[at].SearchAttempts = 0
	s.drafts[at].Store(next)
	return next, nil
}

// startSearch starts a search for e and the other waiting erasures of its tenant, unless such a search is running. An
// erasure that has waited for the vault searches alone, because its reads may hang. So does one whose search has failed.
func (w *Worker) startSearch(ctx context.Context, e *logpb.Erasure) error {
	s := &search{vaultCall: vaultCall{done: make(chan struct{})}, erasures: []*logpb.Erasure{proto.CloneOf(e)}}
	isShared := !DraftOf(e).AwaitsArchives()
	if isShared {
		if w.sharedSearch != nil && !w.sharedSearch.returned() {
			return errWaits
		}
		all, err := w.Graph.All()
		if err != nil {
			return err
		}
		for _, other := range all {
			isCandidate := other.Step == deleting && other.OfTenant == e.OfTenant && other.Name != e.Name && w.searches[other.Name] == nil
			isWaiting := isCandidate && DraftOf(other).Phase() == Searching
			if isWaiting && w.attempts.failed(e) == 0 && w.attempts.failed(other) == 0 {
				s.erasures = append(s.erasures, other)
			}
		}
	}
	if err := w.countAttempt(ctx, s.erasures); err != nil {
		return err
	}
	if isShared {
		w.sharedSearch = s
	}
	for _, member := range s.erasures {
		w.searches[member.Name] = s
	}
	go func() {
		defer close(s.done)
		s.err = panics.Catch(func() (err error) {
			s.drafts, err = w.Graph.Search(ctx, s.erasures)
			return err
		})
		panics.Log(w.Logger, s.err)
	}()
	select {
	case <-s.done:
	case <-time.After(searchWait):
	}
	return nil
}
