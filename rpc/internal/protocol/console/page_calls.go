package console

import (
	"cmp"
	"maps"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
)

const (
	callsPerPage = 50
	// maxCallGroups is enough for the minutes of a day.
	maxCallGroups = 1500
)

// A callsView is a list of calls or of tool invocations, or their totals by one dimension.
type callsView struct {
	// Page is "calls" or "tool-calls".
	Page      string
	Calls     []*pb.CallSummary
	Tools     []*pb.ToolInvocationSummary
	Groups    []callGroup
	Truncated bool
	NextPage  string
	// Order is that of the groups, and empty for periods.
	Order string
	// Users has the user of each row's session, by the id of that.
	Users map[string]string
}

type callGroup struct {
	figures
	Name          string
	Count, Failed int64
	Durations     *pb.Latency
	// Share is relative to the largest group.
	Share float64
}

// FailureRate returns the share of the group that failed.
func (g callGroup) FailureRate() string { return share(ratio(g.Failed, g.Count)) }

// HasNoCalls is true for a group on the page of model calls that has none of those.
func (g callGroup) HasNoCalls() bool { return g.Count == 0 }

// Row returns the totals of one call.
func (*callsView) Row(c *pb.CallSummary) *pb.UsageRow {
	return &pb.UsageRow{TotalTokens: c.TotalTokens, Cost: c.Cost, Currency: c.Currency, Scores: c.Scores}
}

// Duration formats milliseconds that may be absent.
func (*callsView) Duration(ms *int64) string {
	if ms == nil {
		return absent
	}
	return millis(float64(*ms))
}

func (c *console) callsPage(v *visit) error {
	return c.showCalls(v, "calls", "Calls", func(view *callsView, filters *pb.UsageRequest) error {
		reply, err := c.usage.ListCalls(v.pageCtx(), selection.Copy(&pb.ListCallsRequest{
			OrderBy: listOrder(v), Kind: v.Param("kind"), Limit: callsPerPage, PageToken: v.Param("page"),
		}, filters))
		view.Calls = reply.GetCalls()
		view.NextPage = reply.GetNextPageToken()
		v.StoppedEarly = reply.GetStoppedEarly()
		v.readLocally()
		for _, call := range view.Calls {
			c.addUser(v, view, call.SessionId)
			if call.Kind == "chat" && call.Error == "" {
				call.Output = c.answerText(v, call.ResponseId, call.Output)
			}
		}
		return err
	})
}

func (c *console) toolCallsPage(v *visit) error {
	return c.showCalls(v, "tool-calls", "Tool calls", func(view *callsView, filters *pb.UsageRequest) error {
		reply, err := c.usage.ListToolInvocations(v.pageCtx(), selection.Copy(&pb.ListToolInvocationsRequest{
			OrderBy: listOrder(v), Contains: v.Param("contains"), Limit: callsPerPage, PageToken: v.Param("page"),
		}, filters))
		view.Tools = reply.GetToolInvocations()
		view.NextPage = reply.GetNextPageToken()
		v.StoppedEarly = reply.GetStoppedEarly()
		v.readLocally()
		for _, tool := range view.Tools {
			c.addUser(v, view, tool.SessionId)
		}
		return err
	})
}

func (c *console) addUser(v *visit, view *callsView, sessionID string) {
	if _, isRead := view.Users[sessionID]; !isRead {
		session, _ := c.graph.GetSession(v.ctx, &pb.GetSessionRequest{SessionId: sessionID}) // it may have been deleted since
		view.Users[sessionID] = userIn(session.GetMetadata())
	}
}

func (c *console) showCalls(v *visit, page, title string, list func(*callsView, *pb.UsageRequest) error) error {
	v.Section = "calls"
	filters, err := c.callFilter(v)
	if err != nil {
		return err
	}
	view := &callsView{Page: page, Users: map[string]string{}}
	if v.Param("group_by") == "" {
		err = list(view, filters)
	} else {
		err = c.groupCalls(v, view, filters)
	}
	if err != nil {
		return err
	}
	return v.show("calls", title, view)
}

// callFilter returns the selection with the filters that only calls have, whose parameters are named as in the API.
func (c *console) callFilter(v *visit) (*pb.UsageRequest, error) {
	req, err := c.selection(v)
	if err != nil {
		return nil, err
	}
	if err := applyPeriod(c, v, req); err != nil {
		return nil, err
	}
	req.Score = v.scoreFilters()
	req.WithSessionScores = len(req.Score) > 0
	req.CallMetadata, err = v.filterEntries("call_metadata")
	if err != nil {
		return nil, err
	}
	return req, v.readFilters(req)
}

// listOrder returns the order of a list. The form keeps an order of groups when its grouping is cleared.
func listOrder(v *visit) string {
	if v.Param("order_by") == "failures" {
		return ""
	}
	return v.Param("order_by")
}

// groupOrder returns the order of groups: periods by time, and others by their failures, their cost or their size.
func groupOrder(v *visit, by string, ofTools bool) string {
	byFailures := by == "error" || v.Param("order_by") == "failures"
	switch {
	case periodEnds[by] != nil:
		return ""
	case ofTools && byFailures:
		return "tool_failures"
	case ofTools:
		return "tool_calls"
	case byFailures:
		return "failures"
	case v.Param("order_by") == "cost":
		return "cost"
	}
	return "calls"
}

// groupCalls reads the totals by one dimension. The groups of model calls also count the other steps that failed.
func (c *console) groupCalls(v *visit, view *callsView, req *pb.UsageRequest) error {
	by := strings.TrimSpace(v.Param("group_by"))
	ofTools := view.Page == "tool-calls"
	switch {
	case strings.Contains(by, ","):
		return badRequest("This page groups by one dimension.")
	case v.Param("contains") != "":
		return badRequest("A search for text cannot be grouped.")
	case !ofTools && (req.Tool != nil || by == "tool"):
		return badRequest("To group by tool, or to group the calls of a tool, use the page Tool calls.")
	case !strings.Contains(by, "."):
		by = strings.ToLower(by)
	}
	req.GroupBy = []string{by}
	req.Limit = maxCallGroups
	req.OrderBy = groupOrder(v, by, ofTools)
	if by == "error" {
		req.Failed = new(true)
	}
	reply, err := c.usage.Usage(v.ctx, req)
	view.Truncated = reply.GetTruncated()
	view.Order = req.OrderBy
	all := figures{filters: maps.Clone(v.query), definitions: v.definitions}
	for _, name := range []string{"group_by", "order_by", "page", "kind"} {
		all.filters.Del(name)
	}
	all = all.ofAllTime()
	var most int64
	for _, row := range reply.GetRows() {
		g := callGroup{Name: row.Group[by], Count: row.Calls, Failed: row.FailedCalls, Durations: row.Latency}
		if ofTools {
			g.Count = row.ToolCalls
			g.Failed = row.ToolFailures
			g.Durations = row.ToolLatency
		}
		hasFailures := row.ToolFailures > 0 || !ofTools && row.OtherFailures > 0
		hasCost := !ofTools && row.GetCost() > 0 // of embeddings, for example
		if g.Count > 0 || hasFailures || hasCost {
			g.figures = all.of(row, groupFilter(v, req, by, row)...)
			view.Groups = append(view.Groups, g)
			most = max(most, g.Count)
		}
	}
	for i, g := range view.Groups {
		view.Groups[i].Share = ratio(g.Count, most)
	}
	return err
}

var periodEnds = map[string]func(start time.Time) time.Time{
	"minute": func(t time.Time) time.Time { return t.Add(time.Minute) },
	"hour":   func(t time.Time) time.Time { return t.Add(time.Hour) },
	"day":    func(t time.Time) time.Time { return t.AddDate(0, 0, 1) },
	"week":   func(t time.Time) time.Time { return t.AddDate(0, 0, 7) },
	"month":  func(t time.Time) time.Time { return t.AddDate(0, 1, 0) },
}

// groupFilter returns the parameters that narrow a request to one of its groups.
func groupFilter(v *visit, req *pb.UsageRequest, by string, row *pb.UsageRow) (parameters []string) {
	value := cmp.Or(row.GroupFilters[by], row.Group[by])
	if field, key, ok := strings.Cut(by, "."); ok {
		return []string{field, key + "=" + value}
	}
	if by == "user" && value == "" {
		return []string{"metadata", "user_id=", "metadata", "user="}
	}
	if periodEnds[by] == nil {
		names := map[string]string{"session": "session_id", "tags": "tag", "prompt": "template", "prompt_version": "template_version"}
		return []string{cmp.Or(names[by], by), value}
	}
	if start, err := time.Parse(time.RFC3339, value); err == nil { // Usage names a minute or an hour in this form
		return v.within(req, start, periodEnds[by](start))
	}
	date := parsePeriod(value)
	return v.within(req, v.startOf(date), v.startOf(periodEnds[by](date)))
}

// within returns the parameters for the part of [start, end) that a request selects.
func (v *visit) within(req *pb.UsageRequest, start, end time.Time) []string {
	if req.After != nil && req.After.AsTime().After(start) {
		start = req.After.AsTime()
	}
	if req.Before != nil && req.Before.AsTime().Before(end) {
		end = req.Before.AsTime()
	}
	text := func(t time.Time) string {
		if date := v.dateOf(t); v.startOf(date).Equal(t) {
			return date.Format(time.DateOnly)
		}
		return t.In(v.zone).Format(time.RFC3339Nano)
	}
	return []string{"after", text(start), "before", text(end)}
}
