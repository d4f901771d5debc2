package apitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func (r *rig) importFile(text string, dryRun bool) importer.Summary {
	r.t.Helper()
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	return must[importer.Summary](r.t)(importer.Import(r.ctx(), graphgrpc.NewGraphTransferServiceClient(r.conn),
		[]importer.Source{{Name: "a.json", Open: open}}, importer.Options{
			Graph: graphgrpc.NewMemoryGraphServiceClient(r.conn), Memories: r.conn, DryRun: dryRun,
			Problem: func(p importer.Problem) { r.t.Error(p) },
		}))
}

// wantSameImport checks that a file gives the graph and the usage that live has, that a dry run counts the same, and that
// importing it again adds nothing on either server.
func wantSameImport(t *testing.T, live *rig, text string) {
	t.Helper()
	describe := func(r *rig) []string {
		lines := r.describeVisible()
		for i, line := range lines {
			lines[i] = sessionMetadataOfImport.ReplaceAllString(line, "")
		}
		usage := must[*pb.UsageResponse](t)(graphgrpc.NewUsageServiceClient(r.conn).Usage(r.ctx(), &pb.UsageRequest{}))
		if usage.GetTotal().GetCalls() == 0 {
			t.Error("usage counts no call")
		}
		return append(lines, usage.Total.String())
	}
	imported, want := startNodes(t, 1)[0], describe(live)
	dry, got := imported.importFile(text, true), imported.importFile(text, false)
	dry.Created = dry.Records()
	if got != dry {
		t.Errorf("got %+v, want the counts of the dry run, %+v", got, dry)
	}
	for _, r := range []*rig{imported, live} {
		if again := r.importFile(text, false); again.Created != 0 || again.Unchanged != got.Created {
			t.Errorf("importing again gives %+v, want nothing new", again)
		}
		if diff := gocmp.Diff(want, describe(r)); diff != "" {
			t.Errorf("(-live +imported):\n%.3000s", diff)
		}
	}
}

var sessionMetadataOfImport = regexp.MustCompile(`conversation_id:\S+ import_format:\S+ `)

//test:norace
func TestImportedSpansEqualLiveOnes(t *testing.T) {
	t.Parallel()
	captures := map[string][]string{}
	for _, file := range must[[]string](t)(filepath.Glob("testdata/otlp*/*/[0-9]*")) {
		captures[filepath.Dir(file)] = append(captures[filepath.Dir(file)], file)
	}
	for _, file := range must[[]string](t)(filepath.Glob("testdata/otlp-threads/*.pb")) {
		captures[file] = []string{file}
	}
	if len(captures) == 0 {
		t.Fatal("no captures in testdata")
	}
	for name, files := range captures {
		t.Run(name, func(t *testing.T) {
			live, text := startNodes(t, 1)[0], ""
			for _, req := range readRequests(t, files) {
				if _, _, err := live.tryExport(req); err != nil {
					t.Fatal(err)
				}
				text += string(must[[]byte](t)(protojson.Marshal(req))) + "\n"
			}
			wantSameImport(t, live, text)
		})
	}
}

func TestImportedRequestLogEqualsRecordedCalls(t *testing.T) {
	t.Parallel()
	live, text, history := startNodes(t, 1)[0], "", `{"role":"user","content":"Weather?"}`
	for i, content := range []string{`[{"type":"tool_use","id":"c","name":"wx","input":{"city":"Oslo"}}]`, `"Rain."`} {
		request := `{"model":"m","system":"Be brief.","messages":[` + history + `]}`
		response := fmt.Sprintf(`{"id":"msg_%d","type":"message","role":"assistant","model":"m","content":%s,"stop_reason":"max_tokens",`+
			`"usage":{"input_tokens":5,"cache_read_input_tokens":7,"output_tokens":3}}`, i, content)
		call := &pb.RecordCallRequest{}
		if err := protojson.Unmarshal([]byte(`{"session_key":"s","input":`+request+`,"output":`+response+`}`), call); err != nil {
			t.Fatal(err)
		}
		must[*pb.RecordCallResponse](t)(graphgrpc.NewCallServiceClient(live.conn).RecordCall(live.ctx(), call))
		text += `{"session_id":"s","request":` + request + `,"response":` + response + "}\n"
		history += `,{"role":"assistant","content":` + content + `},{"role":"user","content":[{"type":"tool_result","tool_use_id":"c","content":"wet"}]}`
	}
	wantSameImport(t, live, text)
}

func TestImportedLangfuseTraceEqualsIngestedOne(t *testing.T) {
	t.Parallel()
	compareLangfuseImport(t, "testdata/import/langfuse.json")
}

//test:norace
func TestPublishedLangfuseTracesImportAsTheyAreIngested(t *testing.T) {
	t.Parallel()
	for _, file := range must[[]string](t)(filepath.Glob(filepath.Join(samples.Published(t, "langfuse-traces"), "*.json"))) {
		t.Run(filepath.Base(file), func(t *testing.T) { compareLangfuseImport(t, file) })
	}
}

func TestPublishedLangfuseTracesCountEachToolOnce(t *testing.T) {
	t.Parallel()
	r := startNodes(t, 1)[0]
	for _, name := range []string{"koog-2025-08-26.trace.json", "beeai-2025-08-01.trace.json"} {
		text := must[[]byte](t)(os.ReadFile(filepath.Join(samples.Published(t, "langfuse-traces"), name)))
		r.importFile(string(text), false)
	}
	r.wantCountedTools(
		`ByeTool {"name": "Bob"} success 1014`,
		`HelloTool {"name": "Bob"} success 1011`,
		`OpenMeteoTool {"location_name": "Barcelona", "country": "Spain"} success 0`,
		`Wikipedia {"query": "Tourism in Barcelona"} success 0`,
	)
}

// compareLangfuseImport sends an exported trace to the ingestion API, and expects the same graph from importing the file.
func compareLangfuseImport(t *testing.T, file string) {
	var export struct {
		Trace        obj
		Observations []obj
	}
	text := must[[]byte](t)(os.ReadFile(file))
	if err := json.Unmarshal(text, &export); err != nil {
		t.Fatal(err)
	}
	var batch []obj
	for i, body := range append(export.Observations, export.Trace) {
		if metadata, isText := body["metadata"].(string); isText {
			body["metadata"] = json.RawMessage(metadata)
		}
		batch = append(batch, obj{"id": strconv.Itoa(i), "timestamp": export.Trace["timestamp"], "type": "observation-create", "body": body})
	}
	batch[len(batch)-1]["type"] = "trace-create"
	scores, _ := export.Trace["scores"].([]any)
	for _, score := range scores {
		body := score.(map[string]any)
		if metadata, isText := body["metadata"].(string); isText {
			body["metadata"] = json.RawMessage(metadata)
		}
		batch = append(batch, obj{"id": body["id"], "timestamp": body["timestamp"], "type": "score-create", "body": body})
	}
	live, body := startNodes(t, 1)[0], must[[]byte](t)(json.Marshal(obj{"batch": batch}))
	if _, reply := live.postOTLP("/api/public/ingestion", body, "Content-Type", "application/json"); !bytes.Contains(reply, []byte(`"errors":[]`)) {
		t.Fatalf("ingestion: %s", reply)
	}
	wantSameImport(t, live, string(text))
}

// TestEarlierImportIsNotDoubled begins with an export of what the importer made of the files when it wrote them as records.
func TestEarlierImportIsNotDoubled(t *testing.T) {
	t.Parallel()
	read := func(name string) string { return string(must[[]byte](t)(os.ReadFile("testdata/import/" + name))) }
	r := startNodes(t, 1)[0]
	r.importFile(read("earlier-export.jsonl"), false)
	for _, name := range []string{"langfuse.json", "traffic.jsonl"} {
		if got := r.importFile(read(name), false); got.Created != 0 || got.Responses == 0 {
			t.Errorf("%s: got %+v, want responses and nothing new", name, got)
		}
	}
	before, text := r.summarize().Counts["responses"], read("traffic.jsonl")
	grown := text + strings.NewReplacer("a1a1", "b2b2", "First", "Second").Replace(text)
	_, reports := chatRig{r}.importChats(grown, importer.Options{})
	if got, want := r.summarize().Counts["responses"]-before, strings.Count(text, "\n")-1; got != want {
		t.Errorf("the grown file added %d responses, want %d", got, want)
	}
	if strings.Count(reports, "skipped:") != 1 || !strings.Contains(reports, "without 1 message that is not dated") {
		t.Errorf("got %q, want a problem with the undated request of the stored session", reports)
	}
}

func TestImportedMemoriesAddUp(t *testing.T) {
	t.Parallel()
	r := start(t)
	const known = `{"namespace":"u","key":"a","text":"tea"}
{"type":"entity","name":"A","entityType":"person","observations":["one"]}
`
	r.importFile(known, false)
	text := strings.Replace(known, "one", "two", 1) + `{"namespace":"u","key":"a","text":"coffee"}
{"namespace":"u","key":"b","text":"expired","expires_at":"2001-01-01T00:00:00Z"}
{"type":"entity","name":"B","entityType":"person","observations":[]}
{"type":"entity","name":"B","entityType":"person","observations":[]}`
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	got, err := importer.Import(r.ctx(), graphgrpc.NewGraphTransferServiceClient(r.conn),
		[]importer.Source{{Name: "a.jsonl", Open: open}}, importer.Options{Memories: r.conn})
	want := importer.Summary{Files: 1, Memories: 6, Created: 1, Updated: 1, Unchanged: 2, Skipped: 2, SkippedMemories: 2}
	if got != want || err != nil {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
