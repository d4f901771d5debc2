package main

import (
	"fmt"
	"runtime"
)

// targetRows are the design targets that one node can show in a few minutes.
func targetRows() []row {
	cores := float64(runtime.NumCPU()) // the rates are where the search for 70 % CPU starts
	return []row{
		{"mixed at 70 % CPU, 1,000 clients", "p95 < 50 ms", atBusy("mixed", "1000", 3000*cores, 50)},
		{"RecordCall at 70 % CPU, 16 clients", "p95 < 50 ms", atBusy("calls", "16", 200*cores, 50)},
		{"burst of 1,000, mixed", "p95 < 100 ms", burst("mixed")},
		{"burst of 1,000, all writes", "p95 < 100 ms", burst("write")},
		{"mixed, 1,000 clients that never pause", "p95 < 100 ms", mixed},
		{"AddPrompt, 64 clients that never pause", "p95 < 50 ms", atRate(0, 50, "write", "--clients", "64")},
		{"RecordCall, 16 clients that never pause", "p95 < 50 ms", atRate(0, 50, "calls", "--clients", "16")},
		{"StreamQuery of 200,000 prompts", "10,000 nodes/s", atRate(10_000, 0, "stream", "--preload", "200000")},
		{"a module, prompt of 1 kB", "p99 < 10 ms per hook", oneModule(10_000)},
		{"10,000 connections", "all answered, RSS < 4 GB", connections},
		{"AddPrompt at 70 % CPU, 256 clients", "–", atBusy("write", "256", 2000*cores, 0)},
		{"GetNode at 70 % CPU, 64 clients", "–", atBusy("read", "64", 8000*cores, 0)},
	}
}

// burst runs BenchmarkBurst, which needs MEMORY_GRAPH_BINARY. A failed or refused request leaves the row without a figure.
func burst(workload string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		p95, err := s.goBench("./rpc/load", "Burst/"+workload, "p95-ms")
		return fmt.Sprintf("p95 %s ms, median of 11 bursts; all answered", short(p95)), judge(p95 < mixedP95), err
	}
}

func connections(s *session) (string, verdict, error) {
	r, err := s.ours("connections", "--clients", "10000", "--rate", "2000")
	return details(r), judge(r.Refused == 0 && r.ServerRSS < 4e9), err
}
