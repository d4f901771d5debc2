package faults

import (
	"path/filepath"
	"slices"
	"testing"
	"time"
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

// TestEachTurnHasItsGap, once, and that of another fault in the same round is not lost.
func TestEachTurnHasItsGap(t *testing.T) {
	for _, c := range []struct {
		turns, want []time.Duration
		longest     time.Duration
	}{{nil, []time.Duration{5}, 5}, {[]time.Duration{1, 3, 2}, []time.Duration{1, 3, 2}, 3}, {[]time.Duration{1, 2}, []time.Duration{1, 2, 9}, 9}} {
		r := &Rig{turns: c.turns}
		if got, next := r.Gaps(c.longest), r.Gaps(7); !slices.Equal(got, c.want) || !slices.Equal(next, []time.Duration{7}) {
			t.Errorf("of %v: got %v and then %v, want %v", c.turns, got, next, c.want)
		}
	}
}
