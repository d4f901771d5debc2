//test:norace-file

package apitest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// consoleNuts are the texts of the calls of recordNuts.
var consoleNuts = []string{"walnut", "almond", "pecan"}

// recordNuts records three sessions, each with one scored call and its tool invocation, and returns their ids. The first two
// share a key and a user.
func recordNuts(w *webClient) (sessions []string) {
	for i, call := range []obj{
		{"session_key": "ticket", "session_metadata": obj{"user": "ada"}, "release": "v1", "end_time": "2018-11-04T02:30:00Z"},
		{"session_key": "ticket", "session_metadata": obj{"user_id": "ada"}, "end_time": "2018-11-04T03:30:00Z"},
		{"session_key": "other", "session_metadata": obj{"user": "bob", "team": "blue"}, "release": "v1", "end_time": "2018-11-06T12:00:00Z"},
	} {
		nut := consoleNuts[i]
		call["start_time"] = call["end_time"]
		call["call_id"] = fmt.Sprint("call-", i)
		call["input"] = "crack " + nut
		call["output"] = []any{obj{"role": "assistant", "content": nut, "tool_calls": []any{
			obj{"id": "t", "type": "function", "function": obj{"name": nut, "arguments": "{}"}},
		}}}
		done := must[*pb.RecordCallResponse](w.t)(w.calls().RecordCall(w.t.Context(), callRequest(w.t, call)))
		score := fmt.Sprintf(`{"name":"taste","value":1,"comment":%q,"response_id":%q,"timestamp":%q}`, nut, done.ResponseId, call["end_time"])
		w.call("POST /v1/scores", score).want(200)
		w.call("POST /v1/sessions/"+done.SessionId+"/close", "").want(200)
		sessions = append(sessions, done.SessionId)
	}
	return sessions
}

func (r webReply) wantNuts(want string) {
	r.t.Helper()
	found := slices.DeleteFunc(slices.Clone(consoleNuts), func(nut string) bool { return !strings.Contains(r.text, nut) })
	if got := strings.Join(found, " "); got != want {
		r.t.Errorf("%s shows %q, want %q", r.Request.URL, got, want)
	}
}

func TestConsoleListsShareOneSelection(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	sessions := recordNuts(w)
	// In this zone, November 4 began at 01:00, which is 03:00 UTC.
	open := func(path string) webReply {
		return w.call("GET /ui/"+path, "", "Cookie", "memory_graph_zone=America/Sao_Paulo").want(200)
	}
	for query, want := range map[string]string{
		"user=ada":                             "walnut almond",
		"user=ada&release=v1":                  "walnut",
		"user=bob&session=ticket":              "",
		"session=ticket":                       "walnut almond",
		"session_key=ticket":                   "walnut almond",
		"session=unknown":                      "",
		"session=" + sessions[0]:               "walnut",
		"session=" + sessions[1][:34]:          "almond",
		"session_id=" + sessions[2]:            "pecan",
		"metadata=team%3Dblue":                 "pecan",
		"without=release":                      "almond",
		"from=2018-11-04&to=2018-11-04":        "almond",
		"after=2018-11-04&before=2018-11-04":   "almond",
		"after=2018-11-03+23:45&to=2018-11-05": "almond",
		"before=2018-11-04T03:30:00Z":          "walnut",
		"to=2017-01-01":                        "",
		"after=2w":                             "",
	} {
		for _, page := range []string{"sessions?", "calls?", "tool-calls?", "scores?", "search?q=crack&type=prompt&"} {
			list := open(page + query)
			list.wantNuts(want)
			open(list.matches(`<a href="(calls[^"]*)"`)[0]).wantNuts(want) // in the navigation
		}
		for _, page := range []string{"usage?days=all&", "cache?days=all&"} {
			report := open(page + query)
			if want == "" {
				report.want(200, "No calls")
				continue
			}
			links := report.matches(fmt.Sprintf(`Model calls</dt><dd><a [^>]*href="([^"]*)">%d<`, len(strings.Fields(want))))
			if len(links) != 1 {
				t.Fatalf("%s%s does not count the calls %q", page, query, want)
			}
			open(links[0]).wantNuts(want)
		}
	}
	open("sessions?metadata=ticket").wantNuts("walnut almond")
	open("sessions?metadata=team+%3D+blue").wantNuts("pecan")
	open("usage?session=ticket").wantNuts("walnut almond")
	open("scores?after=2w&tag=a&tag=b").want(200, `name="after" value="2w"`, `type="hidden" name="tag" value="b"`, `href="scores?after=2w&amp;tag=a&amp;time_zone=America%2FSao_Paulo"`)
	w.call("GET /ui/calls?session=ticket&session_key=other", "").want(400, "two sessions")
}

func TestConsoleGroupsOfUsersLinkToTheirCalls(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	recordNuts(w)
	w.call("POST /v1/calls", `{"input":"q","output":"anonymous"}`).want(200)
	groups := w.page("calls?group_by=user")
	w.page(groups.matches(`href="([^"]*)" title="ada"`)[0]).without("anonymous").wantNuts("walnut almond")
	w.page(groups.matches(`href="([^"]*)" title=""`)[0], "anonymous").wantNuts("")
}

func TestConsoleSelectsMemoriesByUser(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i, entry := range []string{`"user":"ada"`, `"user_id":"ada"`, `"user":"bob"`} {
		w.call("POST /v1/memories", fmt.Sprintf(`{"namespace":["n"],"text":%q,"metadata":{%s}}`, consoleNuts[i], entry)).want(200)
	}
	w.page("memories?user=ada", "memories?namespace=n&amp;user=ada").without("only to the other pages").wantNuts("walnut almond")
	w.page("memories?user=bob&session=ticket", "only to the other pages").wantNuts("pecan")
}

func TestConsolePathsTakeKeysAndOwnIDs(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	sessions := recordNuts(w)
	w.page("sessions/other", "Timeline").wantNuts("pecan")
	w.page("sessions/"+sessions[0][:34], "Timeline").wantNuts("walnut")
	w.page("sessions/ticket", "<h1>Sessions").wantNuts("walnut almond")
	w.page("nodes/call-1").wantNuts("almond")
	for _, page := range []string{"sessions/unknown", "sessions/unknown/graph"} {
		w.call("GET /ui/"+page, "").want(404, "has the id or key").without("UUID")
	}
	w.submit("erasures", "kind", "session", "subject", "unknown").want(404, "No session has", `value="unknown"`)
}

func TestConsoleSaysThatScoresAreCut(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	session := "sessions/" + recordNuts(w)[2]
	w.page(session).without("shows only")
	for i := range 13 {
		w.call("POST /v1/scores", fmt.Sprintf(`{"name":"s%d","value":1,"call_id":"call-2"}`, i)).want(200)
	}
	w.page(session, "only its newest 10 scores", ">2 more<")
}

func TestConsoleMarksTheParametersThatAPageIgnores(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordOn("2018-01-10", "old", "walnut")
	values := map[string]string{
		"from": "2018-01-01", "to": "2018-01-31", "after": "2018-01-01", "before": "2018-01-31", "session": "walnut",
		"metadata": "a=b", "call_metadata": "a=b", "score": "x<1", "low_score": "x<1", "low": "<1&name=x",
		"group_by": "model", "outcome": "failed", "status": "failed", "type": "prompt", "order": "time",
		"review_score": "x&name=relevance",
	}
	for page := range strings.FieldsSeq("traces graph calls tool-calls sessions scores search health usage cache memories") {
		reply := w.page(page+"?usr=ada&without=colour", "ignored: usr", "ignored: without")
		reply.text = reply.matches(`(?s)id="filters"(.*?)type="hidden"`)[0]
		fields := reply.matches(` name="(\w+)"`)
		if len(fields) < 5 {
			t.Errorf("%s has only the fields %v", page, fields)
		}
		for _, name := range fields {
			w.page(page + "?" + name + "=" + cmp.Or(values[name], "1")).without("ignored: ")
		}
	}
	w.page("usage?model=new", "ignored: model")
	w.page("traces?model=a&model=b&user=a&user=b", "ignored: model", "ignored: user")
	w.page("traces?without=user", "ignored: without")
	w.page("traces?without=outcome", "ignored: without")
	w.page("traces?without=model&model=a", "ignored: without")
	w.page("traces?without=release&without=model&trace_id=x&time_zone=UTC").without("ignored: ")
	w.page("traces?tag=a&tag=b&metadata=a=b&metadata=c=d&after=2018-01-01T00:00:00Z").without("ignored: ")
}
