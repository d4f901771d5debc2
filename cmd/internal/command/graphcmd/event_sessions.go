package graphcmd

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// maxOtherSessions bounds the sessions that a follower remembers as not having its key.
const maxOtherSessions = 100_000

// selectSessions restricts the query to the sessions of --session. The API filters events only by a session's id, so the
// sessions of a key are listed here.
func (q *eventQuery) selectSessions(ctx context.Context, c *cli.Call, ref string) error {
	id, key, err := c.SelectSessions(ctx, ref)
	if status.Code(err) == codes.NotFound && cli.IsUUID(ref) {
		q.sessionErr = err
		id = cli.LowerUUID(ref)
	} else if err != nil {
		return err
	}
	q.sessions = map[string]bool{}
	if key != "" {
		q.sessionKey = key
		q.otherSessions = map[string]bool{}
		return q.addSessionsOfKey(ctx, c, nil)
	}
	q.SessionId = &id
	q.sessions[id] = true
	return nil
}

// addSessionsOfKey selects the sessions that have the key. If id is not nil, it tests only that session.
func (q *eventQuery) addSessionsOfKey(ctx context.Context, c *cli.Call, id *string) error {
	req := &pb.QueryRequest{SessionId: id, SessionKey: q.sessionKey, NodeType: pb.NodeType_NODE_TYPE_SESSION.Enum(), Limit: render.PageSize, SkipTotal: true}
	for page, err := range client.Pages(ctx, c.Graph.Query, req) {
		if err != nil && status.Code(err) != codes.NotFound { // a deleted session has no key
			return fmt.Errorf("find the sessions with the key %q: %w", q.sessionKey, err)
		}
		for _, n := range page.GetNodes() {
			q.sessions[n.Id] = true
		}
	}
	return nil
}

// testNewSession selects the session of an event if it has the key: a key continues in a new session when one is closed.
func (q *eventQuery) testNewSession(ctx context.Context, c *cli.Call, e *pb.Event) error {
	if q.sessionKey == "" || q.tooEarly(e) {
		return nil
	}
	id := payloadOf(e).SessionID
	if id == "" || q.sessions[id] || q.otherSessions[id] {
		return nil
	}
	if len(q.otherSessions) == maxOtherSessions {
		clear(q.otherSessions)
	}
	err := q.addSessionsOfKey(ctx, c, &id)
	q.otherSessions[id] = !q.sessions[id]
	return err
}

// warnIfUnknown is for a command that reads only part of the feed, and so cannot distinguish a wrong id from a deleted session.
func (q *eventQuery) warnIfUnknown(c *cli.Call) {
	if q.sessionErr != nil {
		c.PrintWarnings([]string{"session " + q.GetSessionId() + " does not exist, or was deleted"})
	}
}
