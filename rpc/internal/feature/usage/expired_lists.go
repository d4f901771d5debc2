package usage

// This file warns of the records that a list lacks because their sessions have expired.

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const expiredListWarning = "the list may lack records of expired sessions: retention has deleted them, and usage keeps only their daily totals"

// A pagedRequest is the request of any list call, after it has been validated.
type pagedRequest interface {
	proto.Message
	GetPageToken() string
}

// ExpiredWarnings returns the warnings about expired records for the last page, or the count, of a list that is ordered
// by arrival. rows is the number of records on that page or in that count.
func ExpiredWarnings(st *txn.Snapshot, req pagedRequest, rows int) ([]string, error) {
	r := &Reader{View: st.Graph, live: st.Graph, state: st}
	return r.expiredWarnings(req, allTime, rows)
}

// pageSpan returns the time range that a page covers between two cursors. upper is nil on the first page, and lower on
// the last. In an order other than by time, the first page covers all times and later pages cover none, so that the
// daily totals are read once.
func pageSpan(order string, upper, lower *graph.Place) span {
	covered := allTime
	if order != "time" {
		if isFirstPage := upper == nil; isFirstPage {
			return allTime
		}
		return span{}
	}
	if lower != nil {
		covered.from = lower.Time
	}
	if upper != nil {
		covered.to = upper.Time
	}
	return covered
}

func (s span) intersect(other span) span { return span{max(s.from, other.from), min(s.to, other.to)} }

// expiredWarnings returns a warning if expired records may belong on a page. covered is the time range of the page, and
// rows its number of rows.
func (r *Reader) expiredWarnings(req pagedRequest, covered span, rows int) (warnings []string, err error) {
	filters, isListedKind := totalsOfList(req)
	if selectsByID := isListedKind == nil; selectsByID {
		return nil, nil
	}
	selected, err := selection.Of(req)
	if err != nil {
		return nil, err
	}
	covered = covered.intersect(span{selected.Time.From, selected.Time.To})
	covered.from = max(covered.from, earliestOnTime(selected.Arrival))
	if covered.from >= covered.to {
		return nil, nil
	}
	isEmpty := rows == 0 && req.GetPageToken() == ""
	if !isEmpty && selected.Metadata[stored.SessionKeyMetadata] != "" {
		// The list has records of the selected conversation. A conversation expires as a whole, so none of it is
		// missing, unless a policy splits it by day.
		policies, err := r.state.Policies()
		if err != nil || !slices.ContainsFunc(policies, (*logpb.RetentionPolicy).GetPerCall) {
			return nil, err
		}
	}
	// Daily totals have no tags, so any total may include records with the selected tags.
	selected.Labels.Tags = nil
	filter := callFilter{Reader: r, Query: &Query{req: filters, selected: selected}}
	err = r.eachDailyTotal(covered, func(d *pb.DailyTotal, _ span) (bool, error) {
		c, err := r.cellWith(d.Dimensions)
		// A total with an unknown service may belong to the selected service, so treat it as a match.
		if c.lacksService() && selected.Labels.Service != nil {
			c.service = *selected.Labels.Service
		}
		matches, otherErr := filter.matchesCell(&c)
		if matches && isListedKind(&c) {
			warnings = []string{expiredListWarning}
		}
		return warnings == nil, cmp.Or(err, otherErr)
	})
	if err != nil || warnings != nil || !isEmpty {
		return warnings, err
	}
	uncounted, err := r.uncountedWarnings(covered.from)
	return slices.Sorted(maps.Keys(uncounted)), err
}

// totalsOfList returns the filters of a list that daily totals can decide. isListedKind reports whether a total counts
// the kind of record that the list shows. It is nil if the request selects by id, because totals have no ids.
func totalsOfList(req pagedRequest) (filters *pb.UsageRequest, isListedKind func(*cell) bool) {
	filters = &pb.UsageRequest{}
	selection.Copy(filters, req)
	if filters.SessionId != "" || filters.TraceId != "" {
		return nil, nil
	}
	// Daily totals replace every error text with expiredError, so any expired failure may match a filter by error.
	if filters.GetError() != "" {
		filters.Error = new(expiredError)
	}
	switch req := req.(type) {
	case *pb.ListCallsRequest:
		filters.Tool = nil // the cell of a call has no tool
		kind := cmp.Or(req.Kind, callKindNames[chatCall])
		return filters, func(c *cell) bool { return c.class() == callClass && (kind == "all" || kind == kindNames[c.kind]) }
	case *pb.ListToolInvocationsRequest:
		return filters, func(c *cell) bool { return c.class() == toolClass }
	case *pb.ListScoresRequest:
		if cmp.Or(req.ResponseId, req.CallId, req.SpanId, req.RunId) != "" {
			return nil, nil
		}
		return filters, func(c *cell) bool { return c.class() == scoreClass && allows(req.Name, c.score) }
	case *pb.ListTracesRequest:
		if len(req.TraceIds) > 0 {
			return nil, nil
		}
	}
	// Different steps of a trace or a session can meet different filters, so one total cannot decide them all.
	models := &pb.UsageRequest{Model: filters.Model, RequestedModel: filters.RequestedModel}
	return models, func(c *cell) bool { return c.class() != scoreClass }
}
