package usage

// This file reads what the tests for onsets need beyond the compared traces.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
)

// Redacted returns a copy of a finding that may leave the server. See [changes.Redacted].
func Redacted(f *pb.ChangeFinding) *pb.ChangeFinding { return changes.Redacted(f) }

// end returns the end of the period, or now if that is earlier.
func (c *comparison) end() int64 { return min(c.current.to, time.Now().UnixNano()) }

// isOfWeeks reports whether the periods are those that onsets need. A week in which the clocks change differs by an hour.
func (c *comparison) isOfWeeks() bool {
	return (time.Duration(c.current.to-c.current.from) - changes.OnsetPeriod).Abs() <= time.Hour
}

// addOnsets adds the onsets of the week that ends with a period of another length, so that a fault does not depend on
// that length. It leaves out those that ended before the period.
func (u *Service) addOnsets(ctx context.Context, reply *pb.ListChangesResponse, period *comparison) error {
	req := proto.CloneOf(period.request)
	req.After = nil
	req.Before = graph.Timestamp(period.end())
	week, c, err := u.compareChanges(ctx, req)
	if err != nil {
		return fmt.Errorf("compare the weeks for onsets: %w", err)
	}
	reply.Onsets = week.Onsets
	reply.EndedOnsets = slices.DeleteFunc(week.EndedOnsets, func(f *pb.ChangeFinding) bool {
		return f.Until.AsTime().UnixNano() <= period.current.from
	})
	for _, warning := range c.sample.warnings() {
		reply.Warnings = append(reply.Warnings, "for onsets, "+warning)
	}
	return nil
}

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

// maxQuotedErrors bounds the failures that are read for the text of one finding.
const maxQuotedErrors = 25

// typicalErrorOf returns the typical error of an even sample of some failures. It leaves out the errors that are
// archived or cannot be read, and returns "" if none remains.
func (s *changeSearch) typicalErrorOf(failures []*changes.Failure) string {
	var messages []string
	for some := range slices.Chunk(failures, len(failures)/maxQuotedErrors+1) {
		n, err := stored.Decode(s.View.NodeAt(graph.Position(some[0].Node)))
		if message := errorOf(n.Node); err == nil && errorGroup(message) == some[0].Error {
			messages = append(messages, message)
		}
	}
	return typicalError(messages)
}
