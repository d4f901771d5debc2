package usage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // the container image has no zone files

	"google.golang.org/protobuf/proto"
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

// The prefixes of the dimensions that are metadata keys.
const (
	metadataPrefix     = "metadata."
	callMetadataPrefix = "call_metadata."
)

var (
	periods = []string{"minute", "hour", "day", "week", "month"}
	// cellDimensions are the dimensions that a cell decides.
	cellDimensions = []string{
		"model", "agent", "tool", "template", "template_version", "prompt", "prompt_version", "environment", "release",
		"tag", "tags", "finish_reason", "error", "cache_cause",
	}
)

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
	return checkMetadata("metadata", metadata)
}

// withSessionKey returns a copy of a metadata filter with the filter session_key added.
func withSessionKey(metadata map[string]string, key string) (map[string]string, error) {
	all := map[string]string{}
	if key != "" {
		all["session_key"] = key
	}
	if other := metadata["session_key"]; other != "" && key != "" && other != key {
		return nil, graph.Invalidf("session_key", "differs from metadata[session_key]")
	}
	maps.Copy(all, metadata)
	return all, nil
}

func checkMetadata(field string, metadata map[string]string) error {
	if len(metadata) > maxMetadataFilters {
		return graph.Invalidf(field, "has %d entries, at most %d", len(metadata), maxMetadataFilters)
	}
	if _, ok := metadata[""]; ok {
		return graph.Invalidf(field, "has an empty key")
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
	// callKeys are the keys of call metadata that it groups by.
	callKeys  []string
	scores    []scoreFilter
	sessionID string
	orderBy   func(*pb.UsageRow) float64
}

// orderings are the values of order_by. A row without cost comes after one that costs 0.
var orderings = map[string]func(*pb.UsageRow) float64{
	"calls":         func(r *pb.UsageRow) float64 { return float64(r.Calls) },
	"total_tokens":  func(r *pb.UsageRow) float64 { return float64(r.TotalTokens) },
	"failures":      allFailures,
	"failed_calls":  func(r *pb.UsageRow) float64 { return float64(r.FailedCalls) },
	"tool_calls":    func(r *pb.UsageRow) float64 { return float64(r.ToolCalls) },
	"tool_failures": func(r *pb.UsageRow) float64 { return float64(r.ToolFailures) },
	"lost_tokens":   func(r *pb.UsageRow) float64 { return float64(r.LostTokens) },
	"lost_cost":     func(r *pb.UsageRow) float64 { return *cmp.Or(r.LostCost, new(-1.0)) },
	"cost":          func(r *pb.UsageRow) float64 { return *cmp.Or(r.Cost, new(-1.0)) },
}

// allFailures counts the failed model calls of every kind, and the failed tool invocations.
func allFailures(r *pb.UsageRow) float64 {
	return float64(r.FailedCalls + r.EmbeddingFailures + r.RerankFailures + r.ToolFailures)
}

// NewQuery validates a request.
func NewQuery(req *pb.UsageRequest) (*Query, error) {
	q := &Query{req: proto.CloneOf(req), orderBy: orderings[req.GetOrderBy()]}
	err := q.parseFilters()
	if err != nil {
		return nil, err
	}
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
	return q, nil
}

// parseFilters validates the filters, and rewrites them to the form that the rows have.
func (q *Query) parseFilters() error {
	req := q.req
	metadata, err := withSessionKey(req.Metadata, req.SessionKey)
	scores, otherErr := parseScoreFilters(req.Score)
	err = cmp.Or(err, otherErr, checkFilters(req.Metadata, req.Tags), checkMetadata("call_metadata", req.CallMetadata))
	req.Metadata, q.metadataKeys, q.scores = metadata, slices.Collect(maps.Keys(metadata)), scores
	if req.GetError() != "" {
		req.Error = new(errorGroup(*req.Error))
	}
	return err
}

func (q *Query) groupsBy(dimensions ...string) bool {
	return slices.ContainsFunc(q.groupBy, func(name string) bool { return slices.Contains(dimensions, name) })
}

// filtersCalls reports whether the query selects by a property of calls, which excludes the scores of sessions.
func (q *Query) filtersCalls() bool {
	r := q.req
	return r.Failed != nil || len(r.Tags)+len(r.CallMetadata) > 0 || cmp.Or(r.Model, r.Agent, r.Tool, r.Template,
		r.TemplateVersion, r.Environment, r.Release, r.FinishReason, r.Error, r.CacheCause) != nil
}

// needsEntries reports whether the query groups or filters by something that no rollup has.
func (q *Query) needsEntries() bool {
	return len(q.callKeys)+len(q.req.CallMetadata)+len(q.scores) > 0 || q.req.TraceId != ""
}

func (q *Query) addDimension(name string) error {
	_, key, _ := strings.Cut(name, ".")
	ofCall := strings.HasPrefix(name, callMetadataPrefix)
	isMetadata := ofCall || strings.HasPrefix(name, metadataPrefix)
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
	case ofCall:
		q.callKeys = append(q.callKeys, key)
	case isMetadata:
		if !slices.Contains(q.metadataKeys, key) {
			q.metadataKeys = append(q.metadataKeys, key)
		}
	case slices.Contains(periods, name):
		if q.period != "" {
			return graph.Invalidf("group_by", "has both %s and %s; use one of them", q.period, name)
		}
		q.period = name
	case name == "tag" || name == "tags":
		if q.tag != "" {
			return graph.Invalidf("group_by", "has both tag and tags, which mean the same")
		}
		q.tag = name
	case name != "session" && !slices.Contains(cellDimensions, name):
		return graph.Invalidf("group_by", "%.64q is unknown; use %s, session, call_metadata.KEY, or metadata.KEY for a key of "+
			"the session's metadata", name, strings.Join(slices.Concat(cellDimensions, periods), ", "))
	}
	q.groupBy = append(q.groupBy, name)
	return nil
}

// projection returns the coarsest that has what the query groups or filters by.
func (q *Query) projection() projection {
	r := q.req
	tools := r.Tool != nil || q.groupsBy("tool")
	names := cmp.Or(r.Agent, r.Template, r.TemplateVersion) != nil ||
		q.groupsBy("agent", "template", "template_version", "prompt", "prompt_version")
	outcomes := r.Failed != nil || cmp.Or(r.Release, r.FinishReason, r.Error, r.CacheCause) != nil ||
		q.groupsBy("release", "finish_reason", "error", "cache_cause")
	switch {
	case q.tag != "" || len(r.Tags) > 0:
		return wholeCells
	case !outcomes && !names:
		return withoutAgentsAndTemplates
	case !outcomes && !tools:
		return withoutToolNames
	case !names && !tools && len(q.metadataKeys) == 0:
		return withOutcomes
	default:
		return wholeCells
	}
}

// periodOf identifies the period that holds an instant: a minute or hour by its start, and the others by their first local date as
// if it were in UTC, which unlike local midnight always exists. It is in Unix seconds.
func (q *Query) periodOf(instant int64) int64 {
	if q.period == "" {
		return 0
	}
	t := time.Unix(0, instant).In(q.zone)
	year, month, date := t.Date()
	switch q.period {
	case "minute":
		return t.Unix() - int64(t.Second())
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
	case "minute", "hour":
		return t.In(q.zone).Format(time.RFC3339)
	case "month":
		return t.UTC().Format("2006-01")
	default:
		return t.UTC().Format(time.DateOnly)
	}
}
