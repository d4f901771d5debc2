package faults

import (
	"os"
	"path/filepath"
	"testing"
)

func TestARefusalNamesItsFile(t *testing.T) {
	folder := t.TempDir()
	file := filepath.Join(folder, "meta.json")
	for output, want := range map[string]bool{
		"ended:\nmemory-graph: " + file + " is damaged\n":      true,
		"ended:\nopened " + file + "\nmemory-graph: damaged\n": false,
		"ended:\nmemory-graph: " + folder + " is damaged\n":    false,
		"ended:\npanic: out of range\nopen(" + file + ")\n":    false,
	} {
		if got := refusesByName(output, folder); got != want {
			t.Errorf("%q: got %v", output, got)
		}
	}
}

func TestASnapshotIsUnderWayUntilItsEndIsTold(t *testing.T) {
	const begins, ends = "raft: starting snapshot up to: index=7\n", "raft: snapshot complete up to: index=7\n"
	for output, want := range map[string]bool{"": false, begins: true, begins + ends: false, begins + ends + begins: true} {
		if got := inSnapshot(output); got != want {
			t.Errorf("%q: got %v", output, got)
		}
	}
}

// The nodes use the disks round-robin, and leave nothing on them.
func TestNodesTakeTheDisksInTurn(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	r := &Rig{config: Config{Disks: []string{a, b}}}
	for node, want := range []string{a, b, a} {
		folder, err := r.disk(node, t.TempDir())
		if err != nil || filepath.Dir(folder) != want {
			t.Fatalf("node %d has %q, %v; want a folder in %s", node, folder, err, want)
		}
		if err := os.Mkdir(filepath.Join(folder, "store"), 0o700); err != nil {
			t.Fatalf("node %d has no folder of its own: %v", node, err)
		}
	}
	if err := r.closeDisks(); err != nil {
		t.Fatal(err)
	}
	for _, disk := range r.config.Disks {
		if left, err := os.ReadDir(disk); len(left) > 0 || err != nil {
			t.Errorf("%s still has %v, %v", disk, left, err)
		}
	}
}
