package clitest

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestTopComputesRatesAndSurvivesRestarts(t *testing.T) {
	member := func(id string, uptime time.Duration, requests uint64) *pb.ClusterMember {
		return &pb.ClusterMember{Id: id, Usage: &pb.ClusterMemberUsage{
			Uptime: durationpb.New(uptime * time.Second), Requests: requests, Writes: requests / 2, Errors: requests / 10, DiskFreeBytes: 3 << 30,
		}}
	}
	before := &pb.ClusterStatusResponse{Members: []*pb.ClusterMember{member("steady", 10, 100), member("restarted", 10, 100)}}
	now := &pb.ClusterStatusResponse{Members: []*pb.ClusterMember{
		member("steady", 12, 300), member("restarted", 1, 0), member("new", 5, 50), {Id: "down", Lag: 7, Problem: "gone \x1b[2J"},
	}}
	text := operate.NewTopFrame(time.Unix(0, 0), before, now).Text()
	wantAll(t, strings.Join(strings.Fields(text), " "), "leader none", "steady unknown unknown 0 100.0 50.0 10.0 3.0 GiB 12s",
		"restarted unknown unknown 0 - - - 3.0 GiB 1s", "new unknown unknown 0 - - - 3.0 GiB 5s", "down unknown unknown 7 - - - - - down gone")
	if strings.Contains(text, "\x1b") {
		t.Errorf("a member's text controls the terminal: %q", text)
	}
}

func TestTopReportsARunningNode(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	lines := strings.Split(strings.TrimSpace(s.must(t, "cluster", "top", "--count", "2", "--interval", "100ms", "-o", "json")), "\n")
	var f operate.TopFrame
	if err := json.Unmarshal([]byte(lines[0]), &f); err != nil || len(lines) != 2 || len(f.Members) != 1 {
		t.Fatalf("got %q (%v), want two frames with one member", lines, err)
	}
	if m := f.Members[0]; m.State != "leader" || m.Requests == nil || *m.Requests == 0 || m.DiskFree == nil || *m.DiskFree == 0 {
		t.Errorf("got %s, want the leader with its request rate and free space", lines[0])
	}
	if r := execute(t, "", "cluster", "top", "--interval", "0s", "--address", s.api); r.code != exitUsage {
		t.Errorf("--interval 0s: exit code %d, want %d", r.code, exitUsage)
	}
}
