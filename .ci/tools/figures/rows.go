package main

import (
	"fmt"
	"math"
	"strconv"
)

// A row measures one of the server's performance targets.
type row struct {
	name, target string
	measure      func(*session) (figure string, met verdict, err error)
}

// The targets. Rates are per second, times in milliseconds, sizes in bytes.
const (
	writes256  = 12_000
	writes1024 = 20_000
	writeP95   = 50
	onceLog    = 1.5
	imported   = 20_000
	batched    = 20_000
	gotten     = 18_000
	streamed   = 150_000
	heard      = 80_000
	eventP99   = 20
	mixedP95   = 100
	crowdRSS   = 1.5 * (1 << 30)
	steadyRSS  = 64 << 20
)

func figures() []row {
	return []row{
		{"AddPrompt, 256 clients", "12,000/s, p95 < 50 ms", atRate(writes256, writeP95, "write", "--clients", "256")},
		{"AddPrompt, 1,024 clients", "20,000/s", atRate(writes1024, 0, "write", "--clients", "1024")},
		{"AddPrompt, 1 client", "1.5 × a bare log append", onlyTheLog},
		{"import of an export file", "20,000 nodes/s", fromFile},
		{"Import, 2 concurrent streams", "–", asItIs("import")},
		{"BatchCreateNodes of 100", "20,000 nodes/s", atRate(batched, 0, "batch", "--batch", "100")},
		{"GetNode, 64 clients", "18,000/s", atRate(gotten, 0, "read", "--clients", "64")},
		{"StreamQuery of 200,000 prompts", "150,000 nodes/s, constant memory", steady},
		{"events, from the beginning", "80,000/s to one subscriber", atRate(heard, 0, "feed", "--preload", "100000")},
		{"events, live, BatchCreateNodes of 100", "80,000/s to one subscriber", atRate(heard, 0, "events", "--batch", "100", "--clients", "8")},
		{"event delivery latency", "p99 < 20 ms above the write", lateness},
		{"mixed workload, 1,000 concurrent calls", "p95 < 100 ms", mixed},
		{"10,000 connections", "all answered, RSS < 1.5 GB", crowd},
		{"writes at 70 % CPU", "–", atBusy(pacedLoad{(*session).ours, "write", "256", 4000}, 0)},
		{"reads at 70 % CPU", "–", atBusy(pacedLoad{(*session).ours, "read", "64", 9000}, 0)},
	}
}

// details formats what every figure reports beside its rate.
func details(r result) string {
	text := whole(r.PerSecond) + "/s"
	// Streams and imports have no meaningful latency: their calls can be of any length.
	if r.Operations == r.Calls {
		text += fmt.Sprintf("; p50 %s, p95 %s, p99 %s ms", short(r.Latency.P50), short(r.Latency.P95), short(r.Latency.P99))
	}
	text += fmt.Sprintf("; server %.2f cores, %.1f µs CPU per operation, %d MiB; client %.2f cores", r.ServerCores, r.ServerCPU, r.ServerRSS>>20, r.ClientCores)
	if r.Refused > 0 {
		text += fmt.Sprintf("; %d refused", r.Refused)
	}
	return text
}

func whole(v float64) string {
	s := strconv.FormatInt(int64(math.Round(v)), 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// short is a time in milliseconds with as many digits as matter.
func short(v float64) string {
	digits := 0
	switch {
	case v < 1:
		digits = 3
	case v < 100:
		digits = 1
	}
	return strconv.FormatFloat(v, 'f', digits, 64)
}

// atRate is a workload with a least rate and, unless 0, a longest p95.
func atRate(rate, p95 float64, args ...string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		r, err := s.ours(args...)
		if err != nil {
			return "", no, err
		}
		return details(r), judge(r.PerSecond >= rate && (p95 == 0 || r.answeredWithin(p95))), nil
	}
}

// asItIs is a workload without a target.
func asItIs(args ...string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		figure, _, err := atRate(0, 0, args...)(s)
		return figure, open, err
	}
}

func fromFile(s *session) (string, verdict, error) {
	r, err := s.ours("transfer", "--nodes", "200000")
	if err != nil {
		return "", no, err
	}
	figure := fmt.Sprintf("%s nodes/s with 2 edges each; export %s nodes/s; server %.2f cores, %.0f µs CPU per imported node",
		whole(r.Imported), whole(r.Exported), r.ServerCores, r.ServerCPU)
	return figure, judge(r.Imported >= imported), nil
}

func onlyTheLog(s *session) (string, verdict, error) {
	r, err := s.ours("write", "--clients", "1")
	if err != nil {
		return "", no, err
	}
	times := r.Latency.P50 / r.Disk.Log.P50
	figure := fmt.Sprintf("%.2f ×: p50 %s ms, bare log append p50 %s ms, append and sync p50 %s ms; %s",
		times, short(r.Latency.P50), short(r.Disk.Log.P50), short(r.Disk.Sync.P50), details(r))
	return figure, judge(times <= onceLog), nil
}

func steady(s *session) (string, verdict, error) {
	r, err := s.ours("stream", "--preload", "200000")
	if err != nil {
		return "", no, err
	}
	return fmt.Sprintf("%s; RSS rose by %d MiB", details(r), r.Growth>>20), judge(r.PerSecond >= streamed && r.Growth < steadyRSS), nil
}

func lateness(s *session) (string, verdict, error) {
	r, err := s.ours("events", "--clients", "64")
	if err != nil {
		return "", no, err
	}
	a := r.Above
	return fmt.Sprintf("p50 %s, p95 %s, p99 %s ms after the acknowledgement; %s writes/s, p95 %s ms; %s", short(a.P50), short(a.P95), short(a.P99),
		whole(float64(r.Calls)/r.Seconds), short(r.Latency.P95), details(r)), judge(a.P99 < eventP99), nil
}

func mixed(s *session) (string, verdict, error) {
	r, err := s.ours("mixed", "--clients", "1000")
	if err != nil {
		return "", no, err
	}
	return details(r), judge(r.answeredWithin(mixedP95)), nil
}

func crowd(s *session) (string, verdict, error) {
	r, err := s.ours("connections", "--clients", "10000")
	if err != nil {
		return "", no, err
	}
	return details(r), judge(r.Refused == 0 && r.ServerRSS < crowdRSS), nil
}

// keptUp is the share of the scheduled calls that a server must answer; otherwise the rate was too high for it.
const keptUp = 0.98

// How much faster than PostgreSQL this server is to be.
const times64, times256 = 2.5, 4

func comparisons() []row {
	return []row{
		{"AddPrompt against PostgreSQL, 64 clients", "2.5 ×", against("64", times64)},
		{"AddPrompt against PostgreSQL, 256 clients", "4 ×", against("256", times256)},
	}
}

// against measures both systems alternately, twice, with one session per client on both sides.
func against(clients string, times float64) func(*session) (string, verdict, error) {
	const rounds = 2
	return func(s *session) (string, verdict, error) {
		var ours, theirs [rounds]result
		var a, b float64
		var err error
		for i := range rounds {
			if ours[i], err = s.ours("write", "--clients", clients, "--sessions", clients); err != nil {
				return "", no, err
			}
			if theirs[i], err = s.postgres("-clients", clients); err != nil {
				return "", no, err
			}
			a += ours[i].PerSecond
			b += theirs[i].PerSecond
		}
		describe := func(r [rounds]result) string {
			return fmt.Sprintf("%s and %s/s (p95 %s and %s ms; server %.2f and %.2f cores, client %.2f and %.2f)", whole(r[0].PerSecond), whole(r[1].PerSecond),
				short(r[0].Latency.P95), short(r[1].Latency.P95), r[0].ServerCores, r[1].ServerCores, r[0].ClientCores, r[1].ClientCores)
		}
		return fmt.Sprintf("%.2f ×: ours %s, %s %s", a/b, describe(ours), theirs[0].System, describe(theirs)), judge(a >= times*b), nil
	}
}
