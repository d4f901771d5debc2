package rpc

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
		if want.WholeRequests { // higher seeds split requests, and some of those orders hit a limit in docs/OTLP.md
			seeds = 2
		}
		wantSameInAnyOrder(t, c.requests, c.want, seeds)
	})
}
