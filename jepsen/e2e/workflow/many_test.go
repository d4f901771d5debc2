//go:build unix

package workflow_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// manyVariable says how many sessions TestManySessions has; `make bench NAME=archives` sets it.
const manyVariable = "MEMORY_GRAPH_SESSIONS"

const (
	// limitVariable is the duration after which TestManySessions stops archiving. Without it the test runs to the end.
	limitVariable = "MEMORY_GRAPH_ARCHIVE_FOR"
	// keptVariable names a directory that outlasts an interrupted run, so that the next one continues.
	keptVariable = "MEMORY_GRAPH_KEPT_DIR"
	// backupVariable skips the backup if it is "no".
	backupVariable = "MEMORY_GRAPH_BACKUP"
)

// TestManySessions fills a node with sessions of a question and an answer, wipes it, restores it from a backup, archives all
// sessions, and restores a sample. It logs the time and resources that this takes.
func TestManySessions(t *testing.T) {
	many, err := strconv.Atoi(cmp.Or(os.Getenv(manyVariable), "500"))
	if err != nil {
		t.Fatal(err)
	}
	limit, err := time.ParseDuration(cmp.Or(os.Getenv(limitVariable), "0"))
	if err != nil {
		t.Fatal(err)
	}
	run := openManyRun(t, cmp.Or(os.Getenv(keptVariable), t.TempDir()), many)
	s := &stage{t: t, dir: run.dir}
	s.prepare()
	node := s.alone("data")
	if run.Sample == nil {
		began := time.Now()
		ids := fill(t, node, many)
		t.Logf("%d nodes made in %s; %s; %d bytes in the data directory", 3*many, since(began), usageOf(node), bytesBelow(t, node.DataDir()))
		run.Sample = takeSample(t, node, ids)
		if os.Getenv(backupVariable) != "no" {
			node = s.restoreFromBackup(node)
		}
		run.save()
	}
	if run.Archived < many && !archiveAll(t, node, run, limit) {
		if os.Getenv(keptVariable) == "" {
			t.Fatalf("%d of %d sessions are archived", run.Archived, many)
		}
		t.Skipf("run it again to continue in %s", run.dir)
	}
	t.Logf("%d sessions archived in %s and %d runs, %.0f a second",
		many, run.Took.Round(time.Second), run.Runs, float64(many)/run.Took.Seconds())
	restoreSample(t, node, run.Sample)
	t.Logf("%d bytes in the data directory, %d in the vault", bytesBelow(t, node.DataDir()), bytesBelow(t, s.path("vault")))
	if !t.Failed() {
		t.Logf("all %d sampled sessions restored and identical", len(run.Sample))
		run.remove(node)
	}
}

// restoreFromBackup backs up a node, wipes it, and returns a node that was restored from the backup.
func (s *stage) restoreFromBackup(node *cluster.Node) *cluster.Node {
	t := s.t
	began := time.Now()
	s.command(node, "backup", "create", "-o", s.path("all.mgb"))
	t.Logf("backed up in %s", since(began))
	if err := errors.Join(node.Kill(), os.RemoveAll(node.DataDir())); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	restore := exec.CommandContext(t.Context(), s.binary, "backup", "restore", s.path("all.mgb"), "--data-dir", s.path("data"))
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	node = s.alone("data")
	t.Logf("serves again %s after the loss of everything", since(began))
	return node
}

// largeVariable says how many MB the session of TestALargeSession has; `make bench NAME=archives` sets it.
const largeVariable = "MEMORY_GRAPH_SESSION_MB"

// TestALargeSession archives a session and brings it back, and tells how much more memory the node had meanwhile at the most.
func TestALargeSession(t *testing.T) {
	large := 16
	if text := os.Getenv(largeVariable); text != "" {
		var err error
		if large, err = strconv.Atoi(text); err != nil {
			t.Fatal(err)
		}
	}
	s := &stage{t: t, dir: t.TempDir()}
	s.prepare()
	node := s.alone("data")
	id := fillOne(t, node, large)
	timeout := 30 * time.Second * time.Duration(1+large/250) // the server's default, and as much again for each 250 MB
	archives := graphgrpc.NewArchiveServiceClient(dial(t, node))
	for _, step := range []struct {
		what string
		do   func(ctx context.Context) error
	}{
		{"archived", func(ctx context.Context) error {
			_, err := archives.Archive(ctx, &pb.ArchiveSessionRequest{SessionId: id})
			return err
		}},
		{"restored", func(ctx context.Context) error {
			_, err := archives.Restore(ctx, &pb.RestoreSessionRequest{SessionId: id})
			return err
		}},
	} {
		before, most := memoryOf(node.PID()), peakOf(t, node.PID())
		began := time.Now()
		s.until("it is "+step.what, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			err := step.do(ctx)
			if err != nil && status.Code(err) != codes.FailedPrecondition { // what has left the graph is still being swept
				t.Fatal(err)
			}
			return err == nil
		})
		t.Logf("%d MB %s in %s, with %d MiB of memory before and %d at the most", large, step.what, since(began), before>>20, most()>>20)
	}
	if got := len(exported(s.command(node, "export"))); got < large {
		t.Errorf("%d records are back", got)
	}
}

// fillOne imports a session of so many prompts of 1 MB.
func fillOne(t *testing.T, node *cluster.Node, large int) (id string) {
	t.Helper()
	stream, err := graphgrpc.NewGraphTransferServiceClient(dial(t, node)).Import(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	id = uuid.NewString()
	chunk := &pb.ImportRequest{Nodes: []*pb.Node{{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}}}}
	chance := rand.New(rand.NewPCG(1, 2))
	for range large {
		text := make([]byte, 1_000_000) // as long as a prompt may be
		for i := range text {
			text[i] = byte('a' + chance.IntN(26))
		}
		prompt := uuid.NewString()
		chunk.Nodes = append(chunk.Nodes, &pb.Node{Id: prompt, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Id: prompt, SessionId: id, Content: string(text)}}})
		chunk.Edges = append(chunk.Edges, &pb.Edge{Id: uuid.NewString(), FromNodeId: prompt, ToNodeId: id, Type: pb.EdgeType_EDGE_TYPE_BELONGS_TO})
		if err := stream.Send(chunk); err != nil {
			break // CloseAndRecv tells why
		}
		chunk = &pb.ImportRequest{}
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	return id
}

// peakOf looks at the memory of a process from now on, until most is called, which tells what it was at the most.
func peakOf(t *testing.T, pid int) (most func() int64) {
	stop, peak := make(chan struct{}), make(chan int64, 1)
	go func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for most := int64(0); ; {
			most = max(most, memoryOf(pid))
			select {
			case <-tick.C:
			case <-stop:
				peak <- most
				return
			}
		}
	}()
	end := sync.OnceValue(func() int64 { close(stop); return <-peak })
	t.Cleanup(func() { end() })
	return end
}

func since(began time.Time) time.Duration { return time.Since(began).Round(100 * time.Millisecond) }

// alone starts a node that is alone.
func (s *stage) alone(folder string, more ...string) *cluster.Node {
	s.t.Helper()
	node := cluster.New(cluster.Options{Binary: s.binary, DataDir: s.path(folder), Args: append(s.archives(), more...)})
	if err := node.Start(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = node.Kill() })
	return node
}

func dial(t *testing.T, node *cluster.Node) *grpc.ClientConn {
	t.Helper()
	conn, err := node.Dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// fill imports sessions of a question and an answer, and returns their ids.
func fill(t *testing.T, node *cluster.Node, many int) (ids []string) {
	t.Helper()
	stream, err := graphgrpc.NewGraphTransferServiceClient(dial(t, node)).Import(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	const atOnce = 150 // of six records each
	for first := 0; first < many; first += atOnce {
		chunk := &pb.ImportRequest{}
		for i := first; i < min(first+atOnce, many); i++ {
			session, prompt, response := uuid.NewString(), uuid.NewString(), uuid.NewString()
			ids = append(ids, session)
			if len(ids)%100_000 == 0 {
				t.Logf("%d sessions sent", len(ids))
			}
			text := fmt.Sprintf("What became of parcel %d, which was to be at the door by noon? ", i)
			chunk.Nodes = append(chunk.Nodes,
				&pb.Node{Id: session, NodeData: &pb.Node_Session{Session: &pb.Session{Id: session, Metadata: map[string]string{"customer": strconv.Itoa(i)}}}},
				&pb.Node{Id: prompt, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Id: prompt, SessionId: session, Content: text}}},
				&pb.Node{Id: response, NodeData: &pb.Node_Response{Response: &pb.ResponseNode{Id: response, PromptId: prompt, Content: strings.Repeat("It is on its way. ", 20), TokenUsage: &pb.TokenUsage{PromptTokens: 20, CompletionTokens: 100, TotalTokens: 120}}}})
			chunk.Edges = append(chunk.Edges,
				&pb.Edge{Id: uuid.NewString(), FromNodeId: prompt, ToNodeId: session, Type: pb.EdgeType_EDGE_TYPE_BELONGS_TO},
				&pb.Edge{Id: uuid.NewString(), FromNodeId: response, ToNodeId: prompt, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO},
				&pb.Edge{Id: uuid.NewString(), FromNodeId: response, ToNodeId: session, Type: pb.EdgeType_EDGE_TYPE_BELONGS_TO})
		}
		if err := stream.Send(chunk); err != nil {
			break // CloseAndRecv tells why
		}
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	return ids
}

// memoryOf returns the anonymous resident memory of a process, in bytes.
func memoryOf(pid int) int64 { return statusBytes(pid, "RssAnon:") }

// statusBytes returns a size from the status of a process. It is 0 except on Linux.
func statusBytes(pid int, name string) int64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, text, _ := strings.Cut(string(status), name)
	kib := int64(0)
	_, _ = fmt.Sscan(text, &kib)
	return kib << 10
}

// usageOf describes the CPU time and memory of a node since its start.
func usageOf(node *cluster.Node) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", node.PID()))
	_, text, _ := strings.Cut(string(stat), ") ")
	fields := strings.Fields(text)
	if len(fields) < 13 {
		return "CPU and memory unknown"
	}
	var user, system float64 // hundredths of a second
	_, _ = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	return fmt.Sprintf("server CPU %.1f s, anonymous memory %d MiB, peak RSS %d MiB",
		(user+system)/100, memoryOf(node.PID())>>20, statusBytes(node.PID(), "VmHWM:")>>20)
}
