package console

import (
	"cmp"
	"fmt"
	"hash"
	"hash/fnv"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

const sessionsPerPage = 50

// sessionFilter returns the request that the query string describes.
func (c *console) sessionFilter(v *visit) (*pb.ListSessionSummariesRequest, error) {
	// On this page, `metadata` may also be a session key, and may have spaces around its equals sign.
	if key, value, ok := strings.Cut(v.Param("metadata"), "="); ok {
		v.query["metadata"][0] = strings.TrimSpace(key) + "=" + strings.TrimSpace(value)
	} else if key != "" {
		v.query["metadata"][0] = ""
		v.query.Set("session_key", key)
	}
	selected, err := c.selection(v)
	if err != nil {
		return nil, err
	}
	if err := applyPeriod(c, v, selected); err != nil {
		return nil, err
	}
	req := selection.Copy(&pb.ListSessionSummariesRequest{
		Model: v.filter("model"), Agent: v.filter("agent"), Tool: v.filter("tool"), Template: v.filter("template"),
		Score: v.scoreFilters(), HasFailedStep: v.Param("failed") != "", ActiveAfter: selected.After, ActiveBefore: selected.Before,
		OrderBy: v.Param("order_by"), Limit: sessionsPerPage, PageToken: v.Param("page"), RequestedModel: v.filter("requested_model"),
	}, selected)
	req.After, req.Before = nil, nil // these bound a session's start, but the selection is of its calls
	req.ConversationOnly = v.Param("experiments") == "" && !stored.IsExperiment(req.GetEnvironment())
	return req, nil
}

func (c *console) sessionsPage(v *visit) error {
	v.Section = "sessions"
	req, err := c.sessionFilter(v)
	if err != nil {
		return err
	}
	reply, err := c.usage.ListSessionSummaries(v.pageCtx(), req)
	if err != nil {
		return err
	}
	v.StoppedEarly = reply.GetStoppedEarly()
	filtered := false
	for name := range v.query {
		filtered = filtered || hasValue(v.query, name)
	}
	var senders sendersView
	if len(reply.GetSessions()) == 0 && !filtered {
		senders, err = c.senders(v)
		if err != nil {
			return err
		}
	}
	version := fnv.New64a()
	for _, s := range senders.Arrived.GetSenders() {
		_, _ = fmt.Fprint(version, s.LastSeen.AsTime()) // a hash does not fail
	}
	for _, s := range reply.GetSessions() {
		_, _ = fmt.Fprint(version, s.GetId(), sessionVersion(s)) // a hash does not fail
	}
	if v.listUnchanged(version) {
		return nil
	}
	var rows []sessionRow
	for _, s := range reply.GetSessions() {
		question := c.firstQuestion(v, s)
		rows = append(rows, sessionRow{SessionSummary: s, Title: sessionTitle(s, question), Question: question, User: userIn(s.Metadata)})
	}
	return v.show("sessions", "Sessions", struct {
		*pb.ListSessionSummariesResponse
		Rows     []sessionRow
		Filtered bool
		sendersView
	}{reply, rows, filtered, senders})
}

// listUnchanged is [visit.unchanged] for the newest page of a list. Another order reads every row, which is too much to repeat.
func (v *visit) listUnchanged(version hash.Hash64) bool {
	isNewest := v.Param("page") == "" && cmp.Or(v.Param("order_by"), "time") == "time"
	return isNewest && v.unchanged(strconv.FormatUint(version.Sum64(), 36))
}

type sessionRow struct {
	*pb.SessionSummary
	Title, Question, User string
}

// userIn returns the user that the metadata of a session or a memory names, or "".
func userIn(metadata map[string]string) (user string) {
	for _, key := range subject.UserKeys() {
		user = cmp.Or(user, metadata[key])
	}
	return user
}

func sessionTitle(s *pb.SessionSummary, question string) string {
	m := s.GetMetadata()
	return cmp.Or(excerpt(m["title"], 140), excerpt(question, 140), excerpt(m["session_key"], 140), "Untitled session")
}

// firstQuestion returns the question of a session's first trace. If that cannot be read, it returns the first prompt.
func (c *console) firstQuestion(v *visit, s *pb.SessionSummary) string {
	// A root span starts before the first prompt. Without any bound, a very long session would scan all older traces.
	after := timestamppb.New(s.StartedAt.AsTime().Add(-time.Hour))
	list, err := c.traces.ListTraces(v.quietCtx(), &pb.ListTracesRequest{SessionId: s.Id, After: after, OldestFirst: true, Limit: 1})
	if err != nil || len(list.Traces) == 0 || list.Traces[0].Question == s.FirstPrompt {
		return s.FirstPrompt
	}
	first := list.Traces[0]
	if first.PromptId == "" {
		return cmp.Or(s.FirstPrompt, first.Question)
	}
	prompt, err := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: first.PromptId})
	if err != nil || prompt.SessionId != s.Id { // one trace may serve several conversations
		return s.FirstPrompt
	}
	return cmp.Or(first.Question, s.FirstPrompt)
}

// sessionVersion changes whenever the session does.
func sessionVersion(s *pb.SessionSummary) string {
	u := s.GetUsage()
	return fmt.Sprintf("%d-%s-%d-%d-%d-%g", s.GetUpdatedAt().AsTime().UnixNano(), s.GetState(), s.GetTurns(), u.GetCalls(), u.GetToolCalls(), u.GetCost())
}

// A sessionLabel is what other pages say about a session.
type sessionLabel struct{ Title, User string }

// labels returns the labels of sessions by id. That of a session that cannot be read is empty.
func (c *console) labels(v *visit, ids ...string) map[string]sessionLabel {
	labels := map[string]sessionLabel{}
	for _, id := range ids {
		if _, known := labels[id]; known || id == "" {
			continue
		}
		labels[id] = sessionLabel{}
		if s, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: id}); err == nil {
			labels[id] = sessionLabel{sessionTitle(s, c.firstQuestion(v, s)), userIn(s.Metadata)}
		}
	}
	return labels
}

// A crumb is the session that a page belongs to, as the template "crumbs" shows it.
type crumb struct{ SessionID, Title, NodeID string }

func (c *console) crumb(v *visit, sessionID, nodeID string) crumb {
	return crumb{sessionID, c.labels(v, sessionID)[sessionID].Title, nodeID}
}

func (c *console) restore(v *visit) (string, error) {
	id := v.r.PathValue("id")
	_, err := graphgrpc.NewArchiveServiceClient(c.cfg.Conn).Restore(v.ctx, &pb.RestoreSessionRequest{SessionId: id})
	return link("sessions", id), err
}
