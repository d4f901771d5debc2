package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

type sessionInput struct {
	Session   string `json:"session" jsonschema:"a session_id, or the session_key that the application gave it; a key selects all its sessions"`
	Limit     int32  `json:"limit,omitempty" jsonschema:"most turns; default 20, at most 100. Fewer turns are cut less"`
	PageToken string `json:"page_token,omitempty" jsonschema:"next_page_token of a result, for the turns before it"`
	User      string `json:"user,omitempty" jsonschema:"whose session it is, unless the connection has a user"`
	After     string `json:"after,omitempty" jsonschema:"only turns from this time on: RFC 3339, a date, yesterday, or an age such as 90m or 7d"`
	Before    string `json:"before,omitempty" jsonschema:"only turns before this time; the same date as after selects that day"`
	TimeZone  string `json:"time_zone,omitempty" jsonschema:"IANA zone of after and before; default UTC"`
}

type turn struct {
	ID         string `json:"id"`
	Role       string `json:"role"`
	Time       string `json:"time"`
	Tool       string `json:"tool,omitempty"`
	Arguments  string `json:"arguments,omitempty"`
	Text       string `json:"text"`
	Superseded bool   `json:"superseded,omitempty" jsonschema:"it may state a fact that no longer holds"`
}

type sessionPage struct {
	SessionID     string   `json:"session_id" jsonschema:"of the latest turn"`
	Turns         []turn   `json:"turns"`
	NextPageToken string   `json:"next_page_token,omitempty" jsonschema:"set if there may be earlier turns"`
	Warnings      []string `json:"warnings,omitempty"`
}

// query returns the request for the turns, without their session.
func (in sessionInput) query(now time.Time) (*pb.QueryRequest, error) {
	zone, err := timetext.LoadZone(in.TimeZone)
	if err != nil {
		return nil, fmt.Errorf("time_zone %w", err)
	}
	req := &pb.QueryRequest{User: in.User, Limit: min(cmp.Or(in.Limit, defaultTurns), maxTurns), PageToken: in.PageToken, SkipTotal: true}
	req.After, req.Before, err = timetext.ParseRange(in.After, in.Before, now, zone)
	if req.Before != nil { // this bound is inclusive
		req.Before = timestamppb.New(req.Before.AsTime().Add(-time.Nanosecond))
	}
	return req, err
}

func (c *Client) getSession(ctx context.Context, in sessionInput) (out sessionPage, err error) {
	user := c.userOfSessions(in.User)
	in.User = cmp.Or(in.User, c.user()) // spares the reading of other users' turns
	req, err := in.query(time.Now())
	if err != nil {
		return out, err
	}
	session, err := c.resolveSession(ctx, in.Session)
	if err != nil {
		return out, err
	}
	if session.MatchedBy == "session_key" {
		req.SessionKey = in.Session
	} else {
		req.SessionId = &session.Id
	}
	page, restricted, err := c.queryTurns(ctx, req, user)
	if err != nil {
		return out, err
	}
	if len(page.Nodes) == 0 && page.NextPageToken == "" && in.PageToken == "" {
		if ofSession, err := c.restrictions(ctx, user, []string{session.Id}); err != nil {
			return out, err
		} else if ofSession[session.Id].GetReason() == outOfScope {
			return out, errNoSession(in.Session)
		}
	}
	const framingBytes = 300 // of a turn
	share := replyBytes/max(len(page.Nodes), 1) - framingBytes
	out = sessionPage{SessionID: session.Id, Turns: []turn{}, NextPageToken: page.NextPageToken, Warnings: page.Warnings}
	for _, n := range slices.Backward(page.Nodes) {
		out.SessionID = n.SessionId
		t := turn{ID: n.Id, Superseded: restricted[n.Id].GetReason() == superseded}
		if p := n.GetPrompt(); p != nil {
			t.Role, t.Time = "user", timeOf(p.Timestamp)
			t.Text = clip(textFor(restricted[n.Id], p.Content), share)
		} else if r := n.GetResponse(); r != nil {
			t.Role, t.Time = "assistant", timeOf(r.Timestamp)
			t.Text = clip(graph.WithoutRecalled(r.Content), share)
		} else if tool := n.GetToolInvocation(); tool != nil {
			t.Role, t.Time = "tool", timeOf(tool.Timestamp)
			t.Tool = clip(tool.ToolName, labelBytes)
			t.Arguments = clip(graph.WithoutRecalled(tool.Parameters), share/4)
			t.Text = clip(graph.WithoutRecalled(tool.GetResult()+tool.GetError()), share/2)
		} else {
			continue
		}
		out.Turns = append(out.Turns, t)
	}
	return out, nil
}

// queryTurns returns a page of the turns that a model may get, with their restrictions. It reads further nodes in place
// of the others.
func (c *Client) queryTurns(ctx context.Context, req *pb.QueryRequest, user string) (*pb.QueryResponse, restrictions, error) {
	var turns []*pb.Node
	var warnings []string
	all := restrictions{}
	for reads := 1; ; reads++ {
		page, err := graphgrpc.NewMemoryGraphServiceClient(c.Conn).Query(ctx, req)
		if err != nil {
			return nil, nil, err
		}
		restricted, err := c.restrictions(ctx, user, idsOf(page.Nodes))
		if err != nil {
			return nil, nil, err
		}
		maps.Copy(all, restricted)
		req.PageToken = page.NextPageToken
		req.Limit = 0
		for _, n := range page.Nodes {
			isTurn := n.GetSession() == nil && !stored.IsAside(stored.Call(n))
			if isTurn && restricted.allows(n.Id) {
				turns = append(turns, n)
				continue
			}
			req.Limit++
			if isTurn && restricted[n.Id].GetReason() == withheld {
				warnings = []string{withheldWarning}
			}
		}
		if req.Limit == 0 || req.PageToken == "" || reads == maxPageReads {
			page.Nodes = turns
			page.Warnings = append(page.Warnings, warnings...)
			return page, all, nil
		}
	}
}

const withheldWarning = "some turns are left out: their session is private or has several users, " +
	"or they may repeat what was deleted, forgotten or quarantined"

// errNoSession is the same for a session that is missing and for another user's.
func errNoSession(ref string) error {
	return fmt.Errorf("no session has the id or session_key %.200q in this scope; a user's session needs that user", ref)
}

func timeOf(t *timestamppb.Timestamp) string { return t.AsTime().Format(time.RFC3339) }

func isUUID(text string) bool { return uuid.Validate(text) == nil }

// resolveSession returns the session with an id or an id prefix, or the newest with a key.
func (c *Client) resolveSession(ctx context.Context, ref string) (*pb.Reference, error) {
	if ref == "" {
		return nil, errors.New("session is empty: pass a session_id or a session_key")
	}
	reply, err := graphgrpc.NewUsageServiceClient(c.Conn).Resolve(ctx, &pb.ResolveRequest{Ref: ref, Kind: "session"})
	switch matches := reply.GetMatches(); {
	case err != nil:
		return nil, err
	case len(matches) > 1 && matches[0].MatchedBy == "id_prefix":
		return nil, fmt.Errorf("the ids of several sessions begin with %q: pass the whole id", ref)
	case len(matches) > 0:
		return matches[0], nil
	case len(reply.Warnings) > 0:
		return nil, fmt.Errorf("no session has the id or session_key %.200q, but %s", ref, reply.Warnings[0])
	}
	return nil, errNoSession(ref)
}
