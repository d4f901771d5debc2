package evaluate

// This file scores a session by its whole conversation.

import (
	"context"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
)

// A session is what a judge of conversations needs to know of one.
type session struct {
	judge.Conversation
	// last is the last trace that has a turn, or nil.
	last                 *pb.TraceSummary
	isArchived, isActive bool
}

// readSession reads all turns, whichever traces were selected. isActive is set if a step arrived within Settle.
func (s *scorer) readSession(ctx context.Context, id string) (read session, _ error) {
	req := &pb.ListTracesRequest{SessionId: id, OldestFirst: true, WithTurns: true, WithoutContent: true, Limit: pageSize}
	for page, err := range client.Pages(ctx, s.traces.ListTraces, req, grpc.MaxCallRecvMsgSize(maxReplyBytes)) {
		if err != nil {
			return read, err
		}
		for _, trace := range page.Traces {
			read.isArchived = read.isArchived || trace.Archived
			for _, turn := range trace.Turns {
				read.Add(turn)
				read.last = trace
				read.isActive = read.isActive || arrivedWithin(trace.ArrivedAt.AsTime(), s.Settle)
			}
		}
	}
	return read, nil
}

// withoutStale removes the judge's score if the session has had another number of turns since.
func (read session) withoutStale(found traceScores) traceScores {
	if judged := found.own.GetMetadata().GetStructValue().GetFields()["turns"]; int(judged.GetNumberValue()) != read.Turns {
		found.own = nil
	}
	return found
}

// isCovered is [traceScores.cover] for the present state of a trace or a session. An archived session keeps its score.
func (s *scorer) isCovered(ctx context.Context, c *candidate, found traceScores) (bool, error) {
	if !s.report.OfSessions {
		return found.cover(c.responseID), nil
	}
	read, err := s.readSession(ctx, c.id)
	return read.isArchived || read.withoutStale(found).cover(read.last.GetResponseId()), err
}

// scoreSession is the part of [scorer.score] for a judge of conversations. A score stands until the session has another number
// of turns or another last answer.
func (s *scorer) scoreSession(ctx context.Context, c *candidate, found traceScores) (Outcome, error) {
	read, err := s.readSession(ctx, c.id)
	switch {
	case err != nil:
		return "", err
	case read.isArchived:
		return Gone, nil
	case read.last == nil:
		return Unanswered, nil
	case read.isActive:
		return Running, nil
	}
	found = read.withoutStale(found)
	if s.keeps(c, found, read.last.ResponseId) {
		return AlreadyScored, nil
	}
	if isRunning, err := s.isRunning(ctx, read.last); isRunning || err != nil {
		return Running, err
	}
	return s.ask(ctx, c, read.last, found, judge.Case{Conversation: &read.Conversation})
}
