package console

import (
	"fmt"
	"hash/fnv"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const sessionsPerPage = 50

// filter returns nil if a parameter is not set. `without` selects the calls that state no such value, which an empty form
// field cannot express.
func (v *visit) filter(name string) *string {
	if value := v.Param(name); value != "" || slices.Contains(v.query["without"], name) {
		return &value
	}
	return nil
}

func (v *visit) labelFilters() (environment, release *string, tags []string) {
	tags = v.filterList("tag")
	if len(tags) == 0 && v.filter("tag") != nil {
		tags = []string{""}
	}
	return v.filter("environment"), v.filter("release"), tags
}

// sessionFilter returns the request that the query string describes.
func sessionFilter(v *visit) (req *pb.ListSessionSummariesRequest, err error) {
	req = &pb.ListSessionSummariesRequest{Limit: sessionsPerPage, PageToken: v.Param("page"), HasFailure: v.Param("failed") != ""}
	req.Model, req.Agent, req.Tool = v.filter("model"), v.filter("agent"), v.filter("tool")
	req.Template, req.Score, req.OrderBy = v.filter("template"), v.filterList("score"), v.Param("order_by")
	req.Environment, req.Release, req.Tags = v.labelFilters()
	if key, value, ok := strings.Cut(v.Param("metadata"), "="); ok {
		req.Metadata = map[string]string{strings.TrimSpace(key): strings.TrimSpace(value)}
	} else {
		req.SessionKey = key
	}
	req.ActiveAfter, req.ActiveBefore, err = v.dates()
	return req, err
}

func (c *console) sessionsPage(v *visit) error {
	v.Section = "sessions"
	req, err := sessionFilter(v)
	if err != nil {
		return err
	}
	reply, err := c.usage.ListSessionSummaries(v.ctx, req)
	if err != nil {
		return err
	}
	version := fnv.New64a()
	for _, s := range reply.GetSessions() {
		_, _ = fmt.Fprint(version, s.GetId(), sessionVersion(s)) // a hash does not fail
	}
	// Another order reads every session, which is too much to repeat for live updates.
	if req.PageToken == "" && (req.OrderBy == "" || req.OrderBy == "time") && v.unchanged(strconv.FormatUint(version.Sum64(), 36)) {
		return nil
	}
	filtered := false
	for name := range v.query {
		filtered = filtered || v.Param(name) != ""
	}
	return v.show("sessions", "Sessions", struct {
		*pb.ListSessionSummariesResponse
		Filtered bool
		Origin   string
	}{reply, filtered, c.origin(v.r)})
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
