package main

import (
	"fmt"
	"runtime"
	"strconv"
)

// targetRows are the design targets that one machine can show.
func targetRows() []row {
	onOne := (*session).ours
	return []row{
		{"mixed at 70 % CPU, 1,000 clients", "p95 < 50 ms", atBusy(pacedLoad{onOne, "mixed", "1000", 5000}, 50)},
		{"RecordCall at 70 % CPU, 16 clients", "p95 < 50 ms", atBusy(callsOnOne, 50)},
		{"recall while calls are recorded", "a profile's p95 < 50 ms; no slower than the last release", recallUnderLoad},
		{"RecordCall at a fixed rate, 16 clients", "the highest rate with p95 < 50 ms", highestCallRate(runtime.NumCPU())},
		{"burst of 1,000, mixed", "p95 < 100 ms", burst("mixed")},
		{"burst of 1,000, all writes", "p95 < 100 ms", burst("write")},
		{"mixed, 1,000 clients that never pause", "p95 < 100 ms", mixed},
		{"AddPrompt, 64 clients that never pause", "p95 < 50 ms", atRate(0, 50, "write", "--clients", "64")},
		{"RecordCall, 16 clients that never pause", "p95 < 50 ms", atRate(0, 50, "calls", "--clients", "16")},
		{"StreamQuery of 200,000 prompts", "10,000 nodes/s", atRate(10_000, 0, "stream", "--preload", "200000")},
		{"a module, prompt of 1 kB", "p99 < 10 ms per hook", oneModule(10_000)},
		{"10,000 connections", "all answered, RSS < 4 GB", connections},
		{"AddPrompt at 70 % CPU, 256 clients", "p95 < 50 ms", atBusy(pacedLoad{onOne, "write", "256", 4000}, 50)},
		{"GetNode at 70 % CPU, 64 clients", "p95 < 50 ms", atBusy(pacedLoad{onOne, "read", "64", 12_000}, 50)},
		{"mixed at 70 % CPU, 1,000 clients, three nodes", "p95 < 50 ms", atBusy(pacedLoad{onThree, "mixed", "1000", 3000}, 50)},
		{"RecordCall at 70 % CPU, 16 clients, three nodes", "p95 < 50 ms", atBusy(pacedLoad{onThree, "calls", "16", 120}, 50)},
		{"AddPrompt at 70 % CPU, 256 clients, three nodes", "p95 < 50 ms", atBusy(pacedLoad{onThree, "write", "256", 1500}, 50)},
		{"GetNode at 70 % CPU, 64 clients, three nodes", "p95 < 50 ms", atBusy(pacedLoad{onThree, "read", "64", 6000}, 50)},
	}
}

// burst runs BenchmarkBurst, which needs MEMORY_GRAPH_BINARY. A failed or refused request leaves the row without a figure.
func burst(workload string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		p95, err := s.goBenchFigures("./cmd/internal/bench/load", "Burst/"+workload, "p95-ms", "lowest-ms", "highest-ms")
		figure := fmt.Sprintf("p95 %s ms, median of 11 bursts from %s to %s ms; all answered",
			short(p95["p95-ms"]), short(p95["lowest-ms"]), short(p95["highest-ms"]))
		return figure, judge(p95["p95-ms"] < mixedP95), err
	}
}

// highestCallRate raises the rate of RecordCall in steps, and reports the last rate before the first miss. Stopping there
// keeps a lucky run at a higher rate out of the figure.
func highestCallRate(cores int) func(*session) (string, verdict, error) {
	ratesPerCore := []int{50, 75, 100, 150, 200, 250, 300, 400}
	return func(s *session) (string, verdict, error) {
		figure := ""
		for _, perCore := range ratesPerCore {
			rate := perCore * cores
			r, err := s.ours("calls", "--clients", "16", "--rate", strconv.Itoa(rate))
			if err != nil {
				return "", no, err
			}
			if r.PerSecond < keptUp*float64(rate) || !r.answeredWithin(50) {
				return fmt.Sprintf("%smissed at %d/s, with p95 %s ms", figure, rate, short(r.Latency.P95)), open, nil
			}
			figure = details(r) + "; "
		}
		return figure + "no higher rate was tried", open, nil
	}
}

func connections(s *session) (string, verdict, error) {
	r, err := s.ours("connections", "--clients", "10000", "--rate", "2000")
	return details(r), judge(r.Refused == 0 && r.ServerRSS < 4e9), err
}
