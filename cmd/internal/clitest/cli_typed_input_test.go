package clitest

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestConditionsThatCannotMatchAreRefused(t *testing.T) {
	f := startFake(t)
	t.Setenv(cli.AddressVariable, f.address)
	for line, want := range map[string]string{
		"query --filter status=fail":                        "success, failed",
		"query --filter status=busy --type tool":            "no node can match",
		"query --filter tool_name=a --filter model=b":       "no node can match",
		"query --filter metadata.a=b --type prompt":         "no node can match",
		"query --type agent --session " + storySession:      "no node can match",
		"query --filter model=":                             "empty",
		"query --filter model=a --filter model=b":           "twice",
		"query --filter latency_ms>5 --filter latency_ms<6": "no node can match",
		"query --filter total_tokens<0":                     "no node can match",
		"query --after 1d --before 7d":                      "range is empty",
		"query --after 1d --before 24h":                     "range is empty",
		"query --session=":                                  "id is empty",
		"export --session=":                                 "id is empty",
		"calls --user=":                                     "the user is empty",
		"export --user a --subject k=v":                     "--subject and --user cannot be used together",
		"backup restore x --data-dir y --until 9999-01-01":  "between 1970 and 2261",
	} {
		if r := execute(t, "", strings.Fields(line)...); r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%s: got %+v, want a usage error with %q", line, r, want)
		}
	}
	if r := execute(t, "", "events", "--session", storySession); r.code != exitFailed || !strings.Contains(r.err, "NotFound") {
		t.Errorf("events of an unknown session: got %+v", r)
	}
	f.must(t, "query", "--filter", "status=FAILED", "--filter", "duration_ms>5", "--filter", "duration_ms<7", "--filter", "metadata.a=")
}

// The command line has its own copy of the statuses. The graph lists its own when it refuses one.
func TestStatusListsMatchTheGraph(t *testing.T) {
	for _, tt := range []struct {
		node  *pb.Node
		known []string
	}{
		{&pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "a", Status: "?"}}}, cli.AgentStatuses},
		{&pb.Node{NodeData: &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{ResponseId: "r", ToolName: "t", Status: "?"}}}, cli.ToolStatuses},
	} {
		if err := graph.CheckNode("node", tt.node); err == nil || !strings.HasSuffix(err.Error(), " "+strings.Join(tt.known, ", ")) {
			t.Errorf("got %v, want the statuses %v", err, tt.known)
		}
	}
}

// createdID runs a command that creates a record, and returns its id in upper case.
func createdID(t *testing.T, s *devServer, args ...string) string {
	t.Helper()
	var record struct{ ID string }
	if err := json.Unmarshal([]byte(s.must(t, append(args, "-o", "json")...)), &record); err != nil {
		t.Fatal(err)
	}
	return strings.ToUpper(record.ID)
}

func TestGeneratedIDsWorkInUpperCase(t *testing.T) {
	s := startDev(t, append([]string{"--in-memory"}, free...)...)
	session := createdID(t, s, "session", "create")
	prompt := createdID(t, s, "node", "add-prompt", "--session", session, "--content", "question")
	response := createdID(t, s, "node", "add-response", "--prompt", prompt, "--content", "answer", "--idempotency-key", "k")
	tool := createdID(t, s, "node", "add-tool", "--response", response, "--name", "search")
	parent := createdID(t, s, "template", "create", "--name", "a", "--text", "a")
	template := createdID(t, s, "template", "create", "--name", "b", "--text", "b", "--parent", parent)
	edge := createdID(t, s, "edge", "create", "--from", response, "--to", prompt, "--type", "references")
	for _, args := range [][]string{
		{"node", "get", prompt}, {"node", "get", tool, prompt}, {"edge", "list", prompt}, {"template", "get", template},
		{"session", "show", session}, {"events", "--session", session}, {"edge", "delete", edge}, {"node", "delete", tool},
	} {
		if out := s.must(t, args...); !strings.Contains(out, strings.ToLower(args[len(args)-1])) {
			t.Errorf("%v: got %s", args, out)
		}
	}
	s.must(t, "template", "instantiate", template, "--session", session)

	// An id that a client chose is case-sensitive, and wins over its lower-case form.
	file := filepath.Join(t.TempDir(), "agent.json")
	writeFile(t, file, asUTF16(`{"id": "`+prompt+`", "agent": {"name": "namesake"}}`))
	s.must(t, "node", "create", "--file", file)
	if out := s.must(t, "node", "get", prompt); !strings.Contains(out, "namesake") {
		t.Errorf("got %s, want the agent", out)
	}
}

func TestMemberNames(t *testing.T) {
	f := startMembers(t)
	f.status.Members = append(f.status.Members, &pb.ClusterMember{Id: "n10-0000000a"}, &pb.ClusterMember{Id: "n3-0000000b"})
	for _, verb := range []string{"remove", "promote", "demote", "transfer-leader", "snapshot"} {
		for _, name := range []string{"n1", "N1", "N1-00000001"} {
			r := execute(t, "", "cluster", verb, name)
			if got := f.asked[len(f.asked)-1].(interface{ GetNodeId() string }).GetNodeId(); r.code != exitOK || got != "n1-00000001" {
				t.Errorf("%s %s: sent %q: %+v", verb, name, got, r)
			}
		}
		r := execute(t, "", "cluster", verb, "n3")
		if r.code != exitFailed || !strings.Contains(r.err, "n3-00000003 (unreachable), n3-0000000b") {
			t.Errorf("%s with an ambiguous name: got %+v", verb, r)
		}
	}
}

func TestKeyFilesFromWindows(t *testing.T) {
	dir := t.TempDir()
	apiKey, archiveKey := filepath.Join(dir, "api.key"), filepath.Join(dir, "archive.key")
	writeFile(t, apiKey, "\ufeff"+goodSecret+"\r\n")
	vault := startHere(t, nil, "vault-server", "--addr", "127.0.0.1:0", "--data-dir", filepath.Join(dir, "vault"), "--api-key-file", apiKey)
	writeFile(t, apiKey, asUTF16(goodSecret+"\r\n"))
	writeFile(t, archiveKey, asUTF16(strings.Repeat("ab", 32)+"\r\n"))
	signing := filepath.Join(dir, "signing.key")
	mustRun(t, "plugin", "key", signing)
	for _, name := range []string{signing, signing + ".pub"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, name, asUTF16(strings.ReplaceAll(string(text), "\n", "\r\n")))
	}
	if _, err := administer.ReadPrivateKey(&cli.Program{}, signing); err != nil {
		t.Error(err)
	}
	s := startDev(t, on(filepath.Join(dir, "data"), "--vault-url", "http://"+readyFields(readyLine(vault.out.String()))["http"], "--vault-api-key-file", apiKey,
		"--archive-key-file", archiveKey, "--plugin-keys", signing+".pub")...)
	session := createdID(t, s, "session", "create")
	s.must(t, "node", "add-prompt", "--session", session, "--content", "question")
	s.must(t, "archive", "now", session)

	out := s.must(t, "session", "show", session)
	if !strings.Contains(out, "  archived  ") || !strings.Contains(out, "archive restore") || strings.Contains(out, "nothing yet") {
		t.Errorf("an archived session: got %s", out)
	}
}

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	r := execute(t, "", args...)
	if r.code != exitOK {
		t.Fatalf("%q: %+v", args, r)
	}
	return r.out
}

func TestBackupDirectories(t *testing.T) {
	dir := t.TempDir()
	s := startDev(t, on(t.TempDir())...)
	refused := func(want string, args ...string) {
		t.Helper()
		if r := execute(t, "", args...); r.code != exitFailed || !strings.Contains(r.err, want) {
			t.Errorf("%v: got %+v, want %q", args, r, want)
		}
	}
	restore := func() []string { return []string{"backup", "restore", dir, "--data-dir", t.TempDir()} }
	refused("no backups", restore()...)
	refused("no such file", "backup", "list", filepath.Join(dir, "typo"))

	for _, name := range []string{"monday.mgb", "friday"} {
		s.must(t, "session", "create")
		s.must(t, "backup", "create", "-o", filepath.Join(dir, name))
	}
	writeFile(t, filepath.Join(dir, "notes.txt"), "not a backup")
	for _, verb := range []string{"list", "verify"} {
		if out := mustRun(t, "backup", verb, dir); !strings.Contains(out, "monday.mgb") || !strings.Contains(out, "friday") || strings.Contains(out, "notes") {
			t.Errorf("%s: got %s", verb, out)
		}
	}
	if out := mustRun(t, restore()...); !strings.Contains(out, "friday and 0 increments") {
		t.Errorf("got %s, want the latest backup", out)
	}
	for range 2 {
		s.must(t, "session", "create")
		s.must(t, "backup", "follow", "--once", "--dir", dir)
	}
	if out := mustRun(t, restore()...); !strings.Contains(out, "and 1 increment\n") {
		t.Errorf("got %s, want the increment too", out)
	}

	other := startDev(t, on(t.TempDir())...)
	other.must(t, "backup", "create", "-o", filepath.Join(dir, "other.mgb"))
	mustRun(t, "backup", "verify", dir)
	refused("different cluster histories", restore()...)
	writeFile(t, filepath.Join(dir, "other.mgb"), "truncated")
	refused("other.mgb", restore()...)
}

func TestAnInterruptedStreamNamesTheReason(t *testing.T) {
	removed, err := status.New(codes.Unavailable, "node was removed").WithDetails(&errdetails.ErrorInfo{Reason: "NODE_REMOVED"})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	surroundings(nil, nil, &out).ReportLostStream("", "n1:50051", removed.Err())
	if !strings.HasPrefix(out.String(), "n1:50051 ended the stream: node was removed") {
		t.Errorf("got %s", &out)
	}
}
