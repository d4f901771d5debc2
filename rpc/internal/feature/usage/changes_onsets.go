package usage

// This file reads what the tests for onsets need beyond the compared traces, and follows the onsets of earlier checks.

import (
	"cmp"
	"context"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
)

// OpenOnset identifies an onset that ListChanges has returned.
type OpenOnset = changes.OpenOnset

// OnsetState is what has become of an OpenOnset.
type OnsetState = changes.OnsetState

// Redacted returns a copy of a finding that may leave the server. See [changes.Redacted].
func Redacted(f *pb.ChangeFinding) *pb.ChangeFinding { return changes.Redacted(f) }

// FollowOnsets returns the state of each onset at the end of a period. req must select traces as the onsets' checks did.
func (u *Service) FollowOnsets(ctx context.Context, req *pb.PeriodRequest, open []OpenOnset) (states []OnsetState, err error) {
	if len(open) == 0 {
		return nil, nil
	}
	low, err := parseScoreFilters("low_score", req.GetLowScore())
	if err != nil {
		return nil, err
	}
	err = u.compare(ctx, req, func(c *comparison) error {
		s := newChangeSearch(c)
		s.periods.End = c.end()
		if err := s.collect(); err != nil {
			return err
		}
		if _, _, err := s.judgeScores(low, req.GetLowScore()); err != nil {
			return err
		}
		states = make([]OnsetState, len(open))
		for i, o := range open {
			state, err := s.periods.Follow(o)
			if err := cmp.Or(err, ctx.Err()); err != nil {
				return err
			}
			states[i] = state
		}
		return nil
	})
	return states, err
}

// end returns the end of the period, or now if that is earlier.
func (c *comparison) end() int64 { return min(c.current.to, time.Now().UnixNano()) }

// userOf returns the user that a trace's spans name, or else that of its session. Users who mask alike stay apart.
func (s *changeSearch) userOf(t *changes.Trace) (string, error) {
	if user := s.byKey[t.Digest].user; user != "" {
		return user, nil
	}
	if user, isKnown := s.users[t.Session]; isKnown {
		return user, nil
	}
	session, err := s.sessionAt(graph.Position(t.Session))
	if err := cmp.Or(err, s.ctx.Err()); err != nil || session == nil {
		return "", err
	}
	metadata, err := resolveSession(s.Rows, s.View, session)
	_, user := s.sessionUser(metadata, "")
	s.users[t.Session] = user
	return user, err
}
