package check

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// A write counts if it was sent and acknowledged between the proof of a fault and the start of its healing. For a fault that
// ends with its injection, it counts if it was acknowledged during the injection.
func TestWritesDuringAFaultAreCounted(t *testing.T) {
	for _, c := range []struct {
		fault          string
		writes, proven int
	}{{`{"fault":"cut"}`, 2, 1}, {`{"fault":"handed over","over":true}`, 1, 1}, {`{"fault":"hidden by another","unseen":true}`, 2, 0}} {
		w := &scriptWriter{open: map[history.Process]bool{}}
		for _, line := range []string{
			`0 ok set-add "a" t=1s`,
			`nemesis invoke inject ` + c.fault + ` t=2s`,
			`0 ok set-add "b" t=3s`,
			`1 invoke set-add "in flight" t=3s`,
			`nemesis ok inject ` + c.fault + ` t=4s`,
			`1 ok set-add "in flight" t=5s`,
			`0 ok set-add "c" t=5s`,
			`0 ok set-add "d" t=6s`,
			`nemesis invoke heal ` + c.fault + ` t=7s`,
			`nemesis ok heal ` + c.fault + ` t=8s`,
			`0 ok set-add "e" t=9s`,
		} {
			if err := w.line(line); err != nil {
				t.Fatal(err)
			}
		}
		if got := Progress(w.ops, DefaultLimits()).Counts; got["meanwhile"] != c.writes || got["in-force"] != c.proven {
			t.Errorf("%s: %v, want %d writes during the fault and %d proven", c.fault, got, c.writes, c.proven)
		}
	}
}

func TestThePauseBetweenSetUpAndLoadIsNoOutage(t *testing.T) {
	for _, c := range []struct {
		name, sent       string
		windows, written int
	}{{"no client writes", "t=5s", 2, 2}, {"a client waits for its answer", "t=1100ms", 6, 3}} {
		w := &scriptWriter{open: map[history.Process]bool{}}
		for _, line := range []string{
			`0 ok set-add "set-up" t=1s`,
			`1 invoke set-add "a" ` + c.sent,
			`1 ok set-add "a" t=5500ms`,
			`1 ok set-add "b" t=6500ms`,
			`1 ok set-add "c" t=7500ms`,
			`nemesis invoke inject {"fault":"cut"} t=8s`,
			`nemesis ok inject {"fault":"cut"} t=9s`,
		} {
			if err := w.line(line); err != nil {
				t.Fatal(err)
			}
		}
		if got := Progress(w.ops, DefaultLimits()).Counts; got["windows"] != c.windows || got["written"] != c.written {
			t.Errorf("%s: %v, want a write in %d of %d windows", c.name, got, c.written, c.windows)
		}
	}
}

func TestAnElectionCountsOnlyAmongAllWindows(t *testing.T) {
	w := &scriptWriter{open: map[history.Process]bool{}}
	for _, line := range []string{
		`0 ok set-add "a" t=1s`,
		`0 ok set-add "b" t=1500ms`,
		`nemesis invoke inject {"fault":"cut"} t=2500ms`,
		`nemesis ok inject {"fault":"cut"} t=2600ms`,
		`0 ok set-add "c" t=4500ms`,
		`0 ok set-add "d" t=5500ms`,
		`0 ok set-add "e" t=6500ms`,
		`0 ok set-add "f" t=7500ms`,
	} {
		if err := w.line(line); err != nil {
			t.Fatal(err)
		}
	}
	got := Progress(w.ops, DefaultLimits()).Counts
	for name, want := range map[string]int{"windows": 2, "written": 2, "all-windows": 6, "all-written": 4} {
		if got[name] != want {
			t.Errorf("%s: got %d, want %d", name, got[name], want)
		}
	}
}
