package program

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

// lowerUUID returns a UUID in lower case, and any other id unchanged.
func lowerUUID(id string) string {
	if lower, err := graph.CheckSessionID("id", id); err == nil {
		return lower
	}
	return id
}

// resolveNodeIDs replaces each UUID that has upper-case letters with its lower-case form, which is how the server generates
// them, unless a node has exactly that id: ids that clients choose are case-sensitive.
func (c *call) resolveNodeIDs(ctx context.Context, ids ...*string) error {
	var upper []string
	for _, id := range ids {
		if lowerUUID(*id) != *id {
			upper = append(upper, *id)
		}
	}
	exact := map[string]bool{}
	for some := range slices.Chunk(upper, render.PageSize) {
		nodes, err := render.BatchGetNodes(ctx, c.graph, some)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			exact[n.GetId()] = true
		}
	}
	for _, id := range ids {
		if !exact[*id] {
			*id = lowerUUID(*id)
		}
	}
	return nil
}

// uuidPrefix matches the first 4 to 35 characters of a UUID.
var uuidPrefix = regexp.MustCompile(`^[0-9a-f]{4}[0-9a-f-]{0,31}$`)

// maxCandidates is how many ids the error for an ambiguous prefix lists.
const maxCandidates = 5

// readSession calls read with the session that an id or a unique prefix of one names or, failing that, with the newest that
// has this session_key. Only commands that read use it: a mistyped prefix must not delete a session.
func readSession[T any](ctx context.Context, c *call, given string, read func(id string) (T, error)) (result T, err error) {
	id, err := c.expandSessionPrefix(ctx, given)
	if err == nil {
		result, err = read(id)
	}
	_, notAnID := graph.CheckSessionID("id", id)
	if err == nil || given == "" || notAnID == nil && status.Code(err) != codes.NotFound {
		return result, err
	}
	list, listErr := c.usage().ListSessionSummaries(ctx, &pb.ListSessionSummariesRequest{SessionKey: given, Limit: 1})
	c.printWarnings(list.GetWarnings())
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

// resolveSession returns the id of the session that readSession finds.
func (c *call) resolveSession(ctx context.Context, given string) (string, error) {
	s, err := readSession(ctx, c, given, func(id string) (*pb.Session, error) {
		return c.graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
	})
	return s.GetId(), err
}

// expandSessionPrefix expands a unique prefix to a session id by listing the sessions. It returns anything else unchanged.
func (c *call) expandSessionPrefix(ctx context.Context, given string) (string, error) {
	prefix := strings.ToLower(given)
	if !uuidPrefix.MatchString(prefix) {
		return given, nil
	}
	var found []string
	for req := (&pb.ListSessionsRequest{Limit: graph.MaxQueryLimit}); len(found) <= maxCandidates; {
		page, err := c.graph.ListSessions(ctx, req)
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

// memberID matches a complete member id, NAME-8HEX.
var memberID = regexp.MustCompile(`^(.+)-[0-9a-f]{8}$`)

// resolveMember expands a member's name to its id. It returns a complete id, or an empty one, without asking the cluster.
func (c *call) resolveMember(ctx context.Context, given string) (string, error) {
	name := strings.ToLower(given)
	if name == "" || memberID.MatchString(name) {
		return name, nil
	}
	r, err := c.cluster.Members(ctx, &pb.ClusterMembersRequest{})
	if err != nil {
		return "", err
	}
	var id string
	var named []string
	for _, m := range r.GetMembers() {
		if m.GetId() == name || memberID.ReplaceAllString(m.GetId(), "$1") == name {
			id, named = m.GetId(), append(named, fmt.Sprintf("%s (%s)", m.GetId(), stateWord(m.GetState())))
		}
	}
	switch len(named) {
	case 0:
		return given, nil // the server refuses it with UNKNOWN_MEMBER
	case 1:
		return id, nil
	}
	return "", fmt.Errorf("the name %s is ambiguous; use the complete id: %s", given, strings.Join(named, ", "))
}
