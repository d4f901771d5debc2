//go:build unix

package workflow_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// TestAnErasureAndItsFinishSurviveFaults kills the leader and takes the vault away during both, and then restores an
// earlier backup with their receipts.
func TestAnErasureAndItsFinishSurviveFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	const live, archived = "about my landlord in Coimbra, who kept the deposit", "about my mother's operation in Uppsala next week"
	words := []string{"Coimbra", "Uppsala"}
	s := newStage(t)
	s.conversation("bob", "about a sourdough starter in the fridge")
	s.conversation("ada", live)
	old, _ := s.conversation("ada", archived)
	s.run("archive", "now", old)
	s.sideCall("Write a title for: question " + live)
	s.run("archive", "now", s.sideCall("Write a title for: question "+archived))
	s.sideCall("Moderate: question " + archived)
	backup := s.path("before.backup")
	s.run("backup", "create", "-o", backup)

	receipts := s.path("receipts")
	s.must(os.Mkdir(receipts, 0o700))
	first := s.eraseThroughFaults(receipts+"/first.json", "incomplete", "erase", "--user", "ada")
	_, err := s.cluster.Command(t.Context(), s.cluster.Nodes[0], "erase", "verify", receipts+"/first.json")
	if err == nil || !strings.Contains(err.Error(), "exit status 1") || strings.Count(err.Error(), "quotes the subject") != 3 {
		t.Fatalf("verify of an incomplete erasure: %v", err)
	}
	// While the vault was away, the archived side call could not be compared with the messages that were then deleted.
	s.eraseThroughFaults(receipts+"/second.json", "done", "erase", "finish", first, "--erase-unnamed", "--keep", "unsearched")
	s.run("erase", "verify", receipts+"/first.json", "--user", "ada")
	if left := s.stored(); len(left) > 0 {
		t.Errorf("the vault has %q", left)
	}
	s.must(s.cluster.AwaitSameDigest(t.Context()))
	s.must(os.WriteFile(receipts+".audit", s.run("audit", "list", "-o", "json"), 0o600))
	s.must(s.cluster.Stop(t.Context()))
	s.must(os.WriteFile(receipts+".logs", []byte(s.cluster.Logs()), 0o600))

	restore := exec.CommandContext(t.Context(), s.binary, "backup", "restore", backup, "--data-dir", s.path("restored"), "--receipts", receipts)
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	export := s.command(s.alone("restored"), "export", "--omit-archives")
	s.must(os.WriteFile(receipts+".export", export, 0o600))
	if sessions := strings.Count(string(export), `"session":{`); sessions != 1 || !strings.Contains(string(export), "sourdough") {
		t.Errorf("the restored graph has %d sessions, want only Bob's: %s", sessions, export)
	}
	for _, place := range []string{s.path("nodes"), receipts, receipts + ".audit", receipts + ".logs", receipts + ".export"} {
		if found := having(t, place, words...); len(found) > 0 {
			t.Errorf("her words remain: %v", found)
		}
	}
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// sideCall stores a call that names no user, and returns its session.
func (s *stage) sideCall(text string) string {
	s.t.Helper()
	session := call(s, graphgrpc.MemoryGraphServiceClient.CreateSession, &pb.CreateSessionRequest{})
	prompt := call(s, graphgrpc.MemoryGraphServiceClient.AddPrompt, &pb.AddPromptRequest{SessionId: session.Id, Content: text})
	call(s, graphgrpc.MemoryGraphServiceClient.AddResponse, &pb.AddResponseRequest{PromptId: prompt.Id, Content: "Done.", TokenUsage: &pb.TokenUsage{}})
	return session.Id
}

// eraseThroughFaults starts an erasure while the vault is away, and kills the leader while it waits. It saves the receipt.
func (s *stage) eraseThroughFaults(receipt, state string, args ...string) (id string) {
	s.t.Helper()
	s.must(os.Rename(s.path("vault"), s.path("unmounted")))
	id = field(s.t, s.run(append(args, "--wait=false", "-o", "json")...), "erasure_id").(string)
	shown := func(name string) string {
		value, _ := field(s.t, s.run("erase", "show", id, "-o", "json"), name).(string)
		return value
	}
	s.until("the erasure waits for the vault", func() bool { return shown("problem") != "" })
	leader, err := s.cluster.AwaitLeader(s.t.Context())
	s.must(err)
	s.must(leader.Kill())
	s.must(os.Rename(s.path("unmounted"), s.path("vault")))
	s.must(leader.Start(s.t.Context()))
	s.until("the erasure has ended", func() bool { return shown("finished_at") != "" })
	if got := shown("state"); got != state {
		s.t.Fatalf("%v is %s, want %s", args, got, state)
	}
	s.must(os.WriteFile(receipt, s.run("erase", "show", id, "--receipt"), 0o600))
	return id
}
