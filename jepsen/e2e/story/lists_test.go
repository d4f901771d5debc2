package story

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
)

// list is a way out that returns rows. It is read whole, under each selection, and through its command.
type list struct {
	name, path, member, command string
	// owner is the path of the value by which world.owners finds an item's session.
	owner string
	key   func(object) string
	want  func(*session) []row
	// parameters has the list's own names for the filters that it supports; nil for the shared selection.
	parameters map[string]string
	// ignore, if not nil, selects the items that the model does not describe.
	ignore func(object) bool
	// essential is set if a session that arrives with wrong rows cannot be checked further.
	essential bool
}

var (
	callList = list{
		name: "calls", path: "/v1/calls?", member: "calls", command: "calls",
		owner: "model", key: listedCallKey, want: callRows, essential: true,
	}
	sessionList = list{
		name: "sessions", path: "/v1/session-summaries?", member: "sessions", command: "session list --totals",
		owner: "id", key: member("id"), want: sessionRows,
	}
	traceList = list{
		name: "traces", path: "/v1/traces?", member: "traces", command: "traces",
		owner: "session_id", key: member("trace_id"), want: traceRows,
	}
	toolList = list{
		name: "tools", path: "/v1/tool-invocations?", member: "tool_invocations",
		owner: "session_id", key: listedToolKey, want: toolRows,
	}
	scoreList = list{
		name: "scores", path: "/v1/scores?", member: "scores", command: "score list",
		owner: "comment", key: member("id"), want: scoreRows,
	}
	langfuseTraceList = list{
		name: "langfuse-traces", path: "/api/public/traces?", member: "data",
		owner: "id", key: member("id"), want: langfuseTraceRows,
		parameters: map[string]string{"user": "userId", "session_key": "sessionId", "after": "fromTimestamp", "before": "toTimestamp"},
	}
	langfuseGenerationList = list{
		name: "langfuse-generations", path: "/api/public/observations?type=GENERATION", member: "data",
		owner: "model", want: langfuseGenerationRows, ignore: isSecondReport,
		key:        func(o object) string { return cmp.Or(o.text("statusMessage"), fmt.Sprint(o.number("usage.output"))) },
		parameters: map[string]string{"user": "userId", "after": "fromStartTime", "before": "toStartTime"},
	}
)

func member(path string) func(object) string { return func(o object) string { return o.text(path) } }

func markerIn(path string) func(object) string {
	return func(o object) string { return firstMarker(o.text(path)) }
}

func firstMarker(text string) string { return markerPattern.FindString(text) }

// callKey identifies a call within its session by what every way in carries.
func callKey(c *Call) string { return cmp.Or(c.Error, fmt.Sprint(c.Completion)) }
func listedCallKey(o object) string {
	sentError := o.text("call_metadata.sent_error")
	if text, _ := o["call_metadata"].(string); text != "" { // an exported table has it as JSON
		sentError = decode(text).text("sent_error")
	}
	return cmp.Or(o.text("error"), sentError, o.text("completion_tokens"))
}

// start is the earliest time that the server knows of a call.
func (s *session) start(c *Call) time.Time {
	if s.lacks.Has(Latency) {
		return c.End
	}
	return c.Start
}

func (s *session) key() string {
	if s.lacks.Has(Key) {
		return ""
	}
	return s.Key
}

func callRows(s *session) []row {
	return each(s.Calls(), func(c *Call) row {
		r := row{key: callKey(c), at: c.End, fields: object{
			"response_id": s.responseID(c), "prompt_tokens": c.Prompt, "cached_tokens": c.Cached, "cost": Sum(c).Cost,
			"end_time": c.End, "latency_ms": int(c.End.Sub(s.start(c)).Milliseconds()), "failed": c.Failed(),
			"environment": s.Environment, "release": s.Release, "outcome": "succeeded",
		}}
		if c.Failed() {
			r.trait = ":failed"
			r.fields["outcome"] = "failed"
		} else if c.Cancelled {
			r.trait = ":cancelled"
			r.fields["outcome"] = "abandoned"
		} else if c.Streamed {
			r.trait = ":streamed"
		}
		return r
	})
}

func sessionRows(s *session) []row {
	sum := Sum(s.PaidCalls()...)
	fields := object{"usage.calls": sum.Calls, "usage.cost": sum.Cost}
	if !s.lacks.Has(Text) {
		checked := groupBy(s.Traces, func(t *Trace) bool { return t.Has(Check) })[true]
		fields["turns"] = len(s.Traces) + len(checked) // a check has a prompt of its own
	}
	return []row{{key: s.ids[0], at: s.Traces[0].Start, fields: fields}}
}

func traceRows(s *session) []row {
	return each(s.Traces, func(t *Trace) row {
		sum := Sum(slices.Concat(t.Calls, t.Trials)...)
		fields := object{
			"user": s.User, "session_key": s.key(), "environment": s.Environment, "release": s.Release,
			"failed": t.Failed(), "outcome": t.Outcome(), "response_id": s.responseID(t.Answer()),
			"usage.calls": sum.Calls, "usage.cost": sum.Cost, "usage.tool_calls": sum.Tools, "usage.scores.helpful.mean": 0,
		}
		if t.Has(Score) {
			fields["usage.scores.helpful.mean"] = scoreValue(t)
		}
		if s.State == Archived {
			fields["archived"] = true
		} else if !s.lacks.Has(Text) {
			fields["question"] = containing(t.Question)
			fields["answer"] = t.Answer().Output.Text
		}
		// A way in that has no retrieval steps knows nothing of the time before the first call.
		if !s.lacks.Has(Latency) && (len(t.Retrievals) == 0 || !s.lacks.Has(FailedRetrieval)) {
			fields["start_time"] = t.Start
			fields["duration_ms"] = int(t.End.Sub(t.Start).Milliseconds())
		}
		return row{key: s.traceID(t), at: t.Start, fields: fields}
	})
}

// listedToolKey identifies an archived invocation, which has no parameters, by its call and its name.
func listedToolKey(o object) string {
	return cmp.Or(firstMarker(o.text("parameters")), o.text("response_id")+o.text("tool_name"))
}

func toolRows(s *session) (rows []row) {
	for _, c := range s.Calls() {
		for _, run := range c.Output.Tools {
			fields := object{"tool_name": run.Name, "response_id": s.responseID(c), "status": "success"}
			if run.Failed {
				fields["status"] = "failed"
			}
			if !s.lacks.Has(ToolTime) {
				fields["duration_ms"] = int(run.End.Sub(run.Start).Milliseconds())
			}
			key := firstMarker(run.Query)
			if s.State == Archived {
				key = s.responseID(c) + run.Name
			}
			rows = append(rows, row{key: key, at: run.Start, fields: fields})
		}
	}
	return rows
}

func scoreRows(s *session) (rows []row) {
	for _, t := range s.Traces {
		if t.Has(Score) {
			fields := object{"value": scoreValue(t), "comment": t.Comment}
			if s.State == Archived {
				fields["comment"] = ""
			}
			rows = append(rows, row{key: name(t), at: t.End, fields: fields})
		}
	}
	return rows
}

func langfuseTraceRows(s *session) []row {
	return each(s.Traces, func(t *Trace) row {
		fields := object{"userId": s.User, "sessionId": s.key(), "release": s.Release, "totalCost": Sum(t.Calls...).Cost}
		return row{key: s.traceID(t), at: t.Start, fields: fields}
	})
}

func langfuseGenerationRows(s *session) []row {
	return each(s.Calls(), func(c *Call) row {
		fields := object{"endTime": c.End, "usage.total": c.Prompt + c.Completion, "calculatedTotalCost": Sum(c).Cost}
		return row{key: callKey(c), at: c.Start, fields: fields}
	})
}

// isSecondReport selects one of the two spans of a call that two instrumentations report. Both are listed, and only
// one may have the cost.
func isSecondReport(generation object) bool {
	if generation.text("statusMessage") != "" {
		return strings.HasPrefix(generation.text("id"), secondReport)
	}
	return generation.number("calculatedTotalCost") == 0
}

// selection is a set of filters, by their names in the API.
type selection map[string]string

// selections returns filters around one session, which changes with each step. The period begins just before that
// session's last turn, so it cuts a session and an hour, but no turn.
func (w *world) selections() []selection {
	all := []selection{{"user": w.story.Subject}}
	live := w.in(Live)
	if len(live) == 0 {
		return all
	}
	s := live[w.steps*7%len(live)]
	from := s.Traces[len(s.Traces)-1].Start.Add(-time.Second)
	return append(all,
		selection{"session_key": s.Key},
		selection{"environment": s.Environment},
		selection{"service": s.service()},
		selection{"after": from.Format(time.RFC3339), "before": from.Add(20 * day).Format(time.RFC3339)},
		selection{"user": s.User, "release": s.Release, "after": from.Add(-30 * day).Format(time.RFC3339)},
	)
}

func (f selection) String() string { return "[" + strings.Join(slices.Sorted(maps.Keys(f)), ",") + "]" }

func (f selection) matches(s *session, at time.Time) bool {
	values := map[string]string{"user": s.User, "session_key": s.key(), "environment": s.Environment, "release": s.Release, "service": s.service()}
	for name, value := range values {
		if want, ok := f[name]; ok && want != value {
			return false
		}
	}
	second := at.Format(time.RFC3339)
	return second >= f["after"] && (f["before"] == "" || second < f["before"])
}

// query returns the filters as URL parameters, under a list's own names if it has any. It is empty if one has no name.
func (f selection) query(names map[string]string) string {
	values := url.Values{}
	for name, value := range f {
		if names != nil && names[name] == "" {
			return ""
		}
		values.Set(cmp.Or(names[name], name), value)
	}
	return "&" + values.Encode()
}

// commandLine returns the arguments of a command with the filters as flags.
func (f selection) commandLine(command string) []string {
	return slices.Concat(strings.Fields(command), []string{"-o", "json", "--limit", "1000"}, f.flags())
}

func (f selection) flags() (args []string) {
	for name, value := range f {
		args = append(args, "--"+strings.TrimSuffix(name, "_key"), value)
	}
	return args
}

func (w *world) byOwner(items []object, path string) map[*session][]object {
	return groupBy(items, func(o object) *session {
		return w.owners[cmp.Or(firstMarker(o.text(path)), o.text(path), o.text("session_id"))]
	})
}

func (l list) byOwner(w *world, items []object) map[*session][]object {
	if l.ignore != nil {
		items = slices.DeleteFunc(items, l.ignore)
	}
	return w.byOwner(items, l.owner)
}

func (l list) rows(s *session) []row {
	if s.Gone() {
		return nil
	}
	return l.want(s)
}

func (l list) read(w *world) {
	var right []*session
	got := l.byOwner(w, w.pages(l.path, l.member))
	for _, s := range w.in() {
		switch ok := w.rows(s, l.name, got[s], l.key, l.rows(s)); {
		case ok:
			right = append(right, s)
		case !ok && l.essential && !s.arrived:
			s.excluded = true
		}
	}
	// A selection is checked only for the sessions whose rows are right without it.
	compare := func(answer string, f selection, items []object) {
		got := l.byOwner(w, items)
		for _, s := range right {
			w.rows(s, answer+f.String(), got[s], l.key, l.selected(s, f))
		}
	}
	selections := w.selections()
	for _, f := range selections {
		if query := f.query(l.parameters); query != "" {
			compare(l.name, f, w.pages(l.path+query, l.member))
		}
	}
	if f := selections[len(selections)-1]; l.command != "" {
		compare(l.name+"-command", f, decode(w.command(append(f.commandLine(l.command), "--all", "--limit", "20")...)).list(l.member))
	}
	if slices.Contains([]string{"calls", "traces", "scores"}, l.name) {
		f := selections[w.steps%len(selections)]
		if key, named := f["session_key"]; named && !slices.ContainsFunc(right, func(s *session) bool { return s.key() == key }) {
			f = selections[0] // an imported chat has no key, and the command refuses an unknown one
		}
		lines := strings.Lines(w.command(append([]string{"export", "--text", "--table", l.name}, f.flags()...)...))
		compare(l.name+"-table", f, each(slices.Collect(lines), decode))
	}
}

func (l list) selected(s *session, f selection) (keys []row) {
	for _, r := range l.rows(s) {
		if f.matches(s, r.at) {
			keys = append(keys, row{key: r.key})
		}
	}
	return keys
}
