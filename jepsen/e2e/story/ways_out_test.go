package story

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

// waysOut run in this order after every step. readOwners and callList may exclude a new session from those after them.
var waysOut = []func(*world){
	readContexts,
	readOwners,
	callList.read,
	sessionList.read,
	traceList.read,
	toolList.read,
	scoreList.read,
	langfuseTraceList.read,
	langfuseGenerationList.read,
	readTraces,
	readTotals,
	readRollups,
	readTableSums,
	readDownloads,
	readFailedSessions,
	readHealth,
	readCacheReport,
	readSessionsByCost,
	readScoreSources,
	readScoreFilters,
	readSearch,
	readWhy,
	readGraph,
	readRecall,
	readReturners,
	readForgotten,
	readSurvey,
	readScoreRule,
	readExtraction,
	readAlerts,
	readExperiments,
	readConsoleTexts,
	readPhotos,
	readReplays,
	readTry,
	readSenders,
	readExports,
	readShared,
	readSubjects,
	readDisks,
}

// readByID returns the reply about one record, or nil if there is none to compare. The record of a deleted session must
// not be found, and that of an archived one may be refused with that reason.
func (w *world) readByID(s *session, answer, path string) object {
	status, reply := w.request("GET", path, "")
	switch {
	case status == http.StatusOK:
		if w.count(s, answer, path, 1, !s.Gone()) {
			return decode(reply)
		}
	case s.State == Archived && strings.Contains(reply, "archived") && strings.Contains(reply, s.ids[0]):
	case status == http.StatusNotFound:
		w.count(s, answer, path, 0, !s.Gone())
	default:
		w.fail(s, answer, "refused", reply)
	}
	return nil
}

// transcript prints messages in OpenAI's form without what may vary: the formatting of arguments and empty members.
func transcript(messages ...object) string {
	return strings.Join(each(messages, func(m object) string {
		m = decode(encode(m))
		tools := each(m.list("tool_calls"), func(call object) string {
			return call.text("id") + " " + call.text("function.name") + " " + firstMarker(call.text("function.arguments"))
		})
		return fmt.Sprintf("%s%v%s: %s", m.text("role"), tools, m.text("tool_call_id"), m.text("content"))
	}), " | ")
}

func readContexts(w *world) {
	for _, s := range w.withText() {
		for _, c := range s.Calls() {
			if s.responseID(c) == "" {
				continue // the list of calls reports it
			}
			got := w.readByID(s, "context", "/v1/responses/"+s.responseID(c)+"/context")
			if got == nil {
				continue
			}
			output, _ := got["output"].(map[string]any)
			got["output"] = transcript(output)
			got["messages"] = transcript(got.list("messages")...)
			want := object{"messages": s.Stored(transcript(each(c.Input, openAIMessage)...))}
			if c.Error == "" {
				want["output"] = transcript(openAIMessage(c.Output))
			}
			w.fields(s, "context", callKey(c), got, want)
		}
	}
}

// readOwners checks that a conversation is one session with its key and its user.
func readOwners(w *world) {
	for _, s := range w.in(Live, Archived) {
		if len(s.ids) == 0 {
			continue // the list of calls reports it
		}
		stored := w.get("/v1/sessions/" + s.ids[0])
		got := object{
			"count": len(s.ids), "key": stored.text("metadata.session_key"),
			"user": cmp.Or(stored.text("metadata.user_id"), stored.text("metadata.user")),
		}
		if !w.fields(s, "session", s.Key, got, object{"count": 1, "key": s.key(), "user": s.User}) && !s.arrived {
			s.excluded = true
		}
	}
}

// readTraces follows the id of a listed trace to its spans and its calls.
func readTraces(w *world) {
	for _, s := range w.in() {
		t := s.Traces[s.Minute%len(s.Traces)]
		trace := w.readByID(s, "trace", "/v1/traces/"+s.traceID(t))
		if trace == nil {
			continue
		}
		steps := groupBy(trace.list("spans"), member("response_id"))
		for _, c := range t.Calls {
			w.count(s, "trace-step", callKey(c), min(1, len(steps[s.responseID(c)])), true)
		}
		want := each(slices.Concat(t.Calls, t.Trials), func(c *Call) row { return row{key: callKey(c)} })
		w.rows(s, "calls[trace_id]", w.pages("/v1/calls?trace_id="+s.traceID(t), "calls"), listedCallKey, want)
	}
}

func dailyTotals(s *session, f selection) (rows []row) {
	calls := slices.DeleteFunc(s.Calls(), func(c *Call) bool { return s.State == Erased && !s.folded || !f.matches(s, c.End) })
	for date, calls := range groupBy(calls, func(c *Call) string { return c.End.Format(time.DateOnly) }) {
		sum := Sum(calls...)
		rows = append(rows, row{key: date, fields: object{
			"calls": sum.Calls, "failed_calls": sum.Failed, "abandoned_calls": sum.Abandoned, "tool_calls": sum.Tools, "cost": sum.Cost,
			"prompt_tokens": sum.Prompt, "cached_tokens": sum.Cached, "completion_tokens": sum.Completion,
		}})
	}
	return rows
}

// readTotals checks that only an erasure changes a past day. A selection may lack expired sessions if it says so.
func readTotals(w *world) {
	compare := func(answer string, f selection, reply object, sessions []*session) {
		got := w.byOwner(reply.list("rows"), "group.requested_model")
		for _, s := range sessions {
			excused := s.folded && len(f) > 0 && strings.Contains(reply.text("warnings"), "lacks expired")
			if !excused {
				w.rows(s, answer, got[s], member("group.day"), dailyTotals(s, f))
			}
		}
	}
	const path = "/v1/usage?group_by=requested_model&group_by=day"
	compare("usage", nil, w.get(path), w.in())
	selections := w.selections()
	for _, f := range selections {
		compare("usage"+f.String(), f, w.get(path+f.query(nil)), w.in())
	}
	f := selections[len(selections)-1]
	compare("usage-command"+f.String(), f, decode(w.command(f.commandLine("usage --by requested_model,day")...)), w.in())
}

// readRollups checks that every grouping adds up to the rows that readTotals has compared with the model.
func readRollups(w *world) {
	sum := func(rows []object) object {
		total := object{}
		for _, figure := range []string{"calls", "failed_calls", "abandoned_calls", "total_tokens", "tool_calls", "cost"} {
			for _, r := range rows {
				total[figure] = total.number(figure) + r.number(figure)
			}
		}
		return total
	}
	want := sum(w.get("/v1/usage?group_by=model&group_by=day").list("rows"))
	for _, group := range []string{"user", "session", "month", "hour", "environment", "service", "requested_model", "call_metadata.team"} {
		reply := w.get("/v1/usage?group_by=" + group)
		total, _ := reply["total"].(map[string]any)
		w.fields(nil, "usage-by-"+group, "the rows", sum(reply.list("rows")), want)
		w.fields(nil, "usage-by-"+group, "the total", total, want)
	}
}

func readFailedSessions(w *world) {
	got := w.byOwner(w.pages("/v1/session-summaries?has_failed_step=true", "sessions"), "id")
	for _, s := range w.in(Live, Archived) {
		trait := ""
		for _, f := range []Feature{FailedRetrieval, FailedTool, Retry} {
			if slices.ContainsFunc(s.Turns, func(t Turn) bool { return t.Has(f) }) {
				trait = ":" + string(f)
			}
		}
		w.count(s, "failed-sessions"+trait, s.Key, len(got[s]), trait != "")
	}
}

// readHealth checks that the two periods of the health report add up to the traces that traceList has compared with the model.
func readHealth(w *world) {
	want, got := object{"traces": 0.0, "failed_traces": 0.0, "paused_traces": 0.0, "abandoned_traces": 0.0}, object{}
	for _, t := range w.pages("/v1/traces?without_content=true", "traces") {
		want["traces"] = want.number("traces") + 1
		if figure := t.text("outcome") + "_traces"; want[figure] != nil {
			want[figure] = want.number(figure) + 1
		}
	}
	report := w.get("/v1/usage/health?after=60d&time_zone=Asia/Kolkata")
	for _, point := range append(report.list("points"), report.list("previous_points")...) {
		for figure := range want {
			got[figure] = got.number(figure) + point.number(figure)
		}
	}
	w.fields(nil, "health", "the points", got, want)
}

func readCacheReport(w *world) {
	for _, s := range w.withText(Live, Archived) {
		sum := Sum(s.Calls()...)
		want := object{"total.cached_tokens": sum.Cached, "total.lost_tokens": sum.Lost}
		w.fields(s, "cache", s.Key, w.get("/v1/cache?requested_model="+s.Model), want)
	}
}

// readSearch searches for the markers of each session's messages, as its user and as another.
func readSearch(w *world) {
	roles := []string{"question", "tested-question", "answer", "draft", "argument"}
	for _, s := range w.withText(Live, Expired, Erased) {
		markers := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Texts)), func(m string) bool { return !slices.Contains(roles, s.Texts[m]) })
		other := Users[(slices.Index(Users, s.User)+1)%len(Users)]
		for _, user := range []string{s.User, other} {
			query := url.Values{"q": {strings.Join(markers, " ")}, "user": {user}, "matches_only": {"true"}}
			hits := each(w.pages("/v1/search?"+query.Encode(), "hits"), member("node"))
			hits = slices.DeleteFunc(hits, func(hit string) bool { return strings.Contains(hit, checkPrompt) }) // it quotes the answer
			for _, marker := range markers {
				found := groupBy(hits, func(hit string) bool { return strings.Contains(hit, marker) })[true]
				w.count(s, "search:"+s.Texts[marker], marker, len(found), user == s.User && !s.Gone())
			}
		}
	}
}

// readGraph checks that the graph of a live session has the documents of its last answer, and no text of a session that is gone.
func readGraph(w *world) {
	for _, s := range w.withText() {
		var markers []string
		for _, id := range s.ids {
			markers = append(markers, Markers(encode(w.readByID(s, "graph", "/v1/sessions/"+id+"/graph?limit=100")))...)
		}
		for _, r := range s.Documents(s.Traces[len(s.Traces)-1]) {
			if marker := firstMarker(r.Text); marker != "" {
				found := groupBy(markers, func(m string) bool { return m == marker })[true]
				w.count(s, "graph:document", marker, min(1, len(found)), !s.Gone() && s.State != Archived)
			}
		}
		for _, marker := range markers {
			if owner := w.owners[marker]; owner != nil && owner.Gone() {
				w.count(s, "graph:gone", marker, 1, false)
			}
		}
	}
}

// readWhy checks that the last answer leads to the messages and documents that it saw, and to no other session.
func readWhy(w *world) {
	for _, s := range w.withText() {
		last := s.Traces[len(s.Traces)-1]
		reply := w.readByID(s, "why", "/v1/nodes/"+s.responseID(last.Answer())+"/provenance")
		if reply == nil {
			continue
		}
		nodes := reply.list("nodes")
		if s.State == Archived {
			for _, r := range s.Documents(last) {
				w.count(s, "why:source", r.Source, min(1, len(groupBy(nodes, member("name"))[r.Source])), true)
			}
			continue
		}
		got := groupBy(nodes, markerIn("text"))
		texts := each(last.Answer().Input, func(m Message) string { return m.Text })
		for _, text := range append(texts, each(s.Documents(last), func(r Retrieved) string { return r.Text })...) {
			if marker := firstMarker(text); marker != "" {
				w.count(s, "why:"+s.Texts[marker], marker, len(got[marker]), true)
			}
		}
		for _, marker := range Markers(encode(nodes)) {
			if w.owners[marker] != s || s.Texts[marker] == "draft" {
				w.count(s, "why:unseen", marker, 1, false)
			}
		}
	}
}

// readRecall asks for each memory and the answer from which it derives. A memory outlives its session.
func readRecall(w *world) {
	for _, s := range w.in() {
		for _, t := range s.Traces {
			if !t.Has(Memory) {
				continue
			}
			trait := ""
			if s.quarantined && slices.ContainsFunc(s.Documents(t), func(r Retrieved) bool { return r.Source == BadSource }) {
				trait = ":quarantined"
			}
			recall := func(answer, text string, stored bool) {
				marker := firstMarker(text)
				block := w.post("/v1/recall", object{"q": marker, "user": s.User}).text("text")
				w.count(s, answer+trait, marker, strings.Count(block, marker), stored && trait == "")
				profile := w.post("/v1/recall", object{"q": marker, "user": s.User, "profile": true}).text("text")
				w.count(s, answer+"[profile]"+trait, marker, strings.Count(profile, marker), stored && trait == "")
			}
			recall("recall-memory", t.Memory, s.State != Erased)
			recall("recall-turn", t.Answer().Output.Text, s.State == Live)
			for answer, request := range map[string]object{
				"recall-memory[cues]":    {"q": cueOf(t), "user": s.User},
				"recall-memory[earlier]": {"q": "And?", "earlier_messages": []string{cueOf(t)}, "user": s.User},
			} {
				block, marker := w.post("/v1/recall", request).text("text"), firstMarker(t.Memory)
				w.count(s, answer+trait, marker, strings.Count(block, marker), s.State != Erased && trait == "")
			}
		}
	}
}

func readExperiments(w *world) {
	for _, s := range w.in() {
		for _, t := range s.Traces {
			if !t.Has(Experiment) {
				continue
			}
			var items, results []row
			if s.State != Erased {
				items = []row{{key: firstMarker(t.Answer().Output.Text)}}
				results = []row{{key: name(t), fields: object{
					"output": t.ExperimentOutput, "cost": Sum(t.Answer()).Cost, "scores.correct": scoreValue(t),
				}}}
			}
			trait := ""
			if s.orphaned {
				trait = ":orphaned"
			}
			query := "?dataset=" + name(t)
			w.rows(s, "dataset"+trait, w.get("/v1/dataset-items"+query).list("items"), markerIn("expected_output"), items)
			w.rows(s, "experiment"+trait, w.get("/v1/dataset-runs/"+name(t)+query).list("items"), member("item_id"), results)
		}
	}
}

// forbids reports whether a marker must be nowhere.
func (s *session) forbids(marker string) bool {
	return s.State == Erased || s.Masked && s.Texts[marker] == "address"
}

// readExports checks that the full export has every marker, and a user's export all of theirs and no others.
func readExports(w *world) {
	for _, user := range append([]string{""}, Users...) {
		answer := "user-export:"
		if user == "" {
			answer = "export:"
		}
		got := map[string]int{}
		for _, marker := range Markers(w.exportOf(user)) {
			got[marker] = 1
		}
		for _, s := range w.withText() {
			for marker, role := range s.Texts {
				if s.orphaned && role != "memory" {
					role = "orphaned"
				}
				switch {
				case s.forbids(marker) || user != "" && user != s.User:
					w.count(s, answer+role, marker, got[marker], false)
				case s.State == Live || role == "memory":
					w.count(s, answer+role, marker, got[marker], true)
				}
			}
		}
	}
}

// readDisks searches the files of every node for erased and masked text, after the erasure and at the end.
func readDisks(w *world) {
	if w.event != "erasure" && w.steps < len(w.story.Steps) {
		return
	}
	exported := w.call("GET", "/v1/export", "")
	var forbidden []string
	for _, s := range w.in() {
		for marker := range s.Texts {
			if s.forbids(marker) && !strings.Contains(exported, marker) { // readExports reports the others
				forbidden = append(forbidden, marker)
			}
		}
	}
	for _, node := range w.nodes {
		for marker, files := range must(remains.Find(w.ctx, node.DataDir(), forbidden)) {
			s := w.owners[marker]
			w.fail(s, "disk:"+s.Texts[marker], "extra", fmt.Sprint(marker, " is in ", files))
		}
	}
}
