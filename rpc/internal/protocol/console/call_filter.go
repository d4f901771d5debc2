package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// callFilter returns the filters in the query string, whose parameters are named as in the API.
func callFilter(v *visit) (*pb.UsageRequest, error) {
	req := &pb.UsageRequest{
		Model: v.filter("model"), Agent: v.filter("agent"), Tool: v.filter("tool"), Template: v.filter("template"),
		TemplateVersion: v.filter("template_version"), FinishReason: v.filter("finish_reason"), Error: v.filter("error"),
		CacheCause: v.filter("cache_cause"), SessionId: v.Param("session_id"), TraceId: v.Param("trace_id"),
		SessionKey: v.Param("session_key"), Score: v.filterList("score"), TimeZone: v.Zone(),
	}
	req.Environment, req.Release, req.Tags = v.labelFilters()
	if failed := v.Param("failed"); failed != "" {
		req.Failed = new(failed != "0" && failed != "false")
	}
	var errs [4]error
	req.Metadata, errs[0] = v.filterEntries("metadata")
	req.CallMetadata, errs[1] = v.filterEntries("call_metadata")
	req.After, errs[2] = v.instant("after")
	req.Before, errs[3] = v.instant("before")
	return req, cmp.Or(errs[:]...)
}

// filterList returns the values of a parameter that are not empty.
func (v *visit) filterList(name string) []string { return nonEmpty(v.query[name]) }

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
		entries[key] = value
	}
	return entries, nil
}

// instant returns a parameter that is a time in the user's zone, or nil if it is absent.
func (v *visit) instant(name string) (*timestamppb.Timestamp, error) {
	text, now := strings.TrimSpace(v.Param(name)), time.Now().In(v.zone)
	switch strings.ToLower(text) {
	case "":
		return nil, nil
	case "today":
		text = now.Format(time.DateOnly)
	case "yesterday":
		text = now.AddDate(0, 0, -1).Format(time.DateOnly)
	}
	for _, layout := range []string{time.RFC3339, time.DateOnly, time.DateTime, "2006-01-02 15:04"} {
		if t, err := time.ParseInLocation(layout, text, v.zone); err == nil {
			return timestamppb.New(t), nil
		}
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return timestamppb.New(now.Add(-ago)), nil
	}
	if days, err := strconv.ParseUint(strings.TrimSuffix(text, "d"), 10, 16); err == nil && strings.HasSuffix(text, "d") {
		return timestamppb.New(now.AddDate(0, 0, -int(days))), nil
	}
	return nil, badRequest("%s must be a time such as yesterday, 2026-03-01 09:15, 90m or 7d, not %.40q.", name, text)
}

// withFilters copies the filters of Usage to the fields of a list request that have their names.
func withFilters[M proto.Message](req M, filters *pb.UsageRequest) M {
	to := req.ProtoReflect()
	for field, value := range filters.ProtoReflect().Range {
		if same := to.Descriptor().Fields().ByName(field.Name()); same != nil {
			to.Set(same, value)
		}
	}
	return req
}

// A keptFilter is a filter from a link for which the form has no field. The form shows it as a checkbox.
type keptFilter struct{ Name, Value string }

func keptFilters(v *visit) (kept []keptFilter) {
	for _, name := range slices.Concat(repeatedFilters, []string{
		"without", "session_id", "session_key", "trace_id", "template_version", "error", "cache_cause", "kind",
	}) {
		for i, value := range v.query[name] {
			if value != "" && (i > 0 || !slices.Contains(repeatedFilters, name)) {
				kept = append(kept, keptFilter{name, value})
			}
		}
	}
	return kept
}
