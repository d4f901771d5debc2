//test:norace-file

package apitest

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

const importSamples = "../../importer/testdata"

// importPath imports a file or a directory, and returns the summary and the notes on versions.
func (r chatRig) importPath(path string) (summary importer.Summary, notes []string) {
	r.t.Helper()
	sources, done, err := importer.Sources([]string{path}, nil)
	must[int](r.t)(0, err)
	defer func() { must[int](r.t)(0, done()) }()
	o := importer.Options{Graph: graphgrpc.NewMemoryGraphServiceClient(r.conn), Memories: r.conn, Namespace: []string{"facts"}}
	o.Note = func(n importer.Note) {
		if strings.Contains(n.Reason, twoVersions) || strings.Contains(n.Reason, notStored) {
			notes = append(notes, n.String())
		}
	}
	summary = must[importer.Summary](r.t)(importer.Import(r.t.Context(), graphgrpc.NewGraphTransferServiceClient(r.conn), sources, o))
	return summary, notes
}

// storedMessages returns the sorted sessions, prompts, responses and tool invocations, without ids and times.
func (r chatRig) storedMessages() (all []string) {
	r.t.Helper()
	export, _ := r.exportAs(&pb.ExportRequest{})
	for _, part := range export {
		for _, n := range part.Nodes {
			switch data := n.NodeData.(type) {
			case *pb.Node_Session:
				all = append(all, "session")
			case *pb.Node_Prompt:
				all = append(all, "prompt "+data.Prompt.Content)
			case *pb.Node_Response:
				all = append(all, fmt.Sprint("response ", data.Response.Content, " ", data.Response.TokenUsage.GetTotalTokens()))
			case *pb.Node_ToolInvocation:
				tool := data.ToolInvocation
				all = append(all, fmt.Sprint("tool ", tool.ToolName, tool.Parameters, tool.GetResult(), tool.GetError()))
			}
		}
	}
	slices.Sort(all)
	return all
}

// wantImportedOnce checks that the summary counts what the server creates, and that a second import adds nothing.
func wantImportedOnce(t *testing.T, path string) {
	r := chatRig{startNodes(t, 1)[0]}
	first, _ := r.importPath(path)
	before := r.storedMessages()
	if first.Created != first.Records() || first.Unchanged != 0 {
		t.Errorf("the first import read %d records: %+v", first.Records(), first)
	}
	second, notes := r.importPath(path)
	if second.Created+second.Updated != 0 || second.Unchanged != first.Records() || second.Skipped != first.Skipped || notes != nil {
		t.Errorf("got %+v and %q after %+v", second, notes, first)
	}
	if diff := cmp.Diff(before, r.storedMessages()); diff != "" {
		t.Errorf("the second import changed the messages (-before +after):\n%.2000s", diff)
	}
}

func TestEverySampleIsImportedOnce(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"shapes", "misread"} {
		for _, path := range must[[]string](t)(filepath.Glob(filepath.Join(importSamples, pattern, "*"))) {
			if name := filepath.Base(path); filepath.Ext(name) != ".golden" && name != "export.jsonl" {
				t.Run(name, func(t *testing.T) { wantImportedOnce(t, path) })
			}
		}
	}
}

func TestEveryDataSetIsImportedOnce(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow: it imports the published data sets; make test-long runs it")
	}
	for _, set := range must[[]os.DirEntry](t)(os.ReadDir(samples.Published(t))) {
		if set.IsDir() {
			t.Run(set.Name(), func(t *testing.T) { wantImportedOnce(t, samples.Published(t, set.Name())) })
		}
	}
}

// wantGrownLikeWhole imports a log after each step of some lines. Then it imports shorter states again, if the log
// has the ids by which they are recognized.
func wantGrownLikeWhole(t *testing.T, path string, step int, hasIDs bool) {
	whole := chatRig{startNodes(t, 1)[0]}
	whole.importPath(path)
	grown := chatRig{startNodes(t, 1)[0]}
	log := filepath.Join(t.TempDir(), filepath.Base(path))
	lines := bytes.SplitAfter(must[[]byte](t)(os.ReadFile(path)), []byte("\n"))
	for end := step; end < len(lines)+step; end += step {
		must[int](t)(0, os.WriteFile(log, bytes.Join(lines[:min(end, len(lines))], nil), 0o600))
		grown.importPath(log)
	}
	for end := len(lines) / 2; hasIDs && end < min(len(lines), len(lines)/2+3); end++ {
		must[int](t)(0, os.WriteFile(log, bytes.Join(lines[:end], nil), 0o600))
		grown.importPath(log)
	}
	if diff := cmp.Diff(whole.storedMessages(), grown.storedMessages()); diff != "" {
		t.Errorf("the messages differ (-whole +grown):\n%.1500s", diff)
	}
}

func TestALogThatGrowsAddsOnlyItsNewMessages(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"shapes/*.jsonl", "shapes/rows.csv", "misread/*.jsonl"} {
		for _, path := range must[[]string](t)(filepath.Glob(filepath.Join(importSamples, pattern))) {
			name := filepath.Base(path)
			if name == "rows.jsonl" { // its sessions differ: see TestRunsThatWereImportedBeforeTheyInterleavedStayInOneSession
				continue
			}
			hasIDs := slices.Contains([]string{"claude.jsonl", "codex.jsonl", "gemini-cli.jsonl", "pi.jsonl", "rows.csv"}, name)
			t.Run(name, func(t *testing.T) { wantGrownLikeWhole(t, path, 1, hasIDs) })
		}
	}
}

func TestPublishedLogsThatGrowAddOnlyTheirNewMessages(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("slow: it imports the published data sets; make test-long runs it")
	}
	for _, path := range must[[]string](t)(filepath.Glob(filepath.Join(samples.Published(t), "*", "*.jsonl"))) {
		lines := bytes.Count(must[[]byte](t)(os.ReadFile(path)), []byte("\n"))
		t.Run(filepath.Base(path), func(t *testing.T) { wantGrownLikeWhole(t, path, 1+lines/13, false) })
	}
}
