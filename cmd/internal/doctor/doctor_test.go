package doctor

import (
	"crypto/x509"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestThresholds(t *testing.T) {
	const gib = 1 << 30
	now, ms := time.Unix(1_800_000_000, 0), time.Millisecond
	backup := func(age time.Duration, lineage string, v depot.Verdict) depot.Backup {
		return depot.Backup{Taken: now.Add(-age), Lineage: lineage, Verdict: v}
	}
	age := func(all ...depot.Backup) Finding { return checkBackupAge(all, "ours", time.Hour, now) }
	skew := func(offset time.Duration) Finding {
		members := []*pb.ClusterMember{{Id: "down"}, {Id: "n2", Clock: timestamppb.New(now.Add(offset))}}
		return runningNode{status: &pb.ClusterStatusResponse{Members: members}, asked: now, answered: now.Add(2 * time.Second)}.clockSkews()[0]
	}
	byIP := &x509.Certificate{DNSNames: []string{"localhost"}, IPAddresses: []net.IP{net.ParseIP("10.0.0.1")}}
	byName := &x509.Certificate{DNSNames: []string{"*.example.com"}}
	limit := config.MemoryPlan{Total: 2 * gib, Source: "--memory"}
	for _, c := range []struct {
		got    Finding
		status Status
		detail string
	}{
		{age(backup(5*time.Hour, "ours", depot.Good), backup(90*time.Minute, "ours", depot.Good)), OK, "1h30m0s old"},
		{age(backup(3*time.Hour, "ours", depot.Good), backup(0, "ours", depot.Faulty), backup(0, "other", depot.Good)), Fail, "3h0m0s old"},
		{age(backup(0, "ours", depot.Unverified)), Warn, "no verified backup"},
		{skew(2500 * ms), OK, "against 1 other"}, // the call itself took 2 s
		{skew(5 * time.Second), Warn, "n2 is at least 3s ahead"},
		{skew(-5 * time.Second), Warn, "n2 is at least 5s behind"},
		{checkNames(byIP, "10.0.0.1", ""), OK, "names 10.0.0.1"},
		{checkNames(byIP, "10.0.0.2", "10.0.0.1:1"), Fail, "not for this node's 10.0.0.2"},
		{checkNames(byIP, "0.0.0.0", "10.0.0.2:1"), Warn, "not for this node's 10.0.0.2"},
		{checkNames(byName, "10.0.0.2", ""), Warn, "*.example.com"},
		{checkNames(byName, "::", "n1.example.com:1"), OK, "names n1.example.com"},
		{checkFsync([]time.Duration{ms}), OK, "p99 1ms"},
		{checkFsync([]time.Duration{40 * ms, ms, 2 * ms}), Warn, "median 2ms, p99 40ms"},
		{checkMemory(limit, 4*gib, 8*gib, gib), OK, "2.0 GiB"},
		{checkMemory(limit, gib, 8*gib, 0), Fail, "cgroup allows 1.0 GiB"},
		{checkMemory(limit, 0, gib, 0), Fail, "machine has 1.0 GiB"},
		{checkMemory(limit, 0, 8*gib, 3*gib), Warn, "uses 3.0 GiB"},
		{checkMemory(config.MemoryPlan{}, 0, gib/2, 0), Warn, "512.0 MiB"},
	} {
		if c.got.Status != c.status || !strings.Contains(c.got.Detail, c.detail) || (c.got.Fix == "") != (c.status == OK) {
			t.Errorf("got %+v, want %s with %q, and a fix unless it is ok", c.got, c.status, c.detail)
		}
	}
}

func TestPeersOfASingleNodeHaveOneFinding(t *testing.T) {
	for want, problems := range map[Status][]string{Skipped: nil, Fail: {"n1: disk too full for writes"}} {
		d := doctor{Options: Options{Config: &config.Config{}}, node: runningNode{health: &pb.ClusterHealthResponse{Problems: problems}}}
		if got := d.peers(t.Context()); len(got) != 1 || got[0].Status != want {
			t.Errorf("got %+v, want only %s", got, want)
		}
	}
}
