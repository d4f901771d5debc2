package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// fake is a program that prints what it is told, whatever it is asked.
func fake(t *testing.T, script string) *bench {
	t.Helper()
	path := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
	return &bench{binary: path, pgbench: path, duration: time.Second, callsDuration: 80 * time.Second}
}

const printed = `echo '{"server": {"version": "abc", "fsync": "on", "log_store": "boltdb", "raft_timing": "300/300/150 ms"},
"operations_per_second": %RATE%, "acknowledged": 7, "read_back": %BACK%, "latency_ms": {"p95": 49.5}}'`

func printing(rate, back string) string {
	return strings.NewReplacer("%RATE%", rate, "%BACK%", back).Replace(printed)
}

func TestATargetIsMetOrNot(t *testing.T) {
	for _, tt := range []struct {
		script string
		met    verdict
		figure string
	}{
		{printing("12000", "7"), yes, "12,000/s"},
		{printing("11999", "7"), no, "11,999/s"},
		{printing("12000", "6"), no, "no figure: 6 of 7 acknowledged writes were read back"},
		{"echo what went wrong >&2; exit 1", no, "no figure: what went wrong"},
		{"echo no such flag >&2; echo the server has ended >&2; exit 1", no, "no figure: no such flag; the server has ended"},
		{"exit 0", no, "no figure"},
	} {
		b := fake(t, tt.script)
		l := b.measure(t.Context(), row{"writes", "12,000/s", atRate(12_000, 50, "write")})
		if l.met != tt.met || !strings.HasPrefix(l.figure, tt.figure) {
			t.Errorf("%s: met %s, %s", tt.script, l.met, l.figure)
		}
		if len(l.commands) != 1 || l.commands[0] != "program bench write --duration 1s" {
			t.Errorf("commands %q", l.commands)
		}
	}
}

// TestTheServerGetsItsFlagsAlone: what stands behind -- is for the server that is started.
func TestTheServerGetsItsFlagsAlone(t *testing.T) {
	b := fake(t, `echo "$*" >&2; exit 1`)
	b.dataDir = "there"
	s := &session{bench: b, ctx: t.Context(), modulesDir: "/some/folder"}
	_, err := s.ours("write", "--", "--plugin-dirs", "/some/folder")
	if want := "bench write --duration 1s -o json --data-dir there -- --plugin-dirs /some/folder: "; err == nil || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	if want := "program bench write --duration 1s -- --plugin-dirs DIR"; len(s.commands) != 1 || s.commands[0] != want {
		t.Errorf("told %q, want %s", s.commands, want)
	}
}

func TestPostgreSQLMayBeAbsent(t *testing.T) {
	b := fake(t, `[ "$1" = bench ] && { `+printing("1", "7")+`; exit 0; }; exit 3`)
	if l := b.measure(t.Context(), comparisons()[0]); l.met != open || !strings.HasPrefix(l.figure, "not measured: PostgreSQL is not installed") {
		t.Errorf("%+v", l)
	}
}

func TestNumbers(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 999: "999", 1000: "1,000", 1234567.4: "1,234,567"} {
		if got := whole(v); got != want {
			t.Errorf("%v is %s", v, got)
		}
	}
}

func TestEtcdMayBeAbsent(t *testing.T) {
	b := fake(t, printing("1", "7"))
	b.etcd = filepath.Join(t.TempDir(), "etcd")
	l := b.measure(t.Context(), row{"writes", "1 ×", againstEtcd("etcd-put", "256")})
	if l.met != open || !strings.HasPrefix(l.figure, "not measured: etcd is not installed") {
		t.Errorf("%+v", l)
	}
}

// aCluster is a script that is a server, the status of three, and a run against them.
const aCluster = `case "$1" in
server) trap 'exit 0' TERM; echo ready grpc=127.0.0.1:$$ data=; while :; do sleep 0.1; done;;
cluster) echo '{"leader": "n2-1", "members": [{"id": "n1-1", "role": "voter"}, {"id": "n2-1", "role": "voter"}, {"id": "n3-1", "role": "voter"}]}';;
bench) echo "$@" >>"$0.asked"; echo '{"server": {"version": "abc"}, "operations_per_second": 6000, "acknowledged": 7, "read_back": %BACK%, "node_cpu_cores": [0.1, 0.2, 0.3]}';;
esac`

// TestAClusterIsStartedAndAsked: calls go to the node that leads, the command names it, all processes are measured, and nothing
// is left.
func TestAClusterIsStartedAndAsked(t *testing.T) {
	for back, want := range map[string]verdict{"7": yes, "6": no} {
		b := fake(t, strings.ReplaceAll(aCluster, "%BACK%", back))
		b.dataDir = t.TempDir()
		l := b.measure(t.Context(), clusterRows(1)[0])
		if l.met != want {
			t.Errorf("%s read back: %+v", back, l)
		}
		if want := "program bench write --clients 256 --duration 1s --address LEADER"; len(l.commands) != 1 || l.commands[0] != want {
			t.Errorf("commands %q", l.commands)
		}
		asked, err := os.ReadFile(b.binary + ".asked")
		pids := strings.Split(fieldAfter(string(asked), "--pid"), ",")
		if err != nil || len(pids) != nodes || fieldAfter(string(asked), "--address 127.0.0.1:") != pids[1] {
			t.Errorf("%v: %s", err, asked)
		}
		if left, err := os.ReadDir(b.dataDir); err != nil || len(left) != 0 {
			t.Errorf("left behind: %v, %v", left, err)
		}
	}
}

// fieldAfter is the word behind a text.
func fieldAfter(s, text string) string {
	_, rest, _ := strings.Cut(s, text)
	word, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	return word
}

func TestLatencyAt70PercentCPU(t *testing.T) {
	for _, tt := range []struct {
		share, p95 float64
		refused    int
		want       verdict
	}{{0.7, 49, 0, yes}, {0.7, 50, 0, no}, {0.7, 49, 1, no}, {0.4, 49, 0, open}} {
		b := fake(t, fmt.Sprintf(`echo '{"server_cpu_cores": %f, "refused": %d, "latency_ms": {"p95": %f}}'`,
			tt.share*float64(runtime.NumCPU()), tt.refused, tt.p95))
		l := b.measure(t.Context(), targetRows()[0])
		if l.met != tt.want || !strings.HasPrefix(l.figure, fmt.Sprintf("%.0f %% CPU", 100*tt.share)) {
			t.Errorf("%+v: %+v", tt, l)
		}
	}
}

func TestTheRateOfCallsIsTheLastBeforeTheFirstMiss(t *testing.T) {
	// The p95 meets the target at every rate but 100.
	b := fake(t, `rate=$6; p95=40; [ $rate = 100 ] && p95=60
echo "{\"operations_per_second\": $rate, \"latency_ms\": {\"p95\": $p95}}"`)
	l := b.measure(t.Context(), row{"calls", "", highestCallRate(1)})
	if !strings.HasPrefix(l.figure, "75/s;") || !strings.HasSuffix(l.figure, "missed at 100/s, with p95 60.0 ms") {
		t.Errorf("figure: %s", l.figure)
	}
	if want := "program bench calls --clients 16 --rate 50 --duration 1m20s"; l.commands[0] != want {
		t.Errorf("ran %q, want %q", l.commands[0], want)
	}
}

// TestOnlyTheLastRunsOfCallsAreLong: the CPU follows the rate, and a call costs a given percentage of a probe's in a long run.
func TestOnlyTheLastRunsOfCallsAreLong(t *testing.T) {
	for percent, wantLong := range map[int]int{110: 1, 140: 2} {
		b := fake(t, fmt.Sprintf(`rate=$6; cost=100; [ $8 = 1m20s ] && cost=%d
echo $8 >>"$0.asked"
echo "{\"operations_per_second\": $rate, \"server_cpu_cores\": $((rate * cost))e-5}"`, percent))
		l := b.measure(t.Context(), row{"calls", "", atBusy(callsOnOne, 50)})
		asked, err := os.ReadFile(b.binary + ".asked")
		if err != nil || strings.Count(string(asked), "1m20s") != wantLong {
			t.Errorf("at %d %%, the runs took %q: %v", percent, asked, err)
		}
		if l.met != yes || len(l.commands) != 1 || !strings.HasSuffix(l.commands[0], "--duration 1m20s") {
			t.Errorf("at %d %%: %+v", percent, l)
		}
	}
}

// TestRecallsAreComparedWithTheLastRelease: each fake server names the p95 of its replies as its address.
func TestRecallsAreComparedWithTheLastRelease(t *testing.T) {
	const script = `case "$1" in
server) trap 'exit 0' TERM; echo ready grpc=%d data=; while :; do sleep 0.1; done;;
bench) p95=$(echo "$*" | sed 's/.*--address \([0-9]*\) .*/\1/')
echo "{\"operations_per_second\": 500, \"latency_ms\": {\"p95\": $p95}}";;
esac`
	for _, tt := range []struct {
		p95  int
		rate float64
		want verdict
	}{{20, 500, yes}, {40, 500, no}, {20, 600, no}} {
		b := fake(t, fmt.Sprintf(script, tt.p95))
		b.released = fake(t, fmt.Sprintf(script, 30)).binary
		b.callRate = tt.rate
		l := b.measure(t.Context(), row{"recall", "", recallUnderLoad})
		ours, released, _ := strings.Cut(l.figure, "The last release")
		if l.met != tt.want || !strings.Contains(ours, fmt.Sprintf("p95 %d.0", tt.p95)) || !strings.Contains(released, "p95 30.0") {
			t.Errorf("%+v: %+v", tt, l)
		}
	}
}
