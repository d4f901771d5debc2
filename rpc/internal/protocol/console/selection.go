package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

var (
	labelDimensions   = []string{"service", "environment", "release", "tag"}
	sessionParameters = []string{"session", "session_id", "session_key"}
	timeParameters    = []string{"after", "before", "from", "to"}
	// selectionParameters mean the same on all selectionPages, and the links between those keep them.
	selectionParameters = slices.Concat([]string{"user", "metadata", "time_zone", "exact", "experiments"}, sessionParameters, labelDimensions, timeParameters)
	selectionPages      = []string{
		"health", "changes", "traces", "graph", "review", "sessions", "calls", "tool-calls", "search", "memories", "usage", "cache", "scores", "judge",
	}
	// sectionsWithExperiments include them by default. Usage and the cache do because experiments are billed.
	sectionsWithExperiments = []string{"usage", "cache", "search", "memories"}
	// nameParameters hold a name or an id, which a user may paste with spaces around it.
	nameParameters = slices.Concat(sessionParameters, labelDimensions, []string{
		"user", "model", "requested_model", "agent", "tool", "template", "template_version", "finish_reason", "name", "source",
	})
)

// selection translates the selectionParameters into the fields that list requests share.
func (c *console) selection(v *visit) (*pb.UsageRequest, error) {
	v.trimNames()
	req := &pb.UsageRequest{
		User: v.Param("user"), SessionId: v.Param("session_id"), SessionKey: v.Param("session_key"), TimeZone: v.Zone(),
		Service: v.filter("service"), Environment: v.filter("environment"), Release: v.filter("release"), Tags: v.filterList("tag"),
	}
	if len(req.Tags) == 0 && v.filter("tag") != nil {
		req.Tags = []string{""}
	}
	var metadataErr, timeErr error
	req.Metadata, metadataErr = v.filterEntries("metadata")
	req.After, req.Before, timeErr = v.timeRange()
	if err := cmp.Or(metadataErr, timeErr, c.selectSession(v, req)); err != nil {
		return nil, err
	}
	asksForExperiments := req.Environment != nil || req.SessionId+req.SessionKey+v.Param("trace_id")+v.Param("experiments") != ""
	v.omitsExperiments = !asksForExperiments && !slices.Contains(sectionsWithExperiments, v.Section)
	if v.omitsExperiments {
		req.ExcludeEnvironment = stored.ExperimentEnvironment
	}
	v.selected = url.Values{}
	for _, name := range selectionParameters {
		if values := nonEmpty(v.query[name]); len(values) > 0 {
			v.selected[name] = values
		} else if slices.Contains(labelDimensions, name) && v.filter(name) != nil {
			v.selected.Add("without", name)
		}
	}
	return req, nil
}

// trimNames removes the spaces around names, unless the parameter `exact` says that they are a part of them.
func (v *visit) trimNames() {
	if v.Param("exact") != "" {
		return
	}
	for _, name := range nameParameters {
		for i, value := range v.query[name] {
			v.query[name][i] = strings.TrimSpace(value)
		}
	}
}

// pageFields are the fields of list requests that the pages set themselves.
var pageFields = []string{
	"limit", "offset", "page_token", "order_by", "oldest_first", "exclude_environment",
	"with_total", "with_graph", "with_turns", "without_content", "whole_texts", "neighbors_of",
}

// readFilters sets each string, bool and int64 of a request from the parameter with its name, except for
// selectionParameters and pageFields.
func (v *visit) readFilters(req proto.Message) error {
	m := req.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		name := string(field.Name())
		if field.IsList() || slices.Contains(selectionParameters, name) || slices.Contains(pageFields, name) {
			continue
		}
		switch text := v.Param(name); {
		case text == "" && !field.HasPresence(): // `without` applies only to optional fields
		case field.Kind() == protoreflect.StringKind && v.filter(name) != nil:
			m.Set(field, protoreflect.ValueOfString(text))
		case field.Kind() == protoreflect.BoolKind && text != "":
			m.Set(field, protoreflect.ValueOfBool(text != "0" && text != "false"))
		case field.Kind() == protoreflect.Int64Kind && text != "":
			n, err := v.number(name, 0)
			if err != nil {
				return err
			}
			m.Set(field, protoreflect.ValueOfInt64(int64(n)))
		}
	}
	return nil
}

// filter returns nil if a parameter is not set. `without` selects the calls that state no such value, which an empty form
// field cannot express.
func (v *visit) filter(name string) *string {
	value := v.Param(name)
	if value != "" {
		return &value
	}
	if !slices.Contains(v.query["without"], name) {
		return nil
	}
	v.readParams.Store(parameter{"without", name}, true)
	return &value
}

// filterList returns the values of a parameter that are not empty.
func (v *visit) filterList(name string) []string {
	values := nonEmpty(v.query[name])
	for _, value := range values {
		v.readParams.Store(parameter{name, value}, true)
	}
	return values
}

// scoreFilters returns the conditions on scores.
func (v *visit) scoreFilters() []string {
	conditions := v.filterList("score")
	for _, name := range v.filterList("lacks_score") {
		conditions = append(conditions, scoring.Quote(name)+"=")
	}
	return conditions
}

func nonEmpty(values []string) []string {
	return slices.DeleteFunc(slices.Clone(values), func(value string) bool { return value == "" })
}

func (v *visit) filterEntries(name string) (map[string]string, error) {
	entries := map[string]string{}
	for _, entry := range v.filterList(name) {
		key, value, ok := strings.Cut(entry, "=")
		if !ok {
			return nil, badRequest("%s must have the form key=value, not %.40q.", name, entry)
		}
		if earlier, repeated := entries[key]; repeated && earlier != value {
			v.noteCut("The filter %s has several values for %.40q. Only the last applies.", name, key)
		}
		entries[key] = value
	}
	return entries, nil
}

// timeRange returns the part of [after, before) that lies in the days `from` to `to`. An open bound is nil.
func (v *visit) timeRange() (after, before *timestamppb.Timestamp, err error) {
	after, before, err = timetext.ParseRange(v.Param("after"), v.Param("before"), time.Now(), v.zone)
	if err != nil {
		return nil, nil, badRequest("%v.", err)
	}
	from, fromErr := v.day("from")
	to, toErr := v.day("to")
	if start := v.startOf(from); !from.IsZero() && (after == nil || start.After(after.AsTime())) {
		after = timestamppb.New(start)
	}
	if end := v.startOf(to.AddDate(0, 0, 1)); !to.IsZero() && (before == nil || end.Before(before.AsTime())) {
		before = timestamppb.New(end)
	}
	if after != nil && before != nil && !after.AsTime().Before(before.AsTime()) {
		start, end := "After", "Before"
		if after.AsTime().Equal(v.startOf(from)) {
			start = "From"
		}
		if before.AsTime().Equal(v.startOf(to.AddDate(0, 0, 1))) {
			end = "To"
		}
		return nil, nil, badRequest("%s is later than %s. Change one of them.", start, end)
	}
	return after, before, cmp.Or(fromErr, toErr)
}

// day returns the date of a parameter that is a time, or the zero time if it is absent.
func (v *visit) day(name string) (time.Time, error) {
	t, err := timetext.Parse(v.Param(name), time.Now(), v.zone)
	switch {
	case err != nil:
		return time.Time{}, badRequest("%s must be a date such as 2026-03-01, not %.40q.", name, v.Param(name))
	case t == nil:
		return time.Time{}, nil
	}
	return v.dateOf(t.AsTime()), nil
}

// Date returns a parameter that is a time as a date field takes it, or "".
func (v *visit) Date(name string) string {
	if date, _ := v.day(name); !date.IsZero() { // the page reports an error
		return date.Format(time.DateOnly)
	}
	return ""
}

// dateOf returns the user's date at an instant. A date is a midnight in UTC, where daylight saving cannot affect AddDate.
func (v *visit) dateOf(t time.Time) time.Time {
	year, month, day := t.In(v.zone).Date()
	return time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
}

// startOf returns the first instant of a date in the user's zone.
func (v *visit) startOf(date time.Time) time.Time { return timetext.InZone(date, v.zone).In(v.zone) }

// Selected reports whether the page has a selection.
func (v *visit) Selected() bool { return len(v.selected) > 0 }

// To returns the URL of a page with this page's selection, if it takes one, and with further parameters, given as names and
// values. `after` replaces the whole time range.
func (v *visit) To(page string, pairs ...string) string {
	query := url.Values{}
	if slices.Contains(selectionPages, page) {
		maps.Copy(query, v.selected)
	}
	if v.keepsDays(page) {
		query.Set("days", v.Param("days"))
	}
	for pair := range slices.Chunk(pairs, 2) {
		if pair[0] == "after" {
			maps.DeleteFunc(query, func(name string, _ []string) bool { return slices.Contains(timeParameters, name) })
		}
		query.Set(pair[0], pair[1])
	}
	return strings.TrimSuffix(page+"?"+query.Encode(), "?")
}

// WithSelection adds this page's selection to a URL that has a query.
func (v *visit) WithSelection(link string) string {
	return strings.TrimSuffix(link+"&"+v.selected.Encode(), "&")
}

// AsSessions returns the URL of the list of sessions, or of a view of one of them, with this page's filters. The view
// opens at a node, unless that is "".
func (v *visit) AsSessions(page, node string) string {
	query := maps.Clone(v.query)
	for _, name := range slices.Concat(placeParameters, []string{"edges", "open"}) {
		query.Del(name)
	}
	query.Set("at", node)
	return strings.TrimSuffix(figures{filters: query}.To(page), "?")
}

// AsTraces returns the URL of the list of traces, of their review or of one of them, with this page's filters.
func (v *visit) AsTraces(page string) string {
	return strings.TrimSuffix(figures{filters: traceQuery(v)}.To(page), "?")
}

// traceQuery returns the parameters of a page that select traces.
func traceQuery(v *visit) url.Values {
	query := maps.Clone(v.query)
	query["score"] = v.scoreFilters()
	query.Del("lacks_score")
	if v.Section == "calls" || v.Section == "sessions" { // these have other orders
		query.Del("order_by")
	}
	for _, name := range slices.Concat(placeParameters, []string{"group_by", "kind", "criteria"}) {
		query.Del(name)
	}
	return query
}
