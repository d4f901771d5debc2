package operate

import (
	"os"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

func TestARestoreCopiesStandardInput(t *testing.T) {
	var r backups.Restore
	if _, err := locateSource(t.Context(), &cli.Program{Stdin: strings.NewReader("a backup")}, "-", &r); err != nil || r.Fetch == nil {
		t.Fatalf("got %+v, %v; want a source that is copied first", r, err)
	}
	file, err := r.Fetch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != "a backup" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestARestoreNamesEmptyInput(t *testing.T) {
	_, err := fetch(t.Context(), &cli.Program{Stdin: strings.NewReader("")}, "-", t.TempDir())
	if err == nil || !strings.Contains(err.Error(), "stdin is empty") {
		t.Errorf("got %v, want an error that names the empty input", err)
	}
}
