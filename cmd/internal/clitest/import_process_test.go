//go:build unix

package clitest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/start"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
)

func saveLog(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// graphWithoutIDs returns the graph of a server without its ids: each edge with the texts of its ends, sorted.
func graphWithoutIDs(t *testing.T, address string) []string {
	t.Helper()
	var all []string
	texts := make(map[string]string)
	for line := range bytes.Lines(exported(t, address)) {
		l, err := jsonl.Decode(bytes.TrimSpace(line))
		switch n, e := l.Node, l.Edge; {
		case err != nil:
			t.Fatal(err)
		case n.GetType() == pb.NodeType_NODE_TYPE_CONTEXT_ENTRY: // each earlier state of a completed answer leaves one
		case n != nil:
			call := n.GetToolInvocation()
			texts[n.Id] = fmt.Sprintf("%v(%.40s%s%s%s%.40s)", n.Type, n.GetPrompt().GetContent(), n.GetResponse().GetContent(),
				call.GetToolName(), call.GetStatus(), call.GetResult())
			all = append(all, texts[n.Id])
		case e != nil:
			all = append(all, fmt.Sprint(texts[e.FromNodeId], e.Type, texts[e.ToNodeId], e.Properties["success"]))
		}
	}
	slices.Sort(all)
	return all
}

// claudeLog is a log of Claude Code in which a response stands on several lines and a result follows its call.
func claudeLog(session, result string) (lines []string) {
	for i, message := range []string{
		`"user","message":{"role":"user","content":"List the files."}`,
		`"assistant","message":{"id":"m1","role":"assistant","content":[{"type":"thinking","thinking":"Hm."}]}`,
		`"assistant","message":{"id":"m1","role":"assistant","content":[{"type":"text","text":"Listing."}]}`,
		`"assistant","message":{"id":"m1","role":"assistant","content":[{"type":"tool_use","id":"t1","name":"ls","input":{}}]}`,
		`"user","message":{"role":"user","content":[{"type":"tool_result","tool_use_id":"t1","content":"` + result + `"}]}`,
		`"assistant","message":{"id":"m2","role":"assistant","content":[{"type":"text","text":"One file."}]}`,
		`"user","message":{"role":"user","content":"Thanks."}`,
	} {
		lines = append(lines, fmt.Sprintf(`{"sessionId":%q,"uuid":"u%d","parentUuid":"u%d","timestamp":"2026-03-01T09:00:0%[2]dZ","type":%[4]s}`+"\n",
			session, i, i-1, message))
	}
	return append(lines, `{"type":"summary","summary":"Files","leafUuid":"u0"}`+"\n")
}

func conversationLine(text string) string {
	return fmt.Sprintf(`{"messages":[{"role":"user","content":%q}]}`+"\n", text)
}

// growingLogsAddWhatIsNew imports files in each state that they pass through, and expects the graph of their last state.
func growingLogsAddWhatIsNew(t *testing.T, binary string) {
	stepwise := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir()}).Address()
	atOnce := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir()}).Address()
	path := filepath.Join(t.TempDir(), "log.jsonl")
	appended := func(lines ...string) (states []string) {
		for i, line := range lines {
			before := strings.Join(lines[:i], "")
			if i > 0 {
				states = append(states, before+line[:min(len(line)/2, 200)])
			}
			states = append(states, before+line)
		}
		return states
	}
	const hello, call = `{"role":"user","content":"Hello."}` + "\n", `{"role":"assistant","tool_calls":[{"id":"c","function":{"name":"f","arguments":"{}"}}]}` + "\n"
	a, b, c := conversationLine("a"), conversationLine("b"), conversationLine("c")
	for name, states := range map[string][]string{
		"Claude Code":            appended(claudeLog("6f1f0b52-9d0c-4b7e-8a55-0c8f4f1d2a01", "a.go")...),
		"a long result":          appended(claudeLog("6f1f0b52-9d0c-4b7e-8a55-0c8f4f1d2a02", strings.Repeat("x", 1_100_000))[:5]...)[6:],
		"no UUID":                appended(claudeLog("mine", "a.go")...),
		"conversations":          append(appended(a, a, b), b+c, c+b+a+a),
		"messages":               appended(hello, call, `{"role":"tool","tool_call_id":"c","content":"done"}`+"\n", `{"role":"assistant","content":"Done."}`+"\n"),
		"a document saved again": {"{\n\"messages\": [\n" + call + "]}", "{\n\"messages\": [\n" + call + "," + hello + "]}"},
	} {
		for _, text := range states {
			if out := execute(t, "", "import", saveLog(t, path, text), "--address", stepwise); out.code != exitOK || strings.Contains(out.err, "differs") {
				t.Fatalf("%s: %+v", name, out)
			}
		}
		if again := importedCounts(t, stepwise, path); again["created"]+again["updated"]+again["skipped"] != 0 {
			t.Errorf("%s: imported again: %v", name, again)
		}
		importedCounts(t, atOnce, path)
		if diff := cmp.Diff(graphWithoutIDs(t, atOnce), graphWithoutIDs(t, stepwise)); diff != "" {
			t.Fatalf("%s (-at once +stepwise):\n%s", name, diff)
		}
	}
	// Of two files that exist side by side, the longer is not a later state of the shorter.
	const question = `{"role":"user","content":"Well?"}` + "\n"
	short := saveLog(t, filepath.Join(t.TempDir(), "short.jsonl"), question)
	for _, address := range []string{stepwise, atOnce} {
		importedCounts(t, address, short)
		if out := mustAt(t, address, "import", short, saveLog(t, path, question+question)); !strings.Contains(out, "6 records created") {
			t.Errorf("two files: %s", out)
		}
	}
	// Another conversation that begins like a stored one is a session of its own.
	saveLog(t, path, hello+`{"role":"assistant","content":"Something else."}`+"\n")
	importedCounts(t, stepwise, path)
	importedCounts(t, atOnce, path)
	if diff := cmp.Diff(graphWithoutIDs(t, atOnce), graphWithoutIDs(t, stepwise)); diff != "" {
		t.Errorf("a common beginning (-at once +stepwise):\n%s", diff)
	}
}

// earlierImportsAreLeftAlone uses testdata/0.1.0, which has files and the export of what that release made of them.
func earlierImportsAreLeftAlone(t *testing.T, binary string) {
	address := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir()}).Address()
	dir := filepath.Join("testdata", "0.1.0")
	mustAt(t, address, "import", "--without-plugins", filepath.Join(dir, "export.jsonl"))
	before := exported(t, address)
	files, err := filepath.Glob(filepath.Join(dir, "files", "*"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	for _, file := range files {
		if r := execute(t, "", "import", "--strict", file, "--address", address); r.code != exitOK || !strings.Contains(r.out, "\n0 records created") {
			t.Errorf("%s: %+v", file, r)
		}
	}
	sameExport(t, before, exported(t, address))

	lines := claudeLog("6f1f0b52-9d0c-4b7e-8a55-0c8f4f1d2a01", "a.go")
	for name, tt := range map[string]struct {
		more             string
		created, updated int64
	}{
		"chats.jsonl":  {conversationLine("new"), 3, 0},      // a session, a prompt and an edge
		"claude.jsonl": {strings.Join(lines[4:7], ""), 5, 0}, // a second session, with a response, a prompt and their edges
	} {
		text, err := os.ReadFile(filepath.Join(dir, "files", name))
		if err != nil {
			t.Fatal(err)
		}
		got := importedCounts(t, address, saveLog(t, filepath.Join(t.TempDir(), name), string(text)+tt.more))
		if got["created"] != tt.created || got["updated"] != tt.updated || got["skipped"] != 0 {
			t.Errorf("%s after it has grown: %v", name, got)
		}
	}
}

// A lineWriter passes on what is written to it.
type lineWriter chan string

func (w lineWriter) Write(p []byte) (int, error) {
	w <- string(p)
	return len(p), nil
}

func (w lineWriter) await(t *testing.T, text string) {
	t.Helper()
	for deadline := time.After(2 * time.Minute); ; {
		select {
		case line := <-w:
			if strings.Contains(line, text) {
				return
			}
			t.Log(line)
		case <-deadline:
			t.Fatalf("no output with %q", text)
		}
	}
}

func followOutlastsTheServer(t *testing.T, binary string) {
	node, dir := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir()}), t.TempDir()
	saveLog(t, filepath.Join(dir, "a.jsonl"), conversationLine("a"))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, code, address := make(lineWriter, 100), make(chan int, 1), node.Address()
	go func() { code <- run(ctx, []string{"import", "--follow", dir, "--address", address}, nil, out, out) }()
	out.await(t, "3 records created")
	stopProcess(t, node)
	saveLog(t, filepath.Join(dir, "b.jsonl"), conversationLine("b")+conversationLine("c"))
	out.await(t, "retrying")
	_, port, _ := strings.Cut(address, ":")
	startProcess(t, server.Options{Binary: binary, DataDir: node.DataDir(), Args: []string{"--grpc-port", port}})
	out.await(t, "6 records created")
	interrupt()
	if got := <-code; got != exitOK {
		t.Errorf("exit code %d", got)
	}
}

func TestImportEndsWhenInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	stdin, writer := io.Pipe()
	defer func() { _ = writer.Close() }()
	go func() {
		_, _ = writer.Write([]byte("{")) // returns once the import is reading
		interrupt()
	}()
	if code := run(ctx, []string{"import", "--dry-run", "-"}, stdin, io.Discard, io.Discard); code != exitFailed {
		t.Errorf("while it waits for input: exit code %d", code)
	}
	busy := make(chan error)
	defer close(busy)
	if err := start.UntilInterrupted(ctx, func() error { return <-busy }); !errors.Is(err, context.Canceled) {
		t.Errorf("while it is busy: %v", err)
	}
}
