package importer

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// wantTextsStored checks that a server has every text that was read from the chats at a path.
func wantTextsStored(t *testing.T, path string) {
	sources, done, err := Sources([]string{path}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = done() }()
	ignore := func(string, string, ...any) {}
	for _, s := range sources {
		var read []string
		err := (&reader{source: s, problem: ignore}).each(t.Context(), func(g Graph) error {
			if g.chat == nil || g.isLog() {
				return nil
			}
			for _, turn := range g.chat.Turns {
				read = append(read, turn.Text())
				for _, call := range turn.Calls {
					read = append(read, call.Node.Parameters)
				}
			}
			return nil
		})
		if err != nil || read == nil {
			continue
		}
		stored := map[string]bool{"": true}
		err = (&reader{source: s, problem: ignore}).eachStored(t, func(g Graph) error {
			for _, n := range slices.Concat(g.Shared, g.Nodes) {
				tool := n.GetToolInvocation()
				for _, text := range []string{
					n.GetPrompt().GetContent(), n.GetResponse().GetContent(), n.GetRecording().GetText(),
					tool.GetParameters(), tool.GetResult(), tool.GetError(),
				} {
					stored[text] = true
				}
			}
			return nil
		})
		if i := slices.IndexFunc(read, func(text string) bool { return !stored[text] }); i >= 0 {
			t.Errorf("%s: %q is not stored", s.Name, records.CutLong(read[i]))
		} else if err != nil {
			t.Error(err)
		}
	}
}

func TestEachTextOfTheSamplesIsStored(t *testing.T) {
	wantTextsStored(t, "testdata")
	wantTextsStored(t, samples.Fixtures(t))
}

func TestEachTextOfTheDataSetsIsStored(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: it imports the published data sets; make test-long runs it")
	}
	sets, err := os.ReadDir(samples.Published(t))
	if err != nil {
		t.Fatal(err)
	}
	for _, set := range sets {
		if set.IsDir() {
			wantTextsStored(t, filepath.Join(samples.Published(t), set.Name()))
		}
	}
}
