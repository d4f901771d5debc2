package clitest

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

// idFlagsOfReads returns each flag of a read whose name or help says that it takes an id, as `COMMAND --FLAG`.
func idFlagsOfReads(cmd *cobra.Command) (found []string) {
	takesID := regexp.MustCompile(`^(session|response|call|trace|span|run|diff|node) |\bid\b`)
	path := strings.TrimPrefix(cmd.CommandPath(), "memory-graph ")
	isRead := cmd.Flags().Lookup("consistency") != nil || slices.Contains([]string{"audit list", "events", "export"}, path)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if isRead && strings.HasPrefix(f.Value.Type(), "string") && takesID.MatchString(f.Name+" "+f.Usage) {
			found = append(found, path+" --"+f.Name)
		}
	})
	for _, sub := range cmd.Commands() {
		found = append(found, idFlagsOfReads(sub)...)
	}
	return found
}

// idsOfCall records a scored call in a session of its own. It returns, by flag, the record's id and the application's.
func (s selectionServer) idsOfCall(digit string) map[string][2]string {
	fill := strings.NewReplacer("#", digit).Replace
	post := func(path, body string) (ids struct {
		ID       string
		Session  string `json:"session_id"`
		Response string `json:"response_id"`
		Run      struct{ ID string }
	},
	) {
		s.check(json.Unmarshal([]byte(s.send("POST", path, fill(body))), &ids))
		return ids
	}
	trace, span := strings.Repeat(digit, 32), strings.Repeat(digit, 16)
	post("/v1/traces", `{"resourceSpans": [{"scopeSpans": [{"spans": [{"traceId": "`+trace+`", "spanId": "`+span+`", "attributes": [
		{"key": "gen_ai.operation.name", "value": {"stringValue": "chat"}}, {"key": "session.id", "value": {"stringValue": "chat-#"}},
		{"key": "gen_ai.response.id", "value": {"stringValue": "call-#"}}]}]}]}]}`)
	call := post("/v1/calls", `{"session_key": "chat-#", "call_id": "call-#", "input": "walnut #", "usage": {"input_tokens": #000},
		"documents": [{"source": "page-#", "text": "walnut #"}],
		"output": {"role": "assistant", "content": "walnut", "tool_calls": [{"id": "t#", "function": {"name": "f", "arguments": "{}"}}]}}`)
	post("/v1/calls", `{"call_id": "task-#", "trace_id": "task-trace-#", "input": "walnut task #", "output": "walnut",
		"environment": "experiment"}`)
	post("/v1/scores", `{"name": "helpful", "value": 0.#, "trace_id": "`+trace+`", "span_id": "`+span+`"}`)
	post("/v1/datasets", `{"name": "set"}`)
	run := post("/v1/dataset-runs", `{"run": {"dataset": "set", "name": "run-#"}}`).Run
	post("/v1/scores", `{"name": "passed", "value": 1, "run_id": "`+run.ID+`"}`)
	s.command("export --session "+call.Session, nil) // for the audit log
	session, response := [2]string{call.Session, fill("chat-#")}, [2]string{call.Response, fill("call-#")}
	return map[string][2]string{
		"session": session, "exclude-session": session, "id": session, "response": response, "diff": response,
		"trace": {trace, response[1]}, "span": {span, response[1]}, "run": {run.ID, fill("run-#")},
		"experiment-trace": {fill("task-trace-#"), fill("task-#")},
	}
}

func TestEveryIDFlagOfAReadTakesTheApplicationsID(t *testing.T) {
	s := selectionServer{t: t, address: startDev(t, on(t.TempDir(), "--in-memory")...).api}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	s.command("audit reads on", nil)
	ids, others := s.idsOfCall("1"), s.idsOfCall("2")
	s.command("audit reads off", nil)
	// These take only the application's name, or an id for which it has none.
	exempt := []string{
		"score list --call-id", "search --agent", "audit list --credential", "events --after", "dataset export --format", "why --only-source",
		"erase finish --erase", "erase finish --keep", // they take the ids that the erasure lists
	}
	arguments := map[string]string{
		"context": "call-2", "trace": "call-1", "search": "walnut", "recall": "walnut --min-relevance 0", "score sources": "helpful",
		"export": "--table traces", "audit list": "--method Export",
	}
	times := regexp.MustCompile(`\d{4}-\d\d-\d\d[T ][\d:.]+`)
	flags := idFlagsOfReads(root.New(&cli.Program{}))
	for _, line := range flags {
		command, flag, _ := strings.Cut(line, " --")
		if slices.Contains(exempt, line) {
			continue
		}
		read := func(id string) string {
			args := append(strings.Fields(command+" "+arguments[command]), "--"+flag, id, "--address", s.address)
			return times.ReplaceAllString(execute(t, "", args...).out, "")
		}
		want := read(ids[flag][0])
		selects := command == "changes" || want != read(others[flag][0]) // a change needs many calls
		if want == "" || !selects {
			t.Errorf("%s: the test's records do not show what it selects: %q", line, want)
		}
		if got := read(ids[flag][1]); got != want {
			t.Errorf("%s %s: got\n%s\nwant\n%s", line, ids[flag][1], got, want)
		}
	}
	if len(flags) < 25 {
		t.Errorf("found only the flags %q", flags)
	}
}
