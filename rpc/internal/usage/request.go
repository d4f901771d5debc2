package usage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the container image has no zone files

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Limits of a request.
const (
	maxGroupBy         = 8
	maxMetadataFilters = 16
	maxTagFilters      = 16
	defaultRows        = 10_000
	maxGroups          = 100_000
)

const metadataPrefix = "metadata."

// A span is the instants from its first up to, but without, its second, in Unix nanoseconds.
type span struct{ from, to int64 }

var allTime = span{math.MinInt64, math.MaxInt64}

func (s span) contains(t int64) bool { return s.from <= t && t < s.to }

// parseSpan reads the fields prefix+"after" and prefix+"before".
func parseSpan(prefix string, after, before *timestamppb.Timestamp) (span, error) {
	s := allTime
	if err := cmp.Or(graph.CheckTime(prefix+"after", after), graph.CheckTime(prefix+"before", before)); err != nil {
		return s, err
	}
	if after != nil {
		s.from = after.AsTime().UnixNano()
	}
	if before != nil {
		s.to = before.AsTime().UnixNano()
	}
	if s.from >= s.to {
		return s, graph.Invalidf(prefix+"before", "is exclusive, and must be later than %safter", prefix)
	}
	return s, nil
}

func checkFilters(metadata map[string]string, tags []string) error {
	if len(tags) > maxTagFilters {
		return graph.Invalidf("tags", "has %d entries, at most %d", len(tags), maxTagFilters)
	}
	if len(metadata) > maxMetadataFilters {
		return graph.Invalidf("metadata", "has %d entries, at most %d", len(metadata), maxMetadataFilters)
	}
	if _, ok := metadata[""]; ok {
		return graph.Invalidf("metadata", "has an empty key")
	}
	return nil
}

// A Query is a valid UsageRequest.
type Query struct {
	req  *pb.UsageRequest
	span span
	zone *time.Location
	// groupBy has the dimensions in the order of the request; period is the one that is a time, and tag the one that is
	// `tag` or `tags`, or "".
	groupBy     []string
	period, tag string
	// metadataKeys are those that the query groups or filters by.
	metadataKeys []string
	sessionID    string
	orderBy      func(*pb.UsageRow) float64
}

// orderings are the values of order_by. A row without cost comes after one that costs 0.
var orderings = map[string]func(*pb.UsageRow) float64{
	"calls":         func(r *pb.UsageRow) float64 { return float64(r.Calls) },
	"total_tokens":  func(r *pb.UsageRow) float64 { return float64(r.TotalTokens) },
	"failed_calls":  func(r *pb.UsageRow) float64 { return float64(r.FailedCalls) },
	"tool_calls":    func(r *pb.UsageRow) float64 { return float64(r.ToolCalls) },
	"tool_failures": func(r *pb.UsageRow) float64 { return float64(r.ToolFailures) },
	"cost":          func(r *pb.UsageRow) float64 { return *cmp.Or(r.Cost, new(-1.0)) },
}

// NewQuery validates a request.
func NewQuery(req *pb.UsageRequest) (*Query, error) {
	q := &Query{req: req, orderBy: orderings[req.GetOrderBy()], metadataKeys: slices.Collect(maps.Keys(req.GetMetadata()))}
	var err error
	if q.span, err = parseSpan("", req.GetAfter(), req.GetBefore()); err != nil {
		return nil, err
	}
	if q.zone, err = time.LoadLocation(req.GetTimeZone()); err != nil || q.zone == time.Local {
		return nil, graph.Invalidf("time_zone", "%.64q is not an IANA time zone such as Europe/Berlin", req.GetTimeZone())
	}
	if req.GetSessionId() != "" {
		if q.sessionID, err = graph.CheckSessionID("session_id", req.GetSessionId()); err != nil {
			return nil, err
		}
	}
	switch {
	case q.orderBy == nil && req.GetOrderBy() != "":
		return nil, graph.Invalidf("order_by", "%.64q is unknown; use one of %s", req.GetOrderBy(), strings.Join(slices.Sorted(maps.Keys(orderings)), ", "))
	case req.GetLimit() < 0 || req.GetLimit() > maxGroups:
		return nil, graph.Invalidf("limit", "is %d, must be 0 to %d", req.GetLimit(), maxGroups)
	}
	for _, list := range req.GetGroupBy() {
		for name := range strings.SplitSeq(list, ",") {
			if err := q.addDimension(strings.TrimSpace(name)); err != nil {
				return nil, err
			}
		}
	}
	return q, checkFilters(req.GetMetadata(), req.GetTags())
}

func (q *Query) addDimension(name string) error {
	key, isMetadata := strings.CutPrefix(name, metadataPrefix)
	if !isMetadata {
		name = strings.ToLower(name)
	}
	switch {
	case name == "" || slices.Contains(q.groupBy, name):
		return nil
	case len(q.groupBy) == maxGroupBy:
		return graph.Invalidf("group_by", "has more than %d entries", maxGroupBy)
	case isMetadata && (key == "" || len(key) > graph.MaxNameBytes):
		return graph.Invalidf("group_by", "a metadata key must be 1 to %d bytes", graph.MaxNameBytes)
	case isMetadata:
		if !slices.Contains(q.metadataKeys, key) {
			q.metadataKeys = append(q.metadataKeys, key)
		}
	case slices.Contains([]string{"hour", "day", "week", "month"}, name):
		if q.period != "" {
			return graph.Invalidf("group_by", "has both %s and %s; use one of them", q.period, name)
		}
		q.period = name
	case name == "tag" || name == "tags":
		if q.tag != "" {
			return graph.Invalidf("group_by", "has both tag and tags, which mean the same")
		}
		q.tag = name
	case !slices.Contains([]string{"model", "agent", "tool", "template", "template_version", "session", "environment", "release"}, name):
		return graph.Invalidf("group_by", "%.64q is unknown; use model, agent, tool, template, template_version, session, environment, "+
			"release, tag, hour, day, week, month, or metadata.KEY for a key of the session's metadata", name)
	}
	q.groupBy = append(q.groupBy, name)
	return nil
}

// projection returns the coarsest that has what the query groups or filters by.
func (q *Query) projection() projection {
	needs := func(filter *string, dimension string) bool {
		return filter != nil || slices.Contains(q.groupBy, dimension)
	}
	switch {
	case needs(q.req.Release, "release") || q.tag != "" || len(q.req.Tags) > 0:
		return wholeCells
	case !needs(q.req.Agent, "agent") && !needs(q.req.Template, "template") && !needs(nil, "template_version"):
		return withoutAgentsAndTemplates
	case !needs(q.req.Tool, "tool"):
		return withoutToolNames
	default:
		return wholeCells
	}
}

// periodOf identifies the period that holds an instant: an hour by its start, and the others by their first local date as
// if it were in UTC, which unlike local midnight always exists. It is in Unix seconds.
func (q *Query) periodOf(instant int64) int64 {
	if q.period == "" {
		return 0
	}
	t := time.Unix(0, instant).In(q.zone)
	year, month, date := t.Date()
	switch q.period {
	case "hour":
		return t.Unix() - int64(t.Minute()*60+t.Second())
	case "week":
		date -= (int(t.Weekday()) + 6) % 7
	case "month":
		date = 1
	}
	return time.Date(year, month, date, 0, 0, 0, 0, time.UTC).Unix()
}

func (q *Query) formatPeriod(period int64) string {
	switch t := time.Unix(period, 0); q.period {
	case "hour":
		return t.In(q.zone).Format(time.RFC3339)
	case "month":
		return t.UTC().Format("2006-01")
	default:
		return t.UTC().Format(time.DateOnly)
	}
}
