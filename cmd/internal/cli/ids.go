package cli

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// LowerUUID returns a UUID in lower case, and any other id unchanged.
func LowerUUID(id string) string {
	if lower, err := graph.CheckSessionID("id", id); err == nil {
		return lower
	}
	return id
}

// ResolveNodeIDs replaces each UUID that has upper-case letters with its lower-case form, which is how the server generates
// them, unless a node has exactly that id: ids that clients choose are case-sensitive.
func (c *Call) ResolveNodeIDs(ctx context.Context, ids ...*string) error {
	var upper []string
	for _, id := range ids {
		if LowerUUID(*id) != *id {
			upper = append(upper, *id)
		}
	}
	exact := map[string]bool{}
	for some := range slices.Chunk(upper, render.PageSize) {
		nodes, err := render.BatchGetNodes(ctx, c.Graph, some)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			exact[n.GetId()] = true
		}
	}
	for _, id := range ids {
		if !exact[*id] {
			*id = LowerUUID(*id)
		}
	}
	return nil
}

// uuidPrefix matches the first 4 to 35 characters of a UUID.
var uuidPrefix = regexp.MustCompile(`^[0-9a-f]{4}[0-9a-f-]{0,31}$`)

// maxCandidates is how many ids the error for an ambiguous prefix lists.
const maxCandidates = 5

// ReadSession calls read with the session that an id or a unique prefix of one names or, failing that, with the newest that
// has this session_key. Only commands that read use it: a mistyped prefix must not delete a session.
func ReadSession[T any](ctx context.Context, c *Call, given string, read func(id string) (T, error)) (result T, err error) {
	id, err := c.expandSessionPrefix(ctx, given)
	if err == nil {
		result, err = read(id)
	}
	_, notAnID := graph.CheckSessionID("id", id)
	if err == nil || given == "" || notAnID == nil && status.Code(err) != codes.NotFound {
		return result, err
	}
	list, listErr := c.Usage().ListSessionSummaries(ctx, &pb.ListSessionSummariesRequest{SessionKey: given, Limit: 1})
	c.PrintWarnings(list.GetWarnings())
	switch {
	case len(list.GetSessions()) > 0:
		return read(list.Sessions[0].GetId())
	case status.Code(err) != codes.InvalidArgument:
		return result, err
	case listErr == nil:
		return result, fmt.Errorf("no session has the session_key %q, nor is that an id: %w", given, err)
	case status.Code(listErr) == codes.Unimplemented: // an older server
		return result, err
	}
	return result, listErr
}

// ResolveSession returns the id of the session that readSession finds.
func (c *Call) ResolveSession(ctx context.Context, given string) (string, error) {
	s, err := ReadSession(ctx, c, given, func(id string) (*pb.Session, error) {
		return c.Graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
	})
	return s.GetId(), err
}

// expandSessionPrefix expands a unique prefix to a session id by listing the sessions. It returns anything else unchanged.
func (c *Call) expandSessionPrefix(ctx context.Context, given string) (string, error) {
	prefix := strings.ToLower(given)
	if !uuidPrefix.MatchString(prefix) {
		return given, nil
	}
	var found []string
	for req := (&pb.ListSessionsRequest{Limit: graph.MaxQueryLimit}); len(found) <= maxCandidates; {
		page, err := c.Graph.ListSessions(ctx, req)
		if err != nil {
			return "", fmt.Errorf("find the session that starts with %s: %w", given, err)
		}
		for _, s := range page.GetSessions() {
			if strings.HasPrefix(s.GetId(), prefix) {
				found = append(found, s.GetId())
			}
		}
		req.PageToken = page.GetNextPageToken()
		if req.PageToken == "" {
			break
		}
	}
	switch {
	case len(found) == 0:
		return "", fmt.Errorf("no session id starts with %s; list the sessions with: memory-graph session list", given)
	case len(found) == 1:
		return found[0], nil
	case len(found) > maxCandidates:
		found = append(found[:maxCandidates], "and more")
	}
	return "", fmt.Errorf("the prefix %s is ambiguous; it matches the sessions %s", given, strings.Join(found, ", "))
}
