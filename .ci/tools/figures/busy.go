package main

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strconv"
)

const (
	// busy is the share of the machine's processors that the servers are to use.
	busy = 0.70
	// A search ends within onTarget of its aim, and a row has a verdict within nearTarget.
	onTarget, nearTarget = 0.03, 0.07
	// probeShare is about how much of a long run's CPU a short run of RecordCall takes, which has no compactions.
	probeShare = 0.9
)

// A runner runs a workload of memory-graph bench on new servers.
type runner func(s *session, args ...string) (result, error)

// onThree runs a workload against the leader of three new nodes.
func onThree(s *session, args ...string) (r result, err error) {
	t, err := s.bench.ours(s.ctx)
	if err != nil {
		return r, err
	}
	r, err = s.on(t, toLeader, args...)
	return r, errors.Join(err, t.stop())
}

// A pacedLoad is a workload that runs at fixed rates.
type pacedLoad struct {
	run               runner
	workload, clients string
	// ratePerCore is where the search for a rate starts.
	ratePerCore float64
}

// callsOnOne is the load whose rate the row of recalls uses too.
var callsOnOne = pacedLoad{(*session).ours, "calls", "16", 300}

func (l pacedLoad) args(rate float64, more ...string) []string {
	return slices.Concat([]string{l.workload, "--clients", l.clients, "--rate", strconv.Itoa(int(math.Round(rate)))}, more)
}

func busyCores() float64 { return busy * float64(runtime.NumCPU()) }

func (r result) offBy(cores float64) float64 { return math.Abs(r.ServerCores-cores) / cores }

// search returns the short run in which the servers came closest to some cores. It narrows a lower and an upper bound,
// because calls get cheaper with concurrency, so the next rate to try is not simply proportional.
func (l pacedLoad) search(s *session, cores float64) (best result, err error) {
	const tries = 6
	var low, high result
	rate := l.ratePerCore * float64(runtime.NumCPU())
	for try := range tries {
		probe := &session{bench: s.bench, ctx: s.ctx}
		r, err := l.run(probe, l.args(rate, "--duration", s.bench.duration.String())...)
		if err != nil {
			return r, err
		}
		if try == 0 || r.offBy(cores) <= best.offBy(cores) {
			best = r
			s.commands = probe.commands
		}
		if r.offBy(cores) < onTarget {
			break
		}
		if r.ServerCores < cores && r.PerSecond >= keptUp*rate {
			low = r
		} else {
			high = r
		}
		if high.PerSecond == 0 {
			rate *= min(max(cores/r.ServerCores, 1.1), 2)
			continue
		}
		share := 0.5
		if high.ServerCores > cores {
			share = (cores - low.ServerCores) / (high.ServerCores - low.ServerCores)
		}
		rate = low.PerSecond + (high.PerSecond-low.PerSecond)*min(max(share, 0.1), 0.9)
	}
	return best, nil
}

// callRate estimates the rate at which a long run of RecordCall takes 70 % CPU.
func (l pacedLoad) callRate(s *session) (float64, error) {
	probe, err := l.search(s, probeShare*busyCores())
	s.commands = nil
	return probe.PerSecond, err
}

// busyRun returns the run at 70 % CPU. That of RecordCall is a long one, which is corrected once if its rate was off.
func (l pacedLoad) busyRun(s *session) (result, error) {
	if l.workload != "calls" {
		return l.search(s, busyCores())
	}
	rate, err := l.callRate(s)
	if err != nil {
		return result{}, err
	}
	r, err := l.run(s, l.args(rate)...)
	if err != nil || r.offBy(busyCores()) <= nearTarget {
		return r, err
	}
	s.commands = nil
	return l.run(s, l.args(r.PerSecond*busyCores()/r.ServerCores)...)
}

// atBusy measures a load at 70 % CPU. There is a verdict if p95 is not 0.
func atBusy(l pacedLoad, p95 float64) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		r, err := l.busyRun(s)
		if err != nil {
			return "", no, err
		}
		figure := busyDetails(r)
		if r.offBy(busyCores()) > nearTarget {
			return figure + "; no rate came close to 70 % CPU", open, nil
		}
		if p95 == 0 {
			return figure, open, nil
		}
		return figure, judge(r.answeredWithin(p95)), nil
	}
}

func busyDetails(r result) string {
	return fmt.Sprintf("%.0f %% CPU; %s", 100*r.ServerCores/float64(runtime.NumCPU()), details(r))
}
