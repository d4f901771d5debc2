package console

// This file limits a sorted or filtered list to a period, so that its cost does not follow all history.

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	defaultListDays = 7
	// allDays is the value of the parameter `days` for no period.
	allDays = "all"
)

var (
	// placeParameters say where the user is in a list or a review.
	placeParameters = []string{"page", "seen", "of", "done", "trace", "previous", "span", "only", "start", "all"}
	// neutralParameters neither filter nor sort.
	neutralParameters = slices.Concat(placeParameters, judgeParameters, []string{"time_zone", "exact", "experiments", "infer_agents", "criteria", "format", "anyway"})
	// groupsWithoutRollups read each call or session, as a group by a metadata key may.
	groupsWithoutRollups = []string{"session", "minute"}
	// sectionsWithDays have pages that take the parameter `days`.
	sectionsWithDays = []string{"traces", "graph", "review", "sessions", "calls", "health", "usage", "cache"}
	// reportPages count `days` back from now, unlike the lists, so the links between them keep that parameter.
	reportPages = []string{"health", "usage", "cache"}
)

// lastDays returns the period of a report: so many times 24 hours, up to the end of this minute.
func lastDays(days int) (start, end time.Time) {
	end = time.Now().Truncate(time.Minute).Add(time.Minute)
	return end.Add(-time.Duration(days) * 24 * time.Hour), end
}

// keepsDays reports whether a link from this page to another keeps the chosen period.
func (v *visit) keepsDays(page string) bool {
	if !slices.Contains(reportPages, v.Section) || !slices.Contains(reportPages, page) {
		return false
	}
	if v.Param("days") == allDays {
		return page != "health" // it compares with the period before
	}
	days, err := v.number("days", 0)
	return err == nil && days >= 1 && days <= maxHealthDays
}

// A listPeriod is the data of the template "list-period".
type listPeriod struct {
	// Days is a number or allDays. Since is the first date, and empty for allDays.
	Days, Since string
}

func hasValue(query url.Values, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return len(nonEmpty(query[name])) > 0 })
}

// isLookup reports whether a query names a trace, a user or a session.
func isLookup(query url.Values) bool {
	namesOne := func(entry string) bool {
		key, value, _ := strings.Cut(entry, "=")
		return value != "" && slices.Contains([]string{"user", "user_id", stored.SessionKeyMetadata}, key)
	}
	return hasValue(query, "trace_id", "user") || hasValue(query, sessionParameters...) || slices.ContainsFunc(query["metadata"], namesOne)
}

// isSortedOrFiltered reports whether a query asks for more than the newest rows.
func isSortedOrFiltered(query url.Values) bool {
	for name := range query {
		isByTime := name == "order_by" && query.Get(name) == "time"
		if hasValue(query, name) && !isByTime && !slices.Contains(neutralParameters, name) {
			return true
		}
	}
	return false
}

// hasPeriod reports whether a list has a period, chosen or by default. Times replace it.
func hasPeriod(v *visit) bool {
	if hasValue(v.query, timeParameters...) {
		return false
	}
	query := maps.Clone(v.query)
	if v.Section == "sessions" { // each order of sessions has an index over all time, which a period would make useless
		query.Del("order_by")
	}
	if !slices.Contains(groupsWithoutRollups, query.Get("group_by")) && !strings.Contains(query.Get("group_by"), ".") {
		query.Del("group_by")
	}
	// A later page has the period of the first, which would be in its address.
	isLimitedByDefault := isSortedOrFiltered(query) && !isLookup(query) && query.Get("page") == ""
	return isLimitedByDefault || hasValue(query, "days", "since")
}

// applyPeriod sets the start of a list's period, which has no end. The page's links and forms get the start as `since`, so that a new
// day does not move it.
func applyPeriod(c *console, v *visit, req *pb.UsageRequest) error {
	if !hasPeriod(v) {
		return nil
	}
	if v.Param("days") == allDays {
		v.ListPeriod = &listPeriod{Days: allDays}
		return nil
	}
	days, daysErr := v.number("days", defaultListDays)
	since, sinceErr := v.day("since")
	if err := cmp.Or(daysErr, sinceErr); err != nil {
		return err
	}
	if days < 1 || days > maxHealthDays {
		return badRequest("days must be 1 to %d, or all.", maxHealthDays)
	}
	if since.IsZero() {
		since, sinceErr = firstDate(c, v, days, req.ExcludeEnvironment)
		if sinceErr != nil || since.IsZero() {
			return sinceErr
		}
		v.setParams("since", since.Format(time.DateOnly))
	}
	req.After = timestamppb.New(v.startOf(since))
	v.ListPeriod = &listPeriod{Days: strconv.Itoa(days), Since: since.Format("Jan 2, 2006")}
	return nil
}

// firstDate counts days back from the latest trace, so that a store of old data does not look empty. It returns the zero time if
// there is no trace, or if the default period would leave out none.
func firstDate(c *console, v *visit, days int, excludedEnvironment string) (time.Time, error) {
	req := &pb.ListTracesRequest{Limit: 1, WithoutContent: true, Before: timestamppb.Now(), ExcludeEnvironment: excludedEnvironment}
	latest, err := c.traces.ListTraces(v.quietCtx(), req)
	if err != nil || len(latest.Traces) == 0 {
		return time.Time{}, err
	}
	first := v.dateOf(latest.Traces[0].StartTime.AsTime()).AddDate(0, 0, 1-days)
	if v.Param("days") != "" {
		return first, nil
	}
	req.Before = timestamppb.New(v.startOf(first))
	older, err := c.traces.ListTraces(v.quietCtx(), req)
	if err != nil || len(older.Traces) == 0 {
		return time.Time{}, err
	}
	return first, nil
}

// WithDays returns the URL of the beginning of this list or review for another period.
func (v *visit) WithDays(days string) string {
	pairs := []any{"days", days, "since", ""}
	for _, name := range slices.Concat(placeParameters, timeParameters) {
		pairs = append(pairs, name, "")
	}
	return v.With(pairs...)
}

// offersShorterPeriod reports whether a page that failed with a status may succeed for fewer days.
func (v *visit) offersShorterPeriod(code int) bool {
	return code == http.StatusGatewayTimeout && v.selected != nil && slices.Contains(sectionsWithDays, v.Section)
}

// ofAllTime returns the figures with filters that no default period narrows, for totals that have no period themselves.
func (f figures) ofAllTime() figures {
	hasBounds := hasValue(f.filters, timeParameters...) || hasValue(f.filters, "days", "since")
	if hasBounds || isLookup(f.filters) {
		return f
	}
	return f.of(f.UsageRow, "days", allDays)
}
