package clitest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

// listCommands has the command of each request that selects records, and the fields that have no flag of their name:
// FIELD=FLAG if it has another name, and FIELD alone for an argument or an option of the API that selects nothing.
var listCommands = map[protoreflect.Name]struct{ command, exceptions string }{
	"UsageRequest":                {"usage", "group_by=by"},
	"ListCallsRequest":            {"calls", ""},
	"ListToolInvocationsRequest":  {"tool-calls", ""},
	"ListTracesRequest":           {"traces", "trace_ids=trace edges=edge offset with_total with_graph with_turns neighbors_of without_content whole_texts"},
	"ListSessionSummariesRequest": {"session list", "has_failure=failed has_failed_step=failed conversation_only"},
	"ListScoresRequest":           {"score list", "response_id=response span_id=span run_id=run"},
	"ScoreSourcesRequest":         {"score sources", "labels=label name"},
	"GetCacheReportRequest":       {"cache", ""},
	"PeriodRequest":               {"changes", ""},
	"SearchRequest":               {"search", "session_metadata=metadata types=type group_by_session=sessions without_labels=release q"},
	"QueryRequest":                {"query", "node_type=type filters=filter"},
	"ListAuditRecordsRequest":     {"audit list", "credential_id=credential other_ids=id"},
	"ListMemoriesRequest": {
		"memory list", "include_superseded=superseded include_quarantined=quarantined pinned_only=pinned q offset session_key check_vectors",
	},
	// Spans have no command of their own. span_id and observation_type serve Langfuse's API.
	"ListSpansRequest": {"export", "with_content=text page_size page_token order_by offset with_total span_id observation_type"},
}

func TestEveryFieldOfAListRequestHasAFlag(t *testing.T) {
	tree := root.New(surroundings(nil, io.Discard, io.Discard))
	requests := listRequests()
	if len(requests) != len(listCommands) {
		t.Errorf("the API has %d list requests, and listCommands %d", len(requests), len(listCommands))
	}
	for _, request := range requests {
		list, ok := listCommands[request.Name()]
		cmd, _, err := tree.Find(strings.Fields(list.command))
		if !ok || err != nil {
			t.Errorf("%s needs a command in listCommands: %v", request.Name(), err)
			continue
		}
		flags := map[string]string{"session_id": "session", "session_key": "session", "tags": "tag", "trace_id": "trace"}
		for exception := range strings.FieldsSeq(list.exceptions) {
			field, flag, _ := strings.Cut(exception, "=")
			flags[field] = cmp.Or(flag, "-")
			if request.Fields().ByName(protoreflect.Name(field)) == nil {
				t.Errorf("%s has no field %s", request.Name(), field)
			}
		}
		for i := range request.Fields().Len() {
			field := string(request.Fields().Get(i).Name())
			flag := cmp.Or(flags[field], strings.ReplaceAll(field, "_", "-"))
			if flag != "-" && cmd.Flags().Lookup(flag) == nil {
				t.Errorf("%s has no --%s for %s.%s: add a row to cli/filters.go, or an exception", list.command, flag, request.Name(), field)
			}
		}
	}
}

// listRequests returns the public requests that take a time range, or a user and a page.
func listRequests() (requests []protoreflect.MessageDescriptor) {
	for message := range protoregistry.GlobalTypes.RangeMessages {
		d := message.Descriptor()
		has := func(name protoreflect.Name) bool { return d.Fields().ByName(name) != nil }
		isRequest := d.FullName().Parent() == "llm.memory.graph.v1" && strings.HasSuffix(string(d.Name()), "Request")
		selects := has("after") && has("before") || has("user") && has("page_token")
		if isRequest && selects {
			requests = append(requests, d)
		}
	}
	return requests
}

func TestFilterFlagsAgreeWithTheConsole(t *testing.T) {
	s := selectionServer{t, startDev(t, on(t.TempDir(), "--in-memory")...).api}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	// Call N takes N seconds.
	for i, fields := range []string{
		`"environment": "prod", "output": "yes", "documents": [{"source": "wiki", "text": "walnut"}]`,
		`"environment": "experiment", "output": "yes"`,
		`"error": "timeout"`,
	} {
		s.send("POST", "/v1/calls", fmt.Sprintf(`{"session_key": "mark%[1]d", "model": "mark%[1]d", "input": "ask mark%[1]d",
			"start_time": "2026-03-01T12:00:00Z", "end_time": "2026-03-01T12:00:0%[1]dZ", %s}`, i+1, fields))
	}
	expect := func(what, text, want string) {
		marks := regexp.MustCompile(`mark\d`).FindAllString(text, -1)
		slices.Sort(marks)
		if got := strings.ReplaceAll(strings.Join(slices.Compact(marks), ""), "mark", ""); got != want {
			t.Errorf("%s: got the calls %q, want %q", what, got, want)
		}
	}
	for _, tt := range []struct{ command, page, want string }{
		{"usage", "usage?days=all", "123"},
		{"calls", "calls?experiments=1", "123"},
		{"calls --exclude-environment experiment --exclude-asides", "calls?exclude_asides=1", "13"},
		{"session list --exclude-environment experiment", "sessions?", "13"},
		{"traces --exclude-environment experiment", "traces?limit=1&offset=1&without_content=1", "13"},
		{"traces --min-duration-ms 2000", "traces?experiments=1&min_duration_ms=2000", "23"},
		{"traces --outcome failed", "traces?outcome=failed", "3"},
		{"traces --failed-step mark3", "traces?failed_step=mark3", "3"},
		{"traces --failed=false --arrived-after 1d", "traces?experiments=1&failed=0", "12"},
		{"traces --requested-model mark3", "traces?requested_model=mark3", "3"},
		{"traces --model=", "traces?without=model", ""},
		{"export --table traces --text --source wiki", "traces?source=wiki", "1"},
	} {
		expect(tt.command, s.command(tt.command, nil), tt.want)
		expect(tt.page, s.get("/ui/"+tt.page, nil), tt.want)
	}
	for i, tt := range [][2]string{{"", "1"}, {"--exclude-environment=", "12"}, {"--exclude-environment prod", "2"}, {"--environment experiment", "2"}} {
		s.command(fmt.Sprintf("dataset collect set%d --failed=false %s", i, tt[0]), nil)
		expect("dataset collect "+tt[0], s.command(fmt.Sprintf("dataset items set%d -o csv", i), nil), tt[1])
	}
}
