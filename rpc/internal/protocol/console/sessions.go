package console

import (
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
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
	req := selection.Copy(&pb.ListSessionSummariesRequest{
		Model: v.filter("model"), Agent: v.filter("agent"), Tool: v.filter("tool"), Template: v.filter("template"),
		Score: v.scoreFilters(), HasFailedStep: v.Param("failed") != "", ActiveAfter: selected.After, ActiveBefore: selected.Before,
		OrderBy: v.Param("order_by"), Limit: sessionsPerPage, PageToken: v.Param("page"),
	}, selected)
	req.After, req.Before = nil, nil // these bound a session's start, but the selection is of its calls
	return req, nil
}

func (c *console) sessionsPage(v *visit) error {
	v.Section = "sessions"
	req, err := c.sessionFilter(v)
	if err != nil {
		return err
	}
	reply, err := c.usage.ListSessionSummaries(v.ctx, req)
	if err != nil {
		return err
	}
	filtered := false
	for name := range v.query {
		filtered = filtered || v.Param(name) != ""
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
	// Another order reads every session, which is too much to repeat for live updates.
	if req.PageToken == "" && (req.OrderBy == "" || req.OrderBy == "time") && v.unchanged(strconv.FormatUint(version.Sum64(), 36)) {
		return nil
	}
	return v.show("sessions", "Sessions", struct {
		*pb.ListSessionSummariesResponse
		Filtered bool
		sendersView
	}{reply, filtered, senders})
}

// sessionVersion changes whenever the session does.
func sessionVersion(s *pb.SessionSummary) string {
	u := s.GetUsage()
	return fmt.Sprintf("%d-%s-%d-%d-%d-%g", s.GetUpdatedAt().AsTime().UnixNano(), s.GetState(), s.GetTurns(), u.GetCalls(), u.GetToolCalls(), u.GetCost())
}

// titles returns the titles of sessions by id. A session that cannot be read has none.
func (c *console) titles(v *visit, ids ...string) map[string]string {
	titles := map[string]string{}
	for _, id := range ids {
		if _, known := titles[id]; known || id == "" {
			continue
		}
		titles[id] = ""
		if s, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: id}); err == nil {
			titles[id] = sessionTitle(s)
		}
	}
	return titles
}

// A crumb is the session that a page belongs to, as the template "crumbs" shows it.
type crumb struct{ SessionID, Title, NodeID string }

func (c *console) crumb(v *visit, sessionID, nodeID string) crumb {
	return crumb{sessionID, c.titles(v, sessionID)[sessionID], nodeID}
}

func (c *console) restore(v *visit) (string, error) {
	id := v.r.PathValue("id")
	_, err := graphgrpc.NewArchiveServiceClient(c.cfg.Conn).Restore(v.ctx, &pb.RestoreSessionRequest{SessionId: id})
	return link("sessions", id), err
}
