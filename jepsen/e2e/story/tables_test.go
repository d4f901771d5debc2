package story

import (
	"fmt"
	"slices"
	"strings"
)

// table returns the rows of an exported table.
func (w *world) table(name string, flags ...string) []object {
	lines := strings.Lines(w.command(append([]string{"export", "--table", name}, flags...)...))
	return each(slices.Collect(lines), decode)
}

// sumColumns adds up the figures that tables share with usage.
func sumColumns(rows []object) object {
	sum := object{}
	for _, column := range []string{"prompt_tokens", "cached_tokens", "completion_tokens", "cost"} {
		total := 0.0
		for _, r := range rows {
			total += r.number(column)
		}
		sum[column] = total
	}
	return sum
}

// readTableSums checks that each table adds up to what was sent, and to usage without the totals of expired sessions.
func readTableSums(w *world) {
	var usage []object
	for _, name := range []string{"calls", "traces", "spans"} {
		hasAsides := name == "calls"
		usage = w.get(fmt.Sprint("/v1/usage?group_by=session&exclude_asides=", !hasAsides)).list("rows")
		usage = slices.DeleteFunc(usage, func(r object) bool { return r.text("group.session") == "" })
		rows := w.tableByArrival(name)
		w.fields(nil, name+"-table-sum", "usage", sumColumns(rows), sumColumns(usage))
		got := w.byOwner(rows, "session_id")
		for _, s := range w.in() {
			var sent Totals
			switch {
			case s.Gone():
			case hasAsides:
				sent = Sum(s.PaidCalls()...)
			default:
				sent = Sum(s.Calls()...)
			}
			want := object{"prompt_tokens": sent.Prompt, "cached_tokens": sent.Cached, "completion_tokens": sent.Completion, "cost": sent.Cost}
			w.fields(s, name+"-table-sum", s.Key, sumColumns(got[s]), want)
		}
	}
	got := w.byOwner(w.tableByArrival("scores"), "session_id")
	counted := w.byOwner(usage, "group.session")
	for _, s := range w.in(Live, Archived) {
		sum := sumScores(groupBy(got[s], member("name"))["helpful"])
		w.fields(s, "scores-table-sum", s.Key, sum, sumScores(each(scoreRows(s), func(r row) object { return r.fields })))
		count := 0.0
		for _, r := range counted[s] {
			count += r.number("scores.helpful.count")
		}
		w.fields(s, "scores-table-sum", "usage", sum, object{"count": count})
	}
}

func sumScores(rows []object) object {
	total := 0.0
	for _, r := range rows {
		total += r.number("value")
	}
	return object{"count": len(rows), "value": total}
}

// tableByArrival returns a table as two consecutive nightly exports would, which divide it at the arrival of one row.
func (w *world) tableByArrival(name string) []object {
	page := w.get(fmt.Sprintf("/v1/calls?limit=%d", 1+w.steps)).list("calls")
	if len(page) == 0 {
		return w.table(name)
	}
	midnight := page[len(page)-1].text("arrived_at")
	return append(w.table(name, "--arrived-before", midnight), w.table(name, "--arrived-after", midnight)...)
}
