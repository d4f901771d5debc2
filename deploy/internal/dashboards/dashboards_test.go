package dashboards

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the dashboards")

func TestFilesAreCurrent(t *testing.T) {
	const dir = "../../grafana/dashboards"
	files, err := Files()
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if *update {
			if err := os.WriteFile(filepath.Join(dir, name), want, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(filepath.Join(dir, name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is not current (%v): run go test ./deploy/internal/dashboards -update", name, err)
		}
	}
	if stored, err := os.ReadDir(dir); err != nil || len(stored) != len(files) {
		t.Errorf("%s has %d files (%v), want the %d generated ones", dir, len(stored), err, len(files))
	}
}

func TestQueriesSelectTheCluster(t *testing.T) {
	got := query{expr: `rate($a_total{kind="x"}[]) / rate(@process_b[$__range])`}.promQL()
	want := `rate(memory_graph_a_total{` + selector + `,kind="x"}[$__rate_interval]) / rate(process_b{` + selector + `}[$__range])`
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
