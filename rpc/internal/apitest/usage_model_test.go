package apitest

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// usageModel answers the queries of UsageService as docs/reference/rules/usage.md defines them, by looking at every node.
type usageModel struct {
	sessions []*pb.Session // newest position first
	nodes    []*pb.Node
	edges    []*pb.Edge
	items    []usageItem
	// priced says whether the model m1 has the prices of modelPrice.
	priced bool
}

var modelPrice = &pb.ModelPrice{Model: "M1", Input: new(2.0), Output: new(8.0), CachedInput: new(0.5)}

// A usageItem is a call or a tool invocation.
type usageItem struct {
	time   time.Time
	labels map[string]string
	tokens *pb.TokenUsage
	failed bool
	ms     []int64 // empty if not stated
}

// newUsageModel takes the members of archived sessions from the model before, not from their stored remnants.
func newUsageModel(t *testing.T, view graph.View, before *usageModel) *usageModel {
	m := &usageModel{}
	read := func(at graph.Position) *pb.Node {
		rec, _, err := view.NodeAt(at)
		return must[*pb.Node](t)(graph.Present(view, must[graph.NodeRecord](t)(rec, err)))
	}
	var positions []graph.Position
	for e, err := range view.Walk(graph.Walk{}) {
		positions = append(positions, must[graph.Position](t)(e.Position, err))
	}
	slices.Sort(positions)
	byID, linked := map[string]*pb.Node{}, map[string]string{}
	for _, at := range slices.Backward(positions) {
		n := read(at)
		m.nodes, byID[n.Id] = append(m.nodes, n), n
		if n.GetSession() != nil {
			m.sessions = append(m.sessions, n.GetSession())
		}
		for rec, err := range view.Edges(graph.EdgeWalk{Node: at}) {
			m.edges = append(m.edges, must[*pb.Edge](t)(must[graph.EdgeRecord](t)(rec, err).Edge()))
		}
	}
	m.keepArchived(cmp.Or(before, &usageModel{}), byID)
	for _, e := range m.edges {
		from, to := e.FromNodeId, e.ToNodeId
		if e.Type == pb.EdgeType_EDGE_TYPE_INVOKES {
			from, to = to, from
		}
		key := from + e.Type.String()
		linked[key] = cmp.Or(linked[key], byID[to].GetId())
	}
	follow := func(n *pb.Node, edge string) *pb.Node { return byID[linked[n.GetId()+"EDGE_TYPE_"+edge]] }
	for _, n := range m.nodes {
		item, response, ok := describeUsageItem(n, follow(n, "INVOKES"))
		if !ok {
			continue
		}
		prompt := follow(response, "RESPONDS_TO")
		template := follow(prompt, "INSTANTIATES").GetTemplate()
		model := strings.TrimPrefix(response.GetResponse().GetMetadata().GetModel(), "unknown")
		if model == "" && response.GetRecording() == nil {
			model = strings.TrimPrefix(prompt.GetPrompt().GetMetadata().GetModel(), "unknown")
		}
		item.labels = map[string]string{
			"model": model, "tool": n.GetToolInvocation().GetToolName(), "session": n.SessionId, "template": template.GetName(),
			"template_version": template.GetVersion(), "agent": cmp.Or(follow(response, "HANDLED_BY"), follow(prompt, "HANDLED_BY")).GetAgent().GetName(),
		}
		for key, value := range byID[n.SessionId].GetSession().GetMetadata() {
			item.labels["metadata."+key] = value
		}
		m.items = append(m.items, item)
	}
	return m
}

func (m *usageModel) keepArchived(before *usageModel, byID map[string]*pb.Node) {
	archived := map[string]bool{}
	for _, n := range before.nodes {
		if n.GetSession() == nil && byID[n.SessionId].GetSession().GetMetadata()[graph.ArchiveKey] != "" {
			m.nodes = append(m.nodes, n)
			byID[n.Id] = n
			archived[n.Id] = true
		}
	}
	for _, e := range before.edges {
		if archived[e.FromNodeId] {
			m.edges = append(m.edges, e)
		}
	}
}

func describeUsageItem(n, invoker *pb.Node) (item usageItem, response *pb.Node, ok bool) {
	item.time = time.Unix(0, graph.Time(n))
	ms, stated := n.GetResponse().GetMetadata().GetLatencyMs(), false
	if tool := n.GetToolInvocation(); tool != nil {
		response, ok, ms, item.failed = invoker, !n.GetRecording().GetInferred(), tool.DurationMs, tool.Status == "failed"
	} else if r := n.GetResponse(); r != nil {
		response, ok = n, !n.GetRecording().GetInferred() && n.GetRecording().GetCall().GetChoice() == 0
		item.tokens, item.failed = r.TokenUsage, r.Metadata.GetFinishReason() == "error" || n.GetRecording().GetCall().GetFailed()
		stated = n.Recording != nil && !slices.Contains(n.Recording.Unstated, "latency_ms")
	}
	if ms > 0 || stated {
		item.ms = []int64{ms}
	}
	return item, response, ok
}

func inRange(t time.Time, after, before *timestamppb.Timestamp) bool {
	return (after == nil || !t.Before(after.AsTime())) && (before == nil || t.Before(before.AsTime()))
}

func usageFilters(metadata map[string]string, model, agent, tool, template *string) map[string]string {
	wanted := map[string]string{}
	for name, value := range map[string]*string{"model": model, "agent": agent, "tool": tool, "template": template} {
		if value != nil {
			wanted[name] = *value
		}
	}
	for key, value := range metadata {
		wanted["metadata."+key] = value
	}
	return wanted
}

func (m *usageModel) usage(t *testing.T, req *pb.UsageRequest) (rows map[string]*pb.UsageRow, total *pb.UsageRow) {
	zone := must[*time.Location](t)(time.LoadLocation(req.TimeZone))
	wanted := usageFilters(req.Metadata, req.Model, req.Agent, req.Tool, req.Template)
	if req.SessionId != "" {
		wanted["session"] = req.SessionId
	}
	groups, labels := map[string][]usageItem{}, map[string]map[string]string{}
	var all []usageItem
	for _, item := range m.items {
		selected := inRange(item.time, req.After, req.Before) && (item.tokens == nil || !slices.Contains(req.GroupBy, "tool"))
		for name, value := range wanted {
			selected = selected && item.labels[name] == value
		}
		if !selected {
			continue
		}
		local, group := item.time.In(zone), map[string]string{}
		periods := map[string]string{
			"hour": local.Format("2006-01-02T15:00:00Z07:00"), "day": local.Format(time.DateOnly), "month": local.Format("2006-01"),
			"week": local.AddDate(0, 0, -(int(local.Weekday())+6)%7).Format(time.DateOnly),
		}
		for _, name := range req.GroupBy {
			group[name] = item.labels[name] + periods[name]
		}
		key := fmt.Sprint(group)
		groups[key], labels[key], all = append(groups[key], item), group, append(all, item)
	}
	rows = map[string]*pb.UsageRow{}
	for key, items := range groups {
		rows[key] = m.sum(items)
		rows[key].Group = labels[key]
	}
	return rows, m.sum(all)
}

func (m *usageModel) sum(items []usageItem) *pb.UsageRow {
	row := &pb.UsageRow{}
	var calls, tools []int64
	for _, item := range items {
		failed, u := map[bool]int64{true: 1}[item.failed], item.tokens
		if u == nil {
			row.ToolCalls, row.ToolFailures, tools = row.ToolCalls+1, row.ToolFailures+failed, append(tools, item.ms...)
			continue
		}
		row.Calls, row.FailedCalls, calls = row.Calls+1, row.FailedCalls+failed, append(calls, item.ms...)
		row.PromptTokens, row.CompletionTokens = row.PromptTokens+u.PromptTokens, row.CompletionTokens+u.CompletionTokens
		row.TotalTokens, row.CachedTokens = row.TotalTokens+u.TotalTokens, row.CachedTokens+u.CachedTokens
		row.ReasoningTokens += u.ReasoningTokens
		switch {
		case u.PromptTokens+u.CompletionTokens == 0:
			row.CallsWithoutTokens, row.UnpricedCalls = row.CallsWithoutTokens+1, row.UnpricedCalls+1
		case m.priced && (item.labels["model"] == "m1" || item.labels["model"] == "m1-2026-01-31"):
			row.Cost = new(row.GetCost() + (float64(u.PromptTokens-u.CachedTokens)*2+float64(u.CachedTokens)*0.5+float64(u.CompletionTokens)*8)/1e6)
		default:
			row.UnpricedCalls++
		}
	}
	if row.Cost != nil {
		row.Currency = "USD"
	}
	row.Latency, row.ToolLatency = exactLatency(calls), exactLatency(tools)
	return row
}

func exactLatency(ms []int64) *pb.Latency {
	if len(ms) == 0 {
		return nil
	}
	slices.Sort(ms)
	var sum int64
	for _, n := range ms {
		sum += n
	}
	at := func(p int) float64 { return float64(ms[(len(ms)*p+99)/100-1]) }
	return &pb.Latency{Count: int64(len(ms)), MeanMs: float64(sum) / float64(len(ms)), P50Ms: at(50), P90Ms: at(90), P95Ms: at(95), P99Ms: at(99)}
}

// summaries leaves out the fields that a summary copies from its session, and the first prompt.
func (m *usageModel) summaries(req *pb.ListSessionSummariesRequest) (list []*pb.SessionSummary) {
	for _, session := range m.sessions {
		items := slices.DeleteFunc(slices.Clone(m.items), func(i usageItem) bool { return i.labels["session"] != session.Id })
		names := func(label string) []string {
			set := map[string]bool{}
			for _, item := range items {
				set[item.labels[label]] = true
			}
			delete(set, "")
			return slices.Sorted(maps.Keys(set))
		}
		s := &pb.SessionSummary{Id: session.Id, Usage: m.sum(items), Models: names("model"), Agents: names("agent"), Tools: names("tool")}
		started, last := session.CreatedAt.AsTime().UnixNano(), int64(0)
		for _, n := range m.nodes {
			if n.SessionId == session.Id && n.GetPrompt() != nil {
				s.Turns++
			}
			isTurn := n.GetPrompt() != nil || n.GetResponse() != nil
			isResent := session.Metadata["previous_session_id"] != "" && n.GetRecording().GetInferred() && n.Recording.Call == nil
			if n.SessionId == session.Id && isTurn && !isResent {
				started = min(started, graph.Time(n))
			}
			if n.SessionId == session.Id && n.GetSession() == nil && !graph.Hidden(n.Type) {
				last = max(last, graph.Time(n))
			}
		}
		s.StartedAt, s.LastActivityAt = graph.Timestamp(started), graph.Timestamp(cmp.Or(last, started))
		selected := inRange(s.StartedAt.AsTime(), req.After, req.Before) && (!req.HasFailure || s.Usage.FailedCalls+s.Usage.ToolFailures > 0) &&
			(req.ActiveAfter == nil && req.ActiveBefore == nil ||
				slices.ContainsFunc(items, func(i usageItem) bool { return inRange(i.time, req.ActiveAfter, req.ActiveBefore) }))
		for name, value := range usageFilters(nil, req.Model, req.Agent, req.Tool, req.Template) {
			selected = selected && slices.ContainsFunc(items, func(i usageItem) bool { return i.labels[name] == value })
		}
		for key, value := range req.Metadata {
			selected = selected && session.Metadata[key] == value
		}
		if selected {
			list = append(list, s)
		}
	}
	slices.SortStableFunc(list, func(a, b *pb.SessionSummary) int { return b.StartedAt.AsTime().Compare(a.StartedAt.AsTime()) })
	return list
}
