//go:build linux

package operations

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var (
	soakFor   = flag.Duration("soak", 0, "duration of the soak test's load; 0 skips the test")
	soakPace  = flag.Duration("soak-pace", 2*time.Second, "time between two conversations of one sender at the base load")
	soakBurst = flag.Float64("soak-burst", 0, "the burst as a multiple of the base load; 0 derives it from the capacity")
	soakDir   = flag.String("soak-dir", "", "directory in which a failed soak or uptime test keeps its data")
	released  = flag.String("released", "", "binary on which the soak test starts")
	python    = flag.String("python", "", "Python with the packages of ../otlp/testdata/requirements.txt")
)

const (
	// The burst is maxBurstFactor times the base load, or burstShare of the measured capacity if that is less.
	maxBurstFactor = 10
	burstShare     = 0.7
	stepTimeout    = 5 * time.Minute
)

// soak is one run of TestSoak.
type soak struct {
	*proxied
	cluster  *cluster.Cluster
	security *cluster.Security
	traffic  *traffic
	phases   phases
	// burstFactor is the burst as a multiple of the base load.
	burstFactor    float64
	erasedSessions []string
	table          strings.Builder
	audited        string
}

// scaled converts minutes of a 30-minute run to the duration of this one.
func scaled(minutes float64) time.Duration { return time.Duration(minutes / 30 * float64(*soakFor)) }

// TestSoak runs each event and each check as a subtest, so that one failure does not hide the others.
func TestSoak(t *testing.T) {
	if *soakFor == 0 {
		t.Skip("slow, and needs nginx, Python and the last release: make soak runs it")
	}
	s := startSoak(t)
	began := time.Now()
	for _, event := range []struct {
		minute float64
		name   string
		run    func(*testing.T)
	}{
		{5, "archival by the last release", s.countArchives},
		{5, "upgrade n1", s.upgrade(0)},
		{6, "erasure in a mixed cluster", s.erase(1, "subject", "user_id="+userName(1))},
		{7, "upgrade n2", s.upgrade(1)},
		{8, "upgrade n3", s.upgrade(2)},
		{9, "finalize", s.finalize},
		{9, "erasure after finalize", s.erase(2, "--user", userName(2))},
		{11, "killed leader", s.killLeader},
		{13, "capacity", s.measureCapacity},
		{14, "burst", s.burst},
		{15, "erasure after the burst", s.erase(3, "--user", userName(3))},
		{18, "memory", s.checkMemory},
		{30, "archival in all", s.countArchives},
	} {
		<-time.After(time.Until(began.Add(scaled(event.minute))))
		s.phases.begin(t, event.name)
		t.Run(event.name, event.run)
	}
	s.traffic.stop()
	t.Run("digests", s.checkDigests)
	t.Run("calls", s.checkStored)
	t.Run("shutdown", func(t *testing.T) { check(t, s.cluster.Stop(t.Context())) })
	t.Run("disks", s.checkDisks)
	fmt.Printf("\n%s\n%s\n", &s.table, s.audited)
}

// row adds a line to the table, under the name of the subtest.
func (s *soak) row(t *testing.T, format string, args ...any) {
	fmt.Fprintf(&s.table, "%-30s%s\n", strings.ReplaceAll(filepath.Base(t.Name()), "_", " "), fmt.Sprintf(format, args...))
}

// runDir returns a new directory, which a failed test keeps.
func runDir(t *testing.T) string {
	check(t, os.MkdirAll(*soakDir, 0o700))
	dir := must(os.MkdirTemp(*soakDir, "run"))(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("data, keys and logs are in %s", dir)
			return
		}
		check(t, os.RemoveAll(dir))
	})
	return dir
}

// startSoak returns when the cluster has acknowledged a call of each sender.
func startSoak(t *testing.T) *soak {
	dir := runDir(t)
	s := &soak{proxied: &proxied{binary: binary(t), dir: dir}, security: must(cluster.NewSecurity(dir))(t)}
	s.security.APIKey = proxiedKey
	s.createKeys(t)
	s.run(t, "", "secrets", "create", "archive.key")
	check(t, os.Mkdir(dir+"/vault", 0o700))
	s.cluster = must(cluster.NewCluster(cluster.Config{
		Binary: *released, Dir: dir, Size: 3, Security: s.security,
		Network: distantNetwork{t: t, peerListen: map[int]string{}},
		Args: []string{
			"--raft-timing", "wan", "--base-path", "/graph", "--max-connections-per-address", "0",
			"--memory", fmt.Sprint(memoryLimitMiB, "MiB"), "--pprof",
			"--vault-url", "file://" + dir + "/vault", "--archive-key-file", dir + "/archive.key",
			"--archive-after", scaled(3).String(), "--archive-interval", scaled(1).String(),
		},
	}))(t)
	t.Cleanup(func() { check(t, errors.Join(s.cluster.Kill(), s.cluster.KeepLogs())) })
	check(t, s.cluster.Found(bounded(t)))
	s.phases.begin(t, "last release")
	via := route{security: s.security, launch: (*exec.Cmd).Start, nodes: s.cluster.Addresses()}
	s.traffic = startTraffic(t, s.proxied, via, *soakPace)
	return s
}

func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	t.Cleanup(cancel)
	return ctx
}

// dial connects to a node without nginx.
func dial(t *testing.T, c *cluster.Cluster, node *cluster.Node) *grpc.ClientConn {
	conn := must(c.Dial(node.Addresses().API, grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20))))(t)
	t.Cleanup(func() { check(t, conn.Close()) })
	return conn
}

func (s *soak) countArchives(t *testing.T) {
	archives := graphgrpc.NewArchiveServiceClient(dial(t, s.cluster, s.cluster.Nodes[0]))
	count := 0
	eventually(t, func() error {
		request := &pb.ListArchivesRequest{Limit: 1000}
		for more := true; more; more = request.PageToken != "" {
			page := must(archives.List(t.Context(), request))(t)
			request.PageToken = page.NextPageToken
			for _, archive := range page.Archives {
				if archive.State == "removed" {
					count++
				}
			}
		}
		if count == 0 {
			return errors.New("no session is archived")
		}
		return nil
	})
	s.row(t, "%d sessions", count)
}

func (s *soak) upgrade(number int) func(*testing.T) {
	return func(t *testing.T) {
		node := s.cluster.Nodes[number]
		if err := node.Stop(t.Context()); err != nil {
			t.Error(err)
		}
		node.Use(s.binary)
		s.restart(t, node)
	}
}

func (s *soak) restart(t *testing.T, node *cluster.Node) {
	check(t, node.Start(t.Context()))
	check(t, s.cluster.AwaitWhole(bounded(t)))
}

// finalize repeats the command, because the leader may not know yet which level a restarted member supports.
// The last release may already have the current level.
func (s *soak) finalize(t *testing.T) {
	node := s.cluster.Nodes[0]
	level := func() uint32 { return must(s.cluster.Status(t.Context(), node))(t).FeatureLevel }
	before := level()
	var supported uint32
	for _, member := range must(s.cluster.Status(t.Context(), node))(t).Members {
		supported = max(supported, member.MaxFeatureLevel)
	}
	eventually(t, func() error {
		out, err := s.cluster.Command(t.Context(), node, "cluster", "finalize")
		if err == nil && level() != supported {
			return fmt.Errorf("the feature level is %d, want %d: %s", level(), supported, out)
		}
		return err
	})
	s.row(t, "feature level %d to %d", before, level())
}

func (s *soak) erase(user int, selector ...string) func(*testing.T) {
	return func(t *testing.T) {
		eventually(t, func() error { return s.traffic.retire(userName(user)) })
		began := time.Now()
		args := append([]string{"erase"}, selector...)
		// The users say similar words, so the erasure may end as incomplete, which fails a command that waits.
		var e struct {
			ID       string `json:"erasure_id"`
			Finished string `json:"finished_at"`
		}
		check(t, json.Unmarshal([]byte(s.run(t, "", append(args, "--wait=false", "-o", "json")...)), &e))
		eventually(t, func() error {
			shown := s.run(t, "", "erase", "show", e.ID, "-o", "json")
			if err := json.Unmarshal([]byte(shown), &e); err != nil || e.Finished != "" {
				return err
			}
			return fmt.Errorf("the erasure has not ended: %s", shown)
		})
		var signed struct{ Receipt struct{ Sessions []string } }
		check(t, json.Unmarshal([]byte(s.run(t, "", "erase", "show", e.ID, "--receipt")), &signed))
		if len(signed.Receipt.Sessions) == 0 {
			t.Error("the receipt names no session")
		}
		s.erasedSessions = append(s.erasedSessions, signed.Receipt.Sessions...)
		s.row(t, "%d sessions in %.1f s", len(signed.Receipt.Sessions), time.Since(began).Seconds())
	}
}

func (s *soak) killLeader(t *testing.T) {
	leader := must(s.cluster.AwaitLeader(bounded(t)))(t)
	check(t, leader.Kill())
	defer s.restart(t, leader)
	began := time.Now()
	next := must(s.cluster.AwaitLeader(bounded(t)))(t)
	s.row(t, "%s replaced %s in %.1f s", next.Name(), leader.Name(), time.Since(began).Seconds())
	<-time.After(scaled(1))
}

// rateAt runs a multiple of the base load for a while, and returns the calls a second that the senders played.
func (s *soak) rateAt(factor float64, duration time.Duration) float64 {
	defer s.traffic.pace.Store(int64(*soakPace))
	s.traffic.pace.Store(int64(float64(*soakPace) / factor))
	before := s.traffic.playedCalls.Load()
	<-time.After(duration)
	return float64(s.traffic.playedCalls.Load()-before) / duration.Seconds()
}

// measureCapacity offers the load that would allow the full burst, to senders that wait for their acknowledgements.
// A burst above the capacity must lose calls, because an exporter's queue and retries are bounded.
func (s *soak) measureCapacity(t *testing.T) {
	base := float64(s.traffic.playedCalls.Load()) / time.Since(s.phases[0].began).Seconds()
	s.traffic.flushing.Store(true)
	defer s.traffic.flushing.Store(false)
	capacity := s.rateAt(maxBurstFactor/burstShare, scaled(0.5))
	s.burstFactor = min(max(burstShare*capacity/base, 1), maxBurstFactor)
	s.row(t, "%.0f calls/s; the base load is %.1f", capacity, base)
}

func (s *soak) burst(t *testing.T) {
	factor := cmp.Or(*soakBurst, s.burstFactor)
	s.row(t, "%.0f calls/s for %v, at %.1f times the base load", s.rateAt(factor, scaled(1)), scaled(1), factor)
}
