package improve

import (
	"io"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func TestARowThatOverwritesAnotherGetsAWarning(t *testing.T) {
	for rows, want := range map[string]string{
		"a,One?\nb,Two?\n":                 "",
		"a,One?\na,One?\n":                 "",
		"a,One?\nb,Two?\na,Six?\nb,Ten?\n": `warning: 2 rows overwrite an earlier row with the same id, first "a" in line 4` + "\n",
	} {
		var stderr strings.Builder
		c := cli.InProcess(nil, io.Discard, io.Discard)
		c.Stderr = &stderr
		open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("id,input\n" + rows)), nil }
		file := ItemFile{Source: importer.Source{Name: "cases.csv", Open: open}, MaxBytes: 1000, MaxRows: 10}
		if _, err := readItems(t.Context(), c, "d", file); err != nil || stderr.String() != want {
			t.Errorf("%q: got %q (%v), want %q", rows, stderr.String(), err, want)
		}
	}
}
