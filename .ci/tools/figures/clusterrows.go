package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The targets for a cluster. Rates are per second, times in milliseconds.
const (
	clusterWrites  = 6_000
	clusterBatched = 15_000
	followerReads  = 10_000
	besideRate     = 2_000
	subscribedP99  = 50
	timesPut       = 1
	timesGet       = 1.5
	timesBeside    = 2
	timesPage      = 1
	timesNodes     = 2.6
	cpuShare       = 0.3
	joinedWithin   = 3 * time.Minute
	joinedP99      = 2
	joinRate       = "500"
)

// Where a run sends its calls, as commands name it.
const (
	toLeader   = "LEADER"
	toFollower = "FOLLOWER"
	toAll      = "ALL"
)

func clusterRows(count int64) []row {
	return []row{
		{"AddPrompt, 256 clients, to the leader", "6,000/s", clusterWrite(clusterWrites, "256", toLeader)},
		{"AddPrompt, 256 clients, to all nodes", "–", clusterWrite(0, "256", toAll)},
		{"AddPrompt, 1,024 clients, to the leader", "–", clusterWrite(0, "1024", toLeader)},
		{"AddPrompt, 1,024 clients, to all nodes", "–", clusterWrite(0, "1024", toAll)},
		{"AddPrompt against an etcd put, 256 clients", "1 ×", againstEtcd("etcd-put", "256")},
		{"AddPrompt against an etcd put, 1,024 clients", "1 ×", againstEtcd("etcd-put", "1024")},
		{"AddPrompt against an etcd transaction, 256 clients", "1 ×", againstEtcd("etcd-txn", "256")},
		{"BatchCreateNodes of 100", "15,000 nodes/s", inCluster(func(s *session, t *trio) (string, verdict, error) {
			r, err := s.on(t, toLeader, "batch", "--batch", "100")
			return perNode(r), judge(r.PerSecond >= clusterBatched), err
		})},
		{"GetNode from a follower, 64 clients, linearizable", "10,000/s", inCluster(func(s *session, t *trio) (string, verdict, error) {
			r, err := s.on(t, toFollower, "read", "--clients", "64")
			return perNode(r), judge(r.PerSecond >= followerReads), err
		})},
		{"GetNode against a linearizable etcd get, both from a follower, 64 clients", "1.5 ×", readsAgainstEtcd(timesGet, "read", "etcd-get", "64")},
		{"GetNode against an etcd get while 2,000 writes/s run", "2 ×", readsUnderWritesAgainstEtcd},
		{"BatchGetNodes of 100 against an etcd transaction of 100 gets, 16 clients", "1 ×", readsAgainstEtcd(timesPage, "batch-read", "etcd-batch", "16")},
		{"Query of 100 prompts of a session against an etcd range, 16 clients", "1 ×", readsAgainstEtcd(timesPage, "query", "etcd-range", "16")},
		{"one subscriber on each of three nodes, 2,000 writes/s", "no event missed, p99 < 50 ms after the acknowledgement", inCluster(subscribed("--rate", "2000"))},
		{"one subscriber on each of three nodes, 64 unthrottled writers", "no event missed", inCluster(subscribed())},
		{"1,000 subscribers of a session each against etcd's watches, 1,000 writes/s", "no event missed", subscribersAgainstEtcd(1000, 1000)},
		{"1,000 subscribers of one session against etcd's watches, 50 writes/s", "no event missed", subscribersAgainstEtcd(1, 50)},
		{"local reads of three nodes against one, each limited to 0.3 CPU", "2.6 ×", heldBack},
		{"an empty node joins, " + whole(float64(count)) + " nodes, " + joinRate + " writes/s", "< 3 min with 10,000,000; p99 of writes < 2 × quiet",
			started((*bench).lone, func(s *session, t *trio) (string, verdict, error) { return newFollower(s, t, count) })},
	}
}

// on runs a workload of memory-graph bench against running nodes.
func (s *session) on(t *trio, to string, args ...string) (result, error) {
	var addresses, pids []string
	for _, n := range t.nodes {
		pids = append(pids, strconv.Itoa(n.pid()))
		isWantedLeader := to == toLeader && n == t.leader
		isWantedFollower := to == toFollower && n != t.leader && len(addresses) == 0
		if to == toAll || isWantedLeader || isWantedFollower {
			addresses = append(addresses, n.address)
		}
	}
	// These flags come last, so they override the names that the printed command has.
	actual := []string{"--address", strings.Join(addresses, ","), "--pid", strings.Join(pids, ","), "-o", "json"}
	if slices.Contains(args, "--write-address") {
		actual = append(actual, "--write-address", t.leader.address)
	}
	return s.check(s.run(s.bench.binary, append(s.benchArgs(args), "--address", to), "", actual...))
}

// inCluster runs a row on a cluster that is started for it.
func inCluster(measure func(*session, *trio) (string, verdict, error)) func(*session) (string, verdict, error) {
	return started((*bench).ours, measure)
}

// started runs a row on the nodes that start gives.
func started(start func(*bench, context.Context) (*trio, error), measure func(*session, *trio) (string, verdict, error)) func(*session) (string, verdict, error) {
	return func(s *session) (figure string, met verdict, err error) {
		t, err := start(s.bench, s.ctx)
		if err != nil {
			return "", no, err
		}
		defer func() { err = errors.Join(err, t.stop()) }()
		return measure(s, t)
	}
}

// perNode formats the details that every cluster figure reports beside its rate.
func perNode(r result) string {
	text := fmt.Sprintf("%s/s; p50 %s, p99 %s ms", whole(r.PerSecond), short(r.Latency.P50), short(r.Latency.P99))
	text += fmt.Sprintf("; %.1f µs CPU per operation and node; nodes %s cores; client %.2f", r.ServerCPU/max(1, float64(len(r.NodeCores))), cores(r), r.ClientCores)
	if r.Refused > 0 {
		text += fmt.Sprintf("; %d refused", r.Refused)
	}
	return text
}

func cores(r result) string {
	var each []string
	for _, c := range r.NodeCores {
		each = append(each, fmt.Sprintf("%.2f", c))
	}
	return strings.Join(each, " + ")
}

func clusterWrite(rate float64, clients, to string) func(*session) (string, verdict, error) {
	return inCluster(func(s *session, t *trio) (string, verdict, error) {
		r, err := s.on(t, to, "write", "--clients", clients)
		met := open
		if rate > 0 {
			met = judge(r.PerSecond >= rate)
		}
		return perNode(r), met, err
	})
}

func subscribed(more ...string) func(*session, *trio) (string, verdict, error) {
	return func(s *session, t *trio) (string, verdict, error) {
		r, err := s.on(t, toAll, append([]string{"events", "--clients", "64"}, more...)...)
		met := open
		if len(more) > 0 {
			met = judge(r.Above.P99 < subscribedP99 && float64(r.Calls)/max(r.Seconds, 1e-9) >= keptUp*besideRate)
		}
		return fmt.Sprintf("p50 %s, p95 %s, p99 %s ms after the acknowledgement; %s writes/s, p99 %s ms; %s events/s to all three; nodes %s cores",
			short(r.Above.P50), short(r.Above.P95), short(r.Above.P99), whole(float64(r.Calls)/max(r.Seconds, 1e-9)), short(r.Latency.P99),
			whole(r.PerSecond), cores(r)), met, err
	}
}

// heldBack compares a single-node server with a cluster of three, each node limited to a fraction of one processor.
func heldBack(s *session) (string, verdict, error) {
	args := []string{"read", "--local", "--clients", "96", "--connections", "6"}
	one, err := s.held(s.bench.alone, args)
	if err != nil {
		return "", no, err
	}
	three, err := s.held(s.bench.ours, args)
	if err != nil {
		return "", no, err
	}
	times := three.PerSecond / one.PerSecond
	return fmt.Sprintf("%.2f ×: %s/s (nodes %s cores, client %.2f) against %s/s (%s cores)", times, whole(three.PerSecond), cores(three), three.ClientCores,
		whole(one.PerSecond), cores(one)), judge(times >= timesNodes), nil
}

// held runs a workload on nodes that are each limited to a fraction of one processor.
func (s *session) held(start func(context.Context) (*trio, error), args []string) (r result, err error) {
	t, err := start(s.ctx)
	if err != nil {
		return r, err
	}
	var shares []*share
	defer func() {
		err = errors.Join(err, t.stop())
		for _, h := range shares {
			err = errors.Join(err, h.end())
		}
	}()
	for _, n := range t.nodes {
		h, err := holdTo(n.pid(), cpuShare, n.name)
		if err != nil {
			return r, err
		}
		shares = append(shares, h)
	}
	return s.on(t, toAll, args...)
}

// alone starts a server of one node.
func (b *bench) alone(ctx context.Context) (*trio, error) {
	return b.startTrio(func(t *trio) (err error) {
		n := &node{name: "n1", folder: filepath.Join(t.folder, "n1")}
		out, err := t.start(n, b.binary, []string{
			"server", "--data-dir", n.folder, "--grpc-host", "127.0.0.1", "--grpc-port", "0", "--metrics-port", "0", "--log-level", "warn",
		})
		if err != nil {
			return err
		}
		t.nodes = []*node{n}
		t.leader = n
		n.address, err = await(ctx, n.watch(out), n.name, time.After(clusterWait))
		return err
	})
}
