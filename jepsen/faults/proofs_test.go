package faults

import (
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
