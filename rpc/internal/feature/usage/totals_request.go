package usage

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// Limits of a request.
const (
	maxGroupBy  = 8
	defaultRows = 10_000
	maxGroups   = 100_000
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
		"service", "requested_model", "tag", "tags", "finish_reason", "error", "cache_cause",
	}
)

// A span is a half-open range of time, in Unix nanoseconds.
type span struct{ from, to int64 }

var allTime = span{math.MinInt64, math.MaxInt64}

func (s span) contains(t int64) bool { return s.from <= t && t < s.to }

// spanOf converts a range to a span. It refuses an empty range, naming the fields prefix+"after" and prefix+"before".
func spanOf(prefix string, r selection.Range) (span, error) {
	if r.From >= r.To {
		return span{}, graph.Invalidf(prefix+"before", "is exclusive, and must be later than %safter", prefix)
	}
	return span{r.From, r.To}, nil
}

// A Query is a valid UsageRequest.
type Query struct {
	req      *pb.UsageRequest
	selected *selection.Selection
	span     span
	zone     *time.Location
	// groupBy has the dimensions in the order of the request. period is the dimension that is a time, and tag the one
	// that is `tag` or `tags`; each may be "".
	groupBy     []string
	period, tag string
	// metadataKeys are those that the query groups or filters by.
	metadataKeys []string
	// callKeys are the keys of call metadata that it groups by. usedCallKeys also has those that it filters by.
	callKeys, usedCallKeys []string
	scores                 []scoreFilter
	orderBy                func(*pb.UsageRow) float64
	// followsTraces is set if the result stands beside traces, so that a user selects the same steps in both.
	followsTraces bool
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

// allFailures counts the failed steps of every kind.
func allFailures(r *pb.UsageRow) float64 {
	return float64(r.FailedCalls + r.EmbeddingFailures + r.RerankFailures + r.ToolFailures + r.OtherFailures)
}

// NewQuery validates a request.
func NewQuery(req *pb.UsageRequest) (*Query, error) {
	q := &Query{req: proto.CloneOf(req), orderBy: orderings[req.GetOrderBy()]}
	err := q.parseFilters()
	if err != nil {
		return nil, err
	}
	if q.span, err = spanOf("", q.selected.Time); err != nil {
		return nil, err
	}
	if q.zone, err = timetext.LoadZone(req.GetTimeZone()); err != nil {
		return nil, graph.Invalidf("time_zone", "%.64q is not an IANA time zone such as Europe/Berlin", req.GetTimeZone())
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
func (q *Query) parseFilters() (err error) {
	req := q.req
	if q.selected, err = selection.Of(req); err != nil {
		return err
	}
	q.metadataKeys = slices.Collect(maps.Keys(q.selected.Metadata))
	q.usedCallKeys = slices.Collect(maps.Keys(req.CallMetadata))
	q.scores, err = parseScoreFilters("score", req.Score)
	if err != nil {
		return err
	}
	if req.GetError() != "" {
		req.Error = new(errorGroup(*req.Error))
	}
	return selection.CheckMetadata("call_metadata", req.CallMetadata)
}

func (q *Query) rowLimit() int { return cmp.Or(int(q.req.Limit), defaultRows) }

func (q *Query) groupsBy(dimensions ...string) bool {
	return slices.ContainsFunc(q.groupBy, func(name string) bool { return slices.Contains(dimensions, name) })
}

// hasNoGroup reports whether the query groups by a property of calls that a cell cannot have.
func (q *Query) hasNoGroup(c *cell) bool {
	switch c.kind {
	case sessionScore:
		return len(q.callKeys) > 0 || q.groupsBy(cellDimensions...)
	case otherFailure:
		return len(q.callKeys) > 0 || q.groupsBy(
			"model", "requested_model", "agent", "template", "template_version", "prompt", "prompt_version", "finish_reason")
	}
	return false
}

// filtersCalls reports whether the query selects by a property of calls, which excludes the scores of sessions.
func (q *Query) filtersCalls() bool {
	r := q.req
	return r.Failed != nil || len(r.Tags)+len(r.CallMetadata) > 0 || cmp.Or(r.Model, r.RequestedModel, r.Agent, r.Tool, r.Template,
		r.TemplateVersion, r.Environment, r.Release, r.Service, r.FinishReason, r.Error, r.CacheCause) != nil
}

func (q *Query) usesService() bool { return q.req.Service != nil || q.groupsBy("service") }

// needsEntries reports whether the query groups or filters by something that neither cells nor sessions have.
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
		if !slices.Contains(q.usedCallKeys, key) {
			q.usedCallKeys = append(q.usedCallKeys, key)
		}
	case isMetadata:
		if !slices.Contains(q.metadataKeys, key) {
			q.metadataKeys = append(q.metadataKeys, key)
		}
	case name == "user":
		q.metadataKeys = append(q.metadataKeys, subject.User)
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
		return graph.Invalidf("group_by", "%.64q is unknown; use %s, session, user, call_metadata.KEY, or metadata.KEY for a key of "+
			"the session's metadata", name, strings.Join(slices.Concat(cellDimensions, periods), ", "))
	}
	q.groupBy = append(q.groupBy, name)
	return nil
}

// projection returns the coarsest projection that has every dimension that the query groups or filters by.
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
