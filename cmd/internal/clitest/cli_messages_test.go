package clitest

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

func TestAdviceNamesOnlyARelatedCommand(t *testing.T) {
	for _, c := range []struct {
		code             codes.Code
		reason, resource string
		// want is empty if the advice must name no command or flag.
		want string
	}{
		{codes.NotFound, "NOT_FOUND", "session", "session list"},
		{codes.NotFound, "NOT_FOUND", "node", "memory-graph query"},
		{codes.NotFound, "NOT_FOUND", "memory", "memory list"},
		{codes.NotFound, "NOT_FOUND", "policy", "archive policy list"},
		{codes.NotFound, "NOT_FOUND", "erasure", "erase list"},
		{codes.NotFound, "NOT_FOUND", "template", "template list"},
		{codes.NotFound, "NOT_FOUND", "model", ""},
		{codes.AlreadyExists, "ALREADY_EXISTS", "node", "node get"},
		{codes.AlreadyExists, "ALREADY_EXISTS", "dataset item", ""},
		{codes.Aborted, "STALE_REVISION", "node", "node get"},
		{codes.Aborted, "STALE_REVISION", "job", ""},
		{codes.Aborted, "MEMORY_CHANGED", "", "memory get"},
		{codes.FailedPrecondition, "LEGAL_HOLD", "session", "archive list --held"},
		{codes.FailedPrecondition, "FAILED_PRECONDITION", "", ""},
		{codes.ResourceExhausted, "REPLY_TOO_LARGE", "", "--limit"},
		{codes.ResourceExhausted, "POLICIES", "", ""},
		{codes.OutOfRange, "EVENTS_TRIMMED", "", "memory-graph events"},
		{codes.OutOfRange, "LOG_COMPACTED", "", ""},
		{codes.Unavailable, "INDEX_BUILDING", "", ""},
	} {
		s, err := status.New(c.code, "refused").WithDetails(
			&errdetails.ErrorInfo{Reason: c.reason}, &errdetails.ResourceInfo{ResourceType: c.resource})
		if err != nil {
			t.Fatal(err)
		}
		got := cli.Explain(s.Err())
		wantAll(t, got, c.want)
		namesCommand := strings.Contains(got, "memory-graph") || strings.Contains(got, "--")
		if c.want == "" && namesCommand {
			t.Errorf("%s about %q has unrelated advice:\n%s", c.reason, c.resource, got)
		}
	}
}

func TestAnUnexpectedArgumentIsNotCalledACommand(t *testing.T) {
	for command, want := range map[string]string{
		"backup create monday.mgb": "to name a file, use: -o monday.mgb",
		"export graph.jsonl":       "to name a file, use: -o graph.jsonl",
		"stats now":                `memory-graph stats takes no arguments, but got "now"`,
	} {
		r := execute(t, "", strings.Fields(command+" --address 127.0.0.1:0")...)
		if r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%s: got %+v, want a usage error with %q", command, r, want)
		}
	}
}

func TestMessagesAboutOneSession(t *testing.T) {
	t.Chdir(t.TempDir())
	s := startDev(t, on(t.TempDir())...)
	run := func(args ...string) string {
		t.Helper()
		r := execute(t, "", append(args, "--address", s.api)...)
		if r.code != exitOK {
			t.Fatalf("%v: %+v", args, r)
		}
		return strings.Join(strings.Fields(r.out+r.err), " ")
	}
	id := regexp.MustCompile(`[0-9a-f-]{36}`).FindString(run("session", "create"))

	held := run("archive", "hold", id, "--reason", "case 12")
	wantAll(t, held, id, "legal hold case 12")
	if strings.Contains(held, "nodes") {
		t.Errorf("hold printed the counts of an archive that does not exist: %s", held)
	}
	wantAll(t, run("archive", "release", id), id, "legal hold none")

	wantAll(t, run("export", "-o", "csv"), "warning: -o names a file here", "csv: 1 node, 0 edges")
	wantAll(t, run("backup", "create", "-o", "json"), "warning: -o names a file here", "1 node (1 session)")
	for _, file := range []string{"csv", "json"} {
		if _, err := os.Stat(file); err != nil {
			t.Error(err)
		}
	}
	if got := run("export", "-o", "./csv"); strings.Contains(got, "warning") {
		t.Errorf("a path is no format, but got %q", got)
	}
}
