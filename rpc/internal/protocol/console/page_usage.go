package console

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
)

const (
	defaultUsageDays = 30
	maxUsageDays     = 36_600
	rowsPerBreakdown = 40
	// maxSeries is the number of models with a colour of their own.
	maxSeries = 5
	maxLabels = 6
)

// A metric is what the chart and the bars measure.
type metric struct {
	Name, orderBy string
	of            func(*pb.UsageRow) float64
	format        func(float64) string
}

func metricNamed(name string) metric {
	whole := func(n float64) string { return compact(int64(n)) }
	switch name {
	case "cost":
		return metric{name, name, (*pb.UsageRow).GetCost, amount}
	case "calls":
		return metric{name, name, func(u *pb.UsageRow) float64 { return float64(u.GetCalls()) }, whole}
	}
	return metric{"tokens", "total_tokens", func(u *pb.UsageRow) float64 { return float64(u.GetTotalTokens()) }, whole}
}

// defaultMetric returns the first of cost, tokens and calls that a total has.
func defaultMetric(total *pb.UsageRow) string {
	switch {
	case total.GetCost() > 0:
		return "cost"
	case total.GetTotalTokens() > 0:
		return "tokens"
	}
	return "calls"
}

// A breakdown is usage by one dimension.
type breakdown struct {
	// Metric names what the shares of the rows measure.
	By, Metric string
	Rows       []breakdownRow
	Truncated  bool
	// HidesFailures is set for the models if the requested ones differ, because only those compare like with like.
	HidesFailures bool
}

func (b *breakdown) hasNames() bool {
	return slices.ContainsFunc(b.Rows, func(r breakdownRow) bool { return r.Name != "" })
}

// hasSameCalls reports whether two breakdowns have the same names and counts.
func (b *breakdown) hasSameCalls(other *breakdown) bool {
	return slices.EqualFunc(b.Rows, other.Rows, func(x, y breakdownRow) bool { return x.Name == y.Name && x.Calls == y.Calls })
}

type breakdownRow struct {
	figures
	Name, Link string
	// Share is relative to the largest row.
	Share float64
}

type usageView struct {
	Total    *pb.UsageRow
	Unpriced []string
	Days     string
	// PricesDate is that of the list prices, if they priced a call.
	Currency, PricesDate string
	Metric               metric
	Chart                chart
	Breakdowns           []breakdown
	// first and last are the first and the last date of the range.
	first, last time.Time
	// selected is the selection, with both bounds set.
	selected *pb.UsageRequest
	v        *visit
}

// From returns the first day, as a date field has it.
func (u *usageView) From() string { return u.first.Format(time.DateOnly) }

// To returns the last day, likewise.
func (u *usageView) To() string { return u.last.Format(time.DateOnly) }

// IsBilled reports whether a row has a model call, or a step such as an advisor's, which has tokens but is no call.
func (*usageView) IsBilled(r *pb.UsageRow) bool {
	return r.GetCalls()+r.GetEmbeddingCalls()+r.GetRerankCalls() > 0 || r.GetTotalTokens() > 0
}

// Figures returns the total.
func (u *usageView) Figures() figures { return u.between(u.first, u.last.AddDate(0, 0, 1)).of(u.Total) }

// between returns the filters for the part of a period that lies in the page's range.
func (u *usageView) between(start, end time.Time) figures {
	filters := figures{filters: u.v.selected}.of(nil, "experiments", "1").filters // the lists omit them by default
	filters.Del("from")
	filters.Del("to")
	return figures{filters: filters, definitions: u.v.definitions}.of(nil, u.v.within(u.selected, u.v.startOf(start), u.v.startOf(end))...)
}

// FailuresLink returns the list of the page's sessions that have a failure.
func (u *usageView) FailuresLink() string { return u.Figures().To("sessions", "failed", "1") }

// newUsageView returns a view of the selection. Without times, it covers the last `days`, or all days of a selected session.
func (c *console) newUsageView(v *visit) (*usageView, error) {
	selected, err := c.selection(v)
	if err != nil {
		return nil, err
	}
	view := &usageView{v: v, selected: selected, Days: v.Param("days"), last: v.dateOf(time.Now())}
	unbounded := selected.After == nil && selected.Before == nil
	if !unbounded {
		view.Days = "" // times replace the period
	} else if selected.SessionId+selected.SessionKey != "" {
		view.Days = cmp.Or(view.Days, "all")
	}
	if unbounded && view.Days != "all" {
		days, err := v.number("days", defaultUsageDays)
		if err != nil {
			return nil, err
		}
		view.Days = strconv.Itoa(days)
		start, end := lastDays(min(max(days, 1), maxUsageDays))
		selected.After = timestamppb.New(start)
		selected.Before = timestamppb.New(end)
		view.first = v.dateOf(start)
	} else if err := c.findDates(v, view); err != nil {
		return nil, err
	}
	selected.After = cmp.Or(selected.After, timestamppb.New(v.startOf(view.first)))
	selected.Before = cmp.Or(selected.Before, timestamppb.New(v.startOf(view.last.AddDate(0, 0, 1))))
	return view, nil
}

// findDates sets the first and the last date of a view to those of its selection. An open end is where the calls end.
func (c *console) findDates(v *visit, view *usageView) error {
	months, err := c.usage.Usage(v.ctx, selection.Copy(&pb.UsageRequest{GroupBy: []string{"month"}}, view.selected))
	rows := months.GetRows()
	after, before := view.selected.After, view.selected.Before
	switch {
	case before != nil:
		view.last = v.dateOf(before.AsTime().Add(-time.Nanosecond))
	case len(rows) > 0:
		view.last = parsePeriod(rows[len(rows)-1].GetGroup()["month"]).AddDate(0, 1, -1)
	case after.AsTime().After(time.Now()):
		view.last = v.dateOf(after.AsTime())
	}
	switch {
	case after != nil:
		view.first = v.dateOf(after.AsTime())
	case len(rows) > 0:
		view.first = parsePeriod(rows[0].GetGroup()["month"])
	default:
		view.first = view.last
	}
	return err
}

// parsePeriod returns the first date of a day, week or month as Usage names it.
func parsePeriod(name string) time.Time {
	start, _ := time.Parse(time.DateOnly[:min(len(name), len(time.DateOnly))], name) // the server wrote it
	return start
}

func (c *console) usagePage(v *visit) error {
	v.Section = "usage"
	view, err := c.newUsageView(v)
	if err != nil {
		return err
	}
	ask := func(orderBy string, limit int32, groupBy ...string) (*pb.UsageResponse, error) {
		return c.usage.Usage(v.ctx, selection.Copy(&pb.UsageRequest{GroupBy: groupBy, OrderBy: orderBy, Limit: limit}, view.selected))
	}
	period := periodFor(view.first, view.last)
	overTime, err := ask("", 100_000, period, "model")
	if err != nil {
		return err
	}
	v.readLocally()
	view.Total = overTime.GetTotal()
	view.Unpriced = overTime.GetUnpricedModels()
	view.Currency = overTime.GetCurrency()
	view.PricesDate = overTime.GetDefaultPricesDate()
	if overTime.GetTruncated() {
		v.noteCut("The chart is incomplete. Filter, or shorten the time range.")
	}
	view.Metric = metricNamed(cmp.Or(v.Param("metric"), defaultMetric(view.Total)))
	for _, by := range append([]string{"model", "requested_model", "agent", "prompt", "tool"}, labelDimensions...) {
		m := view.Metric
		if by == "tool" {
			m = metric{Name: "calls", orderBy: "tool_calls", of: func(u *pb.UsageRow) float64 { return float64(u.GetToolCalls()) }}
		}
		dimensions := []string{by}
		if by == "prompt" {
			dimensions = []string{"template", "template_version"}
		}
		reply, err := ask(m.orderBy, rowsPerBreakdown, dimensions...)
		if err != nil {
			return err
		}
		b := view.breakdown(by, m, dimensions, reply)
		if !b.hasNames() && (by == "prompt" || slices.Contains(labelDimensions, by)) {
			continue // no call states it
		}
		if by == "requested_model" {
			byModel := &view.Breakdowns[0]
			if b.hasSameCalls(byModel) {
				continue
			}
			byModel.HidesFailures = true
			b.By = "requested model"
		}
		if by == "service" {
			b.By = "application"
		}
		view.Breakdowns = append(view.Breakdowns, b)
	}
	view.Chart = view.chart(period, overTime.GetRows())
	c.addUsers(view)
	return v.show("usage", "Usage", view)
}

// addUsers ranks the users. A tenant may have more users than Usage can group, which does not fail the page.
func (c *console) addUsers(view *usageView) {
	m := view.Metric
	req := &pb.UsageRequest{GroupBy: []string{"user"}, OrderBy: m.orderBy, Limit: rowsPerBreakdown}
	reply, err := c.usage.Usage(view.v.ctx, selection.Copy(req, view.selected))
	if err != nil {
		view.v.warnings.add("The users are not shown: " + problem(err))
	}
	if b := view.breakdown("user", m, req.GroupBy, reply); b.hasNames() {
		view.Breakdowns = slices.Insert(view.Breakdowns, 0, b)
	}
}

func (u *usageView) breakdown(by string, m metric, dimensions []string, reply *pb.UsageResponse) breakdown {
	b := breakdown{By: by, Metric: m.Name, Truncated: reply.GetTruncated()}
	for _, row := range reply.GetRows() {
		if by == "tool" || u.IsBilled(row) { // another row has only tool invocations
			b.Rows = append(b.Rows, u.breakdownRow(row, dimensions, ratio(m.of(row), m.of(reply.Rows[0]))))
		}
	}
	return b
}

func (u *usageView) breakdownRow(row *pb.UsageRow, dimensions []string, share float64) breakdownRow {
	r := breakdownRow{figures: u.Figures(), Share: share}
	r.Link = r.To("sessions", groupFilter(u.v, u.selected, dimensions[0], row)...)
	for _, by := range dimensions {
		r.figures = r.of(row, groupFilter(u.v, u.selected, by, row)...)
		r.Name = row.Group[by]
	}
	if name := row.Group["template"]; name != "" { // sessions have no filter by version
		r.Name, r.Link = name+" "+r.Name, r.To("calls")
	}
	return r
}

func periodFor(first, last time.Time) string {
	switch days := last.Sub(first).Hours() / 24; {
	case days <= 100:
		return "day"
	case days <= 500:
		return "week"
	}
	return "month"
}

// A chart has a stacked column for each period. Its coordinates are shares of its size, from the top left.
type chart struct {
	Period  string
	Series  []string
	Columns []column
	// Ticks label the top, the middle and the bottom. They are absent if every column is empty.
	Ticks []string
}

type column struct {
	X, Width, Middle   float64
	Title, Label, Link string
	Blocks             []block
}

type block struct {
	Series    int
	Y, Height float64
}

// periods returns the start of each day, week or month of the range, and the end of the last.
func (u *usageView) periods(period string) []time.Time {
	start := u.first
	months, days := 0, 1
	switch period {
	case "week":
		start = start.AddDate(0, 0, -(int(start.Weekday())+6)%7)
		days = 7
	case "month":
		start = start.AddDate(0, 0, 1-start.Day())
		months, days = 1, 0
	}
	starts := []time.Time{start}
	for i := 1; !starts[i-1].After(u.last); i++ {
		starts = append(starts, start.AddDate(0, i*months, i*days))
	}
	return starts
}

func (u *usageView) chart(period string, rows []*pb.UsageRow) chart {
	ch := chart{Period: period}
	var models []string
	for _, row := range u.Breakdowns[0].Rows {
		if u.Metric.of(row.UsageRow) > 0 && len(models) < maxSeries {
			models = append(models, row.Name)
			ch.Series = append(ch.Series, cmp.Or(row.Name, "Not stated"))
		}
	}
	values := map[string][maxSeries + 1]float64{}
	totals := map[string]float64{}
	top := 0.0
	for _, row := range rows {
		name, value := row.GetGroup()[period], u.Metric.of(row)
		stack := values[name]
		series := slices.Index(models, row.GetGroup()["model"])
		if series < 0 {
			series = maxSeries
			if value > 0 && len(ch.Series) == maxSeries {
				ch.Series = append(ch.Series, "Other")
			}
		}
		stack[series] += value // #nosec G602 -- models has at most maxSeries names
		values[name] = stack
		totals[name] += value
		top = max(top, totals[name])
	}
	if top == 0 {
		return ch
	}
	top = roundUp(top)
	ch.Ticks = []string{u.Metric.format(top), u.Metric.format(top / 2), "0"}
	starts := u.periods(period)
	nameLayout, labelLayout := time.DateOnly, "Jan 2"
	if period == "month" {
		nameLayout, labelLayout = "2006-01", "Jan 2006"
	}
	n := len(starts) - 1
	every := (n + maxLabels - 1) / maxLabels
	for i, start := range starts[:n] {
		name := start.Format(nameLayout)
		col := column{
			X: (float64(i) + 0.15) / float64(n), Width: 0.7 / float64(n), Middle: (float64(i) + 0.5) / float64(n),
			Title: start.Format(labelLayout) + ": " + u.Metric.format(totals[name]) + " " + u.Metric.Name,
			Link:  u.between(start, starts[i+1]).To("calls"),
		}
		if i%every == every/2 {
			col.Label = start.Format(labelLayout)
		}
		y := 1.0
		for series, value := range values[name] {
			y -= value / top
			if value > 0 {
				col.Blocks = append(col.Blocks, block{series, max(y, 0), value / top})
			}
		}
		ch.Columns = append(ch.Columns, col)
	}
	return ch
}

// roundUp returns the top of an axis: the least of 2, 4, 6, 8 and 10 times a power of ten that is not below the value.
func roundUp(value float64) float64 {
	step := 2 * math.Pow(10, math.Floor(math.Log10(value)))
	return math.Ceil(value/step) * step
}
