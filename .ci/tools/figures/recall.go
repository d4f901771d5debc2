package main

import (
	"errors"
	"fmt"
	"sync"
)

const profileP95 = 50

// recallRuns are the results of three clients that ran at the same time.
type recallRuns struct{ calls, profile, search result }

func (r recallRuns) String() string {
	latency := func(r result) string {
		return fmt.Sprintf("p50 %s, p95 %s ms (%d answered, %d refused)", short(r.Latency.P50), short(r.Latency.P95), r.Calls, r.Refused)
	}
	return fmt.Sprintf("profile %s; search %s; RecordCall at %s", latency(r.profile), latency(r.search), busyDetails(r.calls))
}

// recallUnderLoad measures recalls while calls are recorded at the rate of 70 % CPU. The last release gets the same rate.
func recallUnderLoad(s *session) (figure string, met verdict, err error) {
	rate := s.bench.callRate
	if rate == 0 {
		if rate, err = callsOnOne.callRate(s); err != nil {
			return "", no, err
		}
	}
	ours, err := s.recallWhileRecording(s.bench.binary, rate)
	if err != nil {
		return "", no, err
	}
	isMet := ours.profile.answeredWithin(profileP95) && ours.calls.PerSecond >= keptUp*rate
	if s.bench.released == "" {
		return ours.String(), judge(isMet), nil
	}
	released, err := s.recallWhileRecording(s.bench.released, rate)
	if err != nil {
		return "", no, fmt.Errorf("the last release: %w", err)
	}
	isMet = isMet && ours.profile.answeredWithin(released.profile.Latency.P95) && ours.search.answeredWithin(released.search.Latency.P95)
	return fmt.Sprintf("this build: %s. The last release: %s", ours, released), judge(isMet), nil
}

// recallWhileRecording starts a server from a binary, stores memories, and runs the three clients.
func (s *session) recallWhileRecording(binary string, rate float64) (r recallRuns, err error) {
	server := *s.bench
	server.binary = binary
	t, err := server.alone(s.ctx)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, t.stop()) }()
	if _, err := s.on(t, toLeader, "profile", "--warm-up", "0s", "--duration", "1s"); err != nil {
		return r, err
	}
	duration := s.bench.callsDuration.String()
	// The two rates of recalls differ, so that they do not always arrive together.
	results, err := s.together(t,
		callsOnOne.args(rate),
		[]string{"profile", "--preload", "0", "--rate", "5", "--duration", duration},
		[]string{"recall", "--preload", "0", "--rate", "4", "--duration", duration})
	return recallRuns{results[0], results[1], results[2]}, err
}

// together runs workloads against the leader at the same time.
func (s *session) together(t *trio, workloads ...[]string) ([]result, error) {
	results := make([]result, len(workloads))
	errs := make([]error, len(workloads))
	clients := make([]session, len(workloads))
	var running sync.WaitGroup
	for i, args := range workloads {
		clients[i] = session{bench: s.bench, ctx: s.ctx}
		running.Go(func() { results[i], errs[i] = clients[i].on(t, toLeader, args...) })
	}
	running.Wait()
	for _, client := range clients {
		s.record(client.commands[0])
	}
	return results, errors.Join(errs...)
}
