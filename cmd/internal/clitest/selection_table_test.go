package clitest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// selectableCalls has one call for each session. Call N happens on March N, and its texts and its score have "markN".
var selectableCalls = []string{
	1: `"session_key": "ticket", "session_metadata": {"user_id": "ada", "team": "red"}, "environment": "prod", "release": "v1", "tags": ["a", "b"]`,
	2: `"session_key": "ticket", "session_metadata": {"user_id": "ada", "team": "red"}, "environment": "prod", "release": "v2", "tags": ["a"]`,
	3: `"session_key": "chat", "session_metadata": {"user": "ada", "team": "blue"}, "environment": "test", "release": "v1"`,
	4: `"session_key": "other", "session_metadata": {"user": "bob"}, "environment": "prod"`,
	5: `"session_key": "anonymous"`,
}

// selectionTable maps selections, as parameters of the HTTP API, to the calls that they select.
var selectionTable = map[string]string{
	"":                                    "12345",
	"session_key=ticket":                  "12",
	"session_id=FIRST":                    "1",
	"user=ada":                            "123",
	"user=bob":                            "4",
	"user=eve":                            "",
	"user=ada&session_key=chat":           "3",
	"user=bob&session_key=chat":           "",
	"user=ada&release=v1":                 "13",
	"metadata[team]=red":                  "12",
	"metadata[team]=":                     "45",
	"environment=prod":                    "124",
	"release=":                            "45",
	"tags=a":                              "12",
	"tags=a&tags=b":                       "1",
	"after=2026-03-02&before=2026-03-04":  "23",
	"after=2026-03-02&before=2026-03-02":  "2",
	"session_key=ticket&after=2026-03-02": "2",
	"after=2026-03-04T12:00:00Z":          "45",
	"after=2026-03-03 20:00&time_zone=Asia/Tokyo": "345",
}

// A selectionReader is one list in one interface. lacks matches the selections that it has no parameters for.
type selectionReader struct {
	read        func(list string, selection url.Values) string
	list, lacks string
}

func TestOneSelectionGivesTheSameRecordsThroughEveryInterface(t *testing.T) {
	s := selectionServer{t, startDev(t, on(t.TempDir(), "--in-memory")...).api}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	first := s.record()
	const labels = "metadata|environment|release|tags"
	const dates = "after=[-0-9]+($|[& ])"
	readers := []selectionReader{
		{s.grpc, "UsageService/ListCalls", dates},
		{s.grpc, "TraceService/ListTraces", dates},
		{s.get, "/v1/calls?", ""},
		{s.get, "/v1/traces?", ""},
		{s.get, "/v1/scores?", ""},
		{s.get, "/v1/session-summaries?", ""},
		{s.get, "/v1/usage?group_by=model&", ""},
		{s.get, "/v1/search?q=walnut&", "metadata|=$"},
		{s.post, "/v1/calls:query", ""},
		{s.command, "calls -o json", ""},
		{s.command, "traces -o json", ""},
		{s.command, "score list -o json", ""},
		{s.command, "session list --sort calls -o json", ""},
		{s.command, "usage --by model", ""},
		{s.command, "search walnut", ""},
		{s.command, "query -o json", labels},
		{s.command, "export", labels + "|after"},
		{s.console, "/ui/calls?", ""},
		{s.console, "/ui/sessions?", ""},
		{s.console, "/ui/search?q=walnut&", ""},
		{s.langfuse, "/api/public/traces?", "session_id|metadata|time_zone|=$|before=2026-03-02"},
		{s.mcp, "get_session", "^($|user=[a-z]+$|after)|" + labels},
	}
	for text, want := range selectionTable {
		for _, r := range readers {
			if r.lacks != "" && regexp.MustCompile(r.lacks).MatchString(text) {
				continue
			}
			selection, err := url.ParseQuery(strings.Replace(text, "FIRST", first, 1))
			s.check(err)
			marks := regexp.MustCompile(`mark\d`).FindAllString(r.read(r.list, selection), -1)
			slices.Sort(marks)
			if got := strings.ReplaceAll(strings.Join(slices.Compact(marks), ""), "mark", ""); got != want {
				t.Errorf("%s with %q: got the calls %q, want %q", r.list, text, got, want)
			}
		}
	}
}

// A selectionServer translates a selection for each interface, and returns the reply as text.
type selectionServer struct {
	t       *testing.T
	address string
}

func (s selectionServer) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// record stores selectableCalls. It closes the first session, so that its key continues in a second, and returns its id.
func (s selectionServer) record() (first string) {
	for n := 1; n < len(selectableCalls); n++ {
		fill := strings.NewReplacer("MARK", fmt.Sprint("mark", n), "TIME", fmt.Sprintf("2026-03-%02dT12:00:00Z", n)).Replace
		call := &pb.RecordCallResponse{}
		reply := s.send("POST", "/v1/calls", fill(`{"call_id": "MARK", "model": "MARK", "input": "ask MARK", "output": "walnut MARK",
			"start_time": "TIME", "end_time": "TIME", `+selectableCalls[n]+"}"))
		s.check(protojson.Unmarshal([]byte(reply), call))
		s.send("POST", "/v1/scores", fill(`{"name": "helpful", "value": 1, "call_id": "MARK", "timestamp": "TIME"}`))
		if n == 1 {
			first = call.SessionId
			s.send("POST", "/v1/sessions/"+first+"/close", "{}")
		}
	}
	return first
}

func (s selectionServer) send(method, path, body string) string {
	req, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.address+path, strings.NewReader(body))
	s.check(err)
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Accept", "application/json, text/event-stream")
	reply, err := http.DefaultClient.Do(req)
	s.check(err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil || reply.StatusCode != http.StatusOK {
		s.t.Errorf("%s %s: %s %.300s %v", method, path, reply.Status, text, err)
	}
	return string(text)
}

func (s selectionServer) get(path string, selection url.Values) string {
	return s.send("GET", path+selection.Encode(), "")
}

func (s selectionServer) post(path string, selection url.Values) string {
	return s.send("POST", path, s.asJSON(selection))
}

func (s selectionServer) asJSON(selection url.Values) string {
	fields := map[string]any{}
	for name, values := range selection {
		switch name {
		case "tags":
			fields[name] = values
		case "metadata[team]":
			fields["metadata"] = map[string]string{"team": values[0]}
		default:
			fields[name] = values[0]
		}
	}
	text, err := json.Marshal(fields)
	s.check(err)
	return string(text)
}

func (s selectionServer) grpc(method string, selection url.Values) string {
	conn, err := cluster.Dial(s.address)
	s.check(err)
	defer conn.Close()
	var req, reply proto.Message = &pb.ListCallsRequest{}, &pb.ListCallsResponse{}
	if method == "TraceService/ListTraces" {
		req, reply = &pb.ListTracesRequest{}, &pb.ListTracesResponse{}
	}
	s.check(protojson.Unmarshal([]byte(s.asJSON(selection)), req))
	s.check(conn.Invoke(s.t.Context(), "/llm.memory.graph.v1."+method, req, reply))
	return fmt.Sprint(reply)
}

// renamed returns a selection with other names, given as pairs of the old and the new one, and its metadata as key=value.
func renamed(selection url.Values, pairs ...string) url.Values {
	other := url.Values{}
	for name, values := range selection {
		if name == "metadata[team]" {
			other.Set("metadata", "team="+values[0])
		} else {
			other[strings.NewReplacer(pairs...).Replace(name)] = values
		}
	}
	return other
}

func (s selectionServer) command(line string, selection url.Values) string {
	args := append(strings.Fields(line), "--address", s.address)
	for name, values := range renamed(selection, "session_id", "session", "session_key", "session", "tags", "tag", "_", "-") {
		for _, value := range values {
			args = append(args, "--"+name+"="+value)
		}
	}
	r := execute(s.t, "", args...)
	if r.code != exitOK {
		s.t.Errorf("%q: %+v", args, r)
	}
	return r.out
}

func (s selectionServer) console(path string, selection url.Values) string {
	selection = renamed(selection, "session_id", "session", "session_key", "session", "tags", "tag")
	if selection.Has("release") && selection.Get("release") == "" {
		selection.Set("without", "release")
	}
	return s.get(path, selection)
}

func (s selectionServer) langfuse(path string, selection url.Values) string {
	return s.get(path, renamed(selection, "session_key", "sessionId", "user", "userId", "after", "fromTimestamp", "before", "toTimestamp"))
}

func (s selectionServer) mcp(tool string, selection url.Values) string {
	if !selection.Has("user") { // a tool reads a user's session only for that user, and the table names only Ada's
		selection.Set("user", "ada")
	}
	arguments := s.asJSON(renamed(selection, "session_id", "session", "session_key", "session"))
	return s.send("POST", "/mcp", fmt.Sprintf(`{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": %q, "arguments": %s}}`, tool, arguments))
}
