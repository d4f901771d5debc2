package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// A system is one side of a comparison: how its cluster starts, and the name of its workload.
type system struct {
	start    func(context.Context) (*trio, error)
	workload string
}

// A comparedRun measures one system on a running cluster. The note is printed beside the result.
type comparedRun func(s *session, t *trio, workload string) (r result, note string, err error)

// againstEtcd compares AddPrompt with a workload that writes to etcd.
func againstEtcd(etcdWrite, clients string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		return s.versus(timesPut, "write", etcdWrite, func(s *session, t *trio, workload string) (result, string, error) {
			r, err := s.on(t, toLeader, workload, "--clients", clients)
			return r, "", err
		})
	}
}

// readsAgainstEtcd compares one of our workloads with one of etcd's, both on a follower.
func readsAgainstEtcd(times float64, ours, etcd, clients string) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		return s.versus(times, ours, etcd, func(s *session, t *trio, workload string) (result, string, error) {
			r, err := s.on(t, toFollower, workload, "--clients", clients)
			return r, "", err
		})
	}
}

func readsUnderWritesAgainstEtcd(s *session) (string, verdict, error) {
	return s.versus(timesBeside, "read", "etcd-get", readUnderWrites)
}

// readUnderWrites reads from a follower while other clients write to the leader at a fixed rate.
func readUnderWrites(s *session, t *trio, workload string) (result, string, error) {
	r, err := s.on(t, toFollower, workload, "--clients", "64", "--write-rate", strconv.Itoa(besideRate), "--write-address", toLeader)
	if err != nil {
		return r, "", err
	}
	w := r.Writes
	r.writesFellBehind = w.PerSecond < keptUp*besideRate
	return r, fmt.Sprintf("; writes %s/s, p99 %s ms", whole(w.PerSecond), short(w.Latency.P99)), nil
}

// versus measures this server and etcd alternately, twice each, every time on a new cluster.
func (s *session) versus(times float64, ours, etcd string, run comparedRun) (string, verdict, error) {
	const rounds = 2
	version, err := s.bench.etcdVersion(s.ctx)
	if err != nil {
		return "", no, err
	}
	var texts [2][]string
	var sums [2]float64
	sameLoad := true
	for range rounds {
		for i, sys := range []system{{s.bench.ours, ours}, {s.bench.etcds, etcd}} {
			t, err := sys.start(s.ctx)
			if err != nil {
				return "", no, err
			}
			r, note, err := run(s, t, sys.workload)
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
