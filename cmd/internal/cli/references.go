package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Values of [pb.Reference].
const (
	// SessionKind is the kind of a reference to a session.
	SessionKind = "session"
	// TraceKind is the kind of a reference to a trace.
	TraceKind = "trace"

	nodeKind = "node"

	matchedByCallID = "call_id"
	matchedByKey    = "session_key"
	matchedByPrefix = "id_prefix"
)

// maxCandidates is how many ids the error for an ambiguous prefix lists.
const maxCandidates = 5

// uuidPrefix matches the first 4 to 35 characters of a UUID.
var uuidPrefix = regexp.MustCompile(`^[0-9a-f]{4}[0-9a-f-]{0,31}$`)

// IsUUID reports whether a text has the form of a session id.
func IsUUID(text string) bool {
	_, err := graph.CheckSessionID("id", text)
	return err == nil
}

// A resolution holds the records that a reference matches, newest first. Only the first kind of id or key that matches
// counts.
type resolution struct {
	ref       string
	matches   []*pb.Reference
	truncated bool
}

// resolve asks what a reference names. An ambiguous prefix is an error; no match is not.
func (c *Call) resolve(ctx context.Context, ref, kind string) (resolution, error) {
	reply, err := c.Usage().Resolve(ctx, &pb.ResolveRequest{Ref: ref, Kind: kind})
	r := resolution{ref: ref}
	if err != nil {
		return r, err
	}
	c.PrintWarnings(reply.Warnings)
	var ids []string
	for _, m := range reply.Matches {
		if m.Kind == reply.Matches[0].Kind && m.MatchedBy == reply.Matches[0].MatchedBy {
			r.matches = append(r.matches, m)
			ids = append(ids, m.Id)
		}
	}
	r.truncated = reply.Truncated
	if len(ids) < 2 || r.matches[0].MatchedBy != matchedByPrefix {
		return r, nil
	}
	if len(ids) > maxCandidates {
		ids = append(ids[:maxCandidates], "and more")
	}
	return r, fmt.Errorf("the prefix %s is ambiguous; it matches the sessions %s", ref, strings.Join(ids, ", "))
}

// newest returns the first match, and says so if there are others.
func (c *Call) newest(r resolution) *pb.Reference {
	first := r.matches[0]
	if len(r.matches) == 1 {
		return first
	}
	count := strconv.Itoa(len(r.matches))
	if r.truncated {
		count = "more than " + count
	}
	list := "query --filter name="
	if first.Kind == SessionKind {
		list = "session list --session-key "
	}
	c.PrintWarnings([]string{fmt.Sprintf("%s %ss have the %s %q, and only the newest is shown; list them with: memory-graph %s%s",
		count, first.Kind, first.MatchedBy, r.ref, list, render.ShellQuote(r.ref))})
	return first
}

// resolveSessions is resolve for at least one session. It returns NOT_FOUND if there is none.
func (c *Call) resolveSessions(ctx context.Context, ref string) (resolution, error) {
	if ref == "" {
		return resolution{}, errors.New("the session id is empty")
	}
	r, err := c.resolve(ctx, ref, SessionKind)
	switch {
	case err != nil || len(r.matches) > 0:
		return r, err
	case uuidPrefix.MatchString(strings.ToLower(ref)):
		return r, sessionNotFound("no session id starts with %s, and no session has that session_key", ref)
	}
	return r, sessionNotFound("no session has the session_key %q, or that id", ref)
}

// SelectSessions translates an id, a unique prefix or a key into either the session_id or the session_key of a request.
// Commands that remove data resolve no references: a mistyped prefix must not delete a session.
func (c *Call) SelectSessions(ctx context.Context, ref string) (id, key string, err error) {
	if IsUUID(ref) { // an id needs no index
		id = LowerUUID(ref)
		_, err := c.Graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
		if err == nil {
			return id, "", nil
		}
		if status.Code(err) != codes.NotFound {
			return "", "", err
		}
	}
	r, err := c.resolveSessions(ctx, ref)
	if err != nil {
		return "", "", err
	}
	if r.matches[0].MatchedBy == matchedByKey {
		return "", ref, nil
	}
	return c.newest(r).Id, "", nil
}

// ReadSession calls read with the one session that an id or a unique prefix names, or with the newest of a key.
func ReadSession[T any](ctx context.Context, c *Call, ref string, read func(id string) (T, error)) (result T, err error) {
	if IsUUID(ref) {
		result, err = read(ref)
		if status.Code(err) != codes.NotFound {
			return result, err
		}
	}
	r, resolveErr := c.resolveSessions(ctx, ref)
	if resolveErr != nil {
		return result, cmp.Or(err, resolveErr)
	}
	return read(c.newest(r).Id)
}

// A Target returns the id that a command reads in place of a record, or "" if it has none.
type Target func(context.Context, *Call, *pb.Reference) (string, error)

// ReadReference calls read with ref. If the server does not accept that as an id, it resolves ref and reads its target.
func ReadReference[T any](ctx context.Context, c *Call, ref string, target Target, read func(id string) (T, error)) (T, error) {
	result, readErr := read(ref)
	if code := status.Code(readErr); ref == "" || code != codes.NotFound && code != codes.InvalidArgument {
		return result, readErr
	}
	r, err := c.resolve(ctx, ref, "")
	id := LowerUUID(ref)
	if err == nil && len(r.matches) > 0 {
		id, err = target(ctx, c, c.newest(r))
	}
	if err != nil || id == "" || id == ref {
		return result, cmp.Or(err, readErr)
	}
	return read(id)
}

// NodeTarget is the node or session itself. For a trace it is [ResponseTarget].
func NodeTarget(ctx context.Context, c *Call, r *pb.Reference) (string, error) {
	if r.Kind == TraceKind {
		return ResponseTarget(ctx, c, r)
	}
	return r.Id, nil
}

// ResponseTarget is the last response of a session or a user turn, or else the node itself. The server resolves a trace's id
// to its answer; only if a read rejects that id does the trace's last response stand in.
func ResponseTarget(ctx context.Context, c *Call, r *pb.Reference) (string, error) {
	req := &pb.ListCallsRequest{TraceId: r.Id, Limit: 1} // a turn's trace has the id of its prompt
	if r.Kind == SessionKind {
		req = &pb.ListCallsRequest{SessionId: r.Id, Limit: 1, ExcludeAsides: true}
	}
	list, err := c.Usage().ListCalls(ctx, req)
	if len(list.GetCalls()) == 0 {
		return r.Id, err
	}
	return list.Calls[0].ResponseId, nil
}

// AnswerTarget is the call that answered in a trace, a user turn or the last trace of a session, or else the node itself.
func AnswerTarget(ctx context.Context, c *Call, r *pb.Reference) (string, error) {
	req := &pb.ListTracesRequest{TraceIds: []string{r.Id}, Limit: 1}
	if r.Kind == SessionKind {
		req = &pb.ListTracesRequest{SessionId: r.Id, Limit: 1}
	}
	list, err := graphgrpc.NewTraceServiceClient(c.Conn).ListTraces(ctx, req)
	if err != nil {
		return "", err
	}
	if len(list.Traces) == 0 || list.Traces[0].ResponseId == "" {
		return ResponseTarget(ctx, c, r)
	}
	return list.Traces[0].ResponseId, nil
}

// PromptRequest selects a prompt by its name and, optionally, a version number or a label.
func PromptRequest(args ...string) *pb.PromptRequest {
	req := &pb.PromptRequest{Name: args[0]}
	if len(args) == 1 {
		return req
	}
	if number, err := strconv.ParseInt(args[1], 10, 32); err == nil {
		req.Version = new(int32(number))
	} else {
		req.Label = &args[1]
	}
	return req
}
