package apitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// exportFile returns the whole graph as `export` writes it.
func (r *rig) exportFile() string {
	lines := r.lines()
	edges := 0
	for _, line := range lines {
		if strings.HasPrefix(line, `{"edge"`) {
			edges++
		}
	}
	trailer := fmt.Sprintf(`{"end":{"nodes":%d,"edges":%d}}`, len(lines)-edges, edges)
	return `{"memory_graph_export":{"version":1}}` + "\n" + strings.Join(lines, "") + trailer + "\n"
}

func TestALaterExportAddsNothingToASessionThatHasOtherSubjectsNow(t *testing.T) {
	t.Parallel()
	ada := obj{"user_id": "ada"}
	for name, c := range map[string]struct {
		first, later obj
		isRefused    bool
	}{
		"the same user":       {ada, ada, false},
		"no user":             {obj{}, obj{}, false},
		"a second user":       {ada, obj{"user_id": "bob"}, true},
		"a visitor signed in": {obj{}, ada, true},
		"a private chat":      {ada, obj{"user_id": "ada", "memory": "off"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, target := startForgetful(t), startForgetful(t)
			source.record(obj{"session_key": "k", "session_metadata": c.first, "input": "My zebra is old.", "output": "Noted."})
			target.importText(source.exportFile(), importer.Options{})
			id := source.record(obj{"session_key": "k", "session_metadata": c.later, "input": "My giraffe is ill.", "output": "Noted."}).SessionId
			later := source.exportFile()

			skipped := target.importText(later, importer.Options{})
			if isAdded := strings.Contains(target.exportFile(), "giraffe"); isAdded == c.isRefused || (skipped > 0) != c.isRefused {
				t.Errorf("added: %v, with %d records skipped", isAdded, skipped)
			}
			if skipped := source.importText(later, importer.Options{}); skipped > 0 {
				t.Errorf("its own cluster skipped %d records", skipped)
			}
			fresh := startForgetful(t)
			for range 2 {
				if skipped := fresh.importText(later, importer.Options{}); skipped > 0 || !strings.Contains(fresh.exportFile(), id) {
					t.Errorf("a new cluster skipped %d records", skipped)
				}
			}
		})
	}
}

func TestAnExportOfAValueThatArrivedMaskedSurvivesAnImport(t *testing.T) {
	t.Parallel()
	source, target := startForgetful(t), startForgetful(t)
	source.record(obj{"session_metadata": obj{"owner": "[mail]"}, "input": "Hi.", "output": "Hello."})
	want := source.exportFile()
	target.importText(want, importer.Options{})
	if got := target.exportFile(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
