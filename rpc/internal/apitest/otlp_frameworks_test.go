//test:norace-file

package apitest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
)

// The captures are described in testdata/otlp/README.md.
func TestOTLPFrameworksGiveTheirGraphInAnyOrder(t *testing.T) {
	t.Parallel()
	paths := must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp", "*", "expected.json")))
	if len(paths) == 0 {
		t.Fatal("no captures in testdata/otlp")
	}
	eachCaptureOf(t, paths, func(t *testing.T, c capture) {
		var want struct {
			Contexts      [][]string
			WholeRequests bool `json:"whole_requests"`
		}
		if err := json.Unmarshal(must[[]byte](t)(os.ReadFile(filepath.Join(filepath.Dir(c.files[0]), "expected.json"))), &want); err != nil {
			t.Fatal(err)
		}
		r := startNodes(t, 1)[0]
		r.ingest(c.requests...)
		_, nodes, _ := r.export()
		var contexts [][]string
		for id, n := range nodes {
			if tool := n.GetToolInvocation(); tool != nil && tool.GetResult()+tool.GetError() == "" {
				t.Errorf("%s is %s, without a result", tool.ToolName, tool.Status)
			}
			if n.GetResponse() == nil {
				continue
			}
			var lines []string
			for _, m := range r.contextMessages(id) {
				text, _ := m.(obj)["content"].(string)
				lines = append(lines, fmt.Sprint(m.(obj)["role"], ": ", text))
			}
			contexts = append(contexts, lines)
		}
		slices.SortFunc(contexts, func(a, b []string) int { return len(a) - len(b) })
		if diff := gocmp.Diff(want.Contexts, contexts); diff != "" {
			t.Errorf("contexts (-what the model received +got):\n%s", diff)
		}
		seeds := uint64(4)
		if want.WholeRequests { // higher seeds split requests, and some of those orders end with the warning `duplicate`
			seeds = 2
		}
		wantSameInAnyOrder(t, c.requests, c.want, seeds)
	})
}

// Google ADK's first telemetry schema reports a call in this way.
func TestOTLPAnInnerSpanJoinsItsLogRecordsWithTheOuterSpan(t *testing.T) {
	t.Parallel()
	parts := append(messageLogs(1, 3, "q", callsTools("c1")), eachSpan(chatSpan(1, 2, 1, "q", callsTools("c1")), chatSpan(1, 3, 2))...)
	for _, order := range [][]int{{0, 1, 2, 3}, {2, 0, 1, 3}, {1, 2, 3, 0}} {
		r := start(t)
		for range 2 {
			for _, i := range order {
				r.ingest(parts[i])
			}
			r.wantCounts(1, 1, 1, 1)
			r.web(nil).call("GET /v1/usage", "").want(200, `"total_tokens":"11"`)
		}
		r.checkState()
	}
}
