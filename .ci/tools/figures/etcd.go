package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"
)

// A system is one side of a comparison: how its cluster starts, and the names of its workloads.
type system struct {
	start       func(context.Context) (*trio, error)
	write, read string
}

// A comparedRun measures one system on a running cluster. The note is printed beside the result.
type comparedRun func(*session, *trio, system) (r result, note string, err error)

// againstEtcd compares AddPrompt with a workload that writes to etcd.
func againstEtcd(etcdWrite, clients string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		return s.versus(timesPut, etcdWrite, func(s *session, t *trio, sys system) (result, string, error) {
			r, err := s.on(t, toLeader, sys.write, "--clients", clients)
			return r, "", err
		})
	}
}

func readsAgainstEtcd(s *session) (string, verdict, error) {
	return s.versus(timesGet, "etcd-put", readFromFollower)
}

func readsUnderWritesAgainstEtcd(s *session) (string, verdict, error) {
	return s.versus(timesBeside, "etcd-put", readUnderWrites)
}

func readFromFollower(s *session, t *trio, sys system) (result, string, error) {
	r, err := s.on(t, toFollower, sys.read, "--clients", "64")
	return r, "", err
}

// readUnderWrites reads from a follower while other clients write to the leader at a fixed rate.
func readUnderWrites(s *session, t *trio, sys system) (result, string, error) {
	const longer = 6 * time.Second // the readers first load their data and warm up
	writes := *s
	writes.commands = nil
	var w result
	var failed error
	var writing sync.WaitGroup
	writing.Go(func() {
		w, failed = writes.on(t, toLeader, sys.write, "--clients", "64", "--rate", strconv.Itoa(besideRate), "--duration", (s.bench.duration + longer).String())
	})
	r, _, err := readFromFollower(s, t, sys)
	writing.Wait()
	for _, command := range writes.commands {
		s.record(command)
	}
	r.writesFellBehind = w.PerSecond < keptUp*besideRate
	return r, fmt.Sprintf("; writes %s/s, p99 %s ms", whole(w.PerSecond), short(w.Latency.P99)), errors.Join(err, failed)
}

// versus measures this server and etcd alternately, twice each, every time on a new cluster.
func (s *session) versus(times float64, etcdWrite string, run comparedRun) (string, verdict, error) {
	const rounds = 2
	version, err := s.bench.etcdVersion(s.ctx)
	if err != nil {
		return "", no, err
	}
	var texts [2][]string
	var sums [2]float64
	sameLoad := true
	for range rounds {
		for i, sys := range []system{{s.bench.ours, "write", "read"}, {s.bench.etcds, etcdWrite, "etcd-get"}} {
			t, err := sys.start(s.ctx)
			if err != nil {
				return "", no, err
			}
			r, note, err := run(s, t, sys)
			if err = errors.Join(err, t.stop()); err != nil {
				return "", no, err
			}
			texts[i], sums[i] = append(texts[i], "("+perNode(r)+note+")"), sums[i]+r.PerSecond
			sameLoad = sameLoad && !r.writesFellBehind
		}
	}
	figure := fmt.Sprintf("%.2f ×: ours %s, %s %s", sums[0]/sums[1], strings.Join(texts[0], " and "), version, strings.Join(texts[1], " and "))
	return figure, judge(sameLoad && sums[0] >= times*sums[1]), nil
}
