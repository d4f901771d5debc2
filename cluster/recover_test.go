//go:build !wasip1

package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func recovery(w *testNode) Recovery {
	return Recovery{Folder: w.config.Folder, Version: "v-test", Random: rand.NewChaCha8([32]byte{9}), Store: w.config.Store}
}

// lostQuorum returns a stopped three-node cluster with ten sessions, and its first node as the survivor. The other two
// count as permanently lost.
func lostQuorum(t *testing.T) (*testCluster, *testNode) {
	t.Helper()
	c := threeFolders(t)
	for _, w := range c.nodes {
		w.start()
	}
	c.has(c.nodes, nil)
	for i := range 10 {
		propose(t, c.nodes[i%3].node, repeatable(t, i))
	}
	for _, w := range c.nodes {
		wantSessions(t, w.node, 10)
	}
	for _, w := range c.nodes {
		w.stop(false)
	}
	return c, c.nodes[0]
}

// TestRecoveryOfALostQuorum checks that the survivor continues as a new single-node cluster, which accepts new nodes
// and refuses members of the old one.
func TestRecoveryOfALostQuorum(t *testing.T) {
	fresh := diskConfig(t)
	c, left := lostQuorum(t)
	plan, err := recovery(left).Plan()
	if err != nil {
		t.Fatal(err)
	}
	if len(plan.Members) != 3 || plan.LastIndex == 0 || plan.Applied > plan.LastIndex {
		t.Errorf("plan: got %+v", plan)
	}
	if meta, err := identity.Load(identity.Folder(left.config.Folder)); err != nil || meta.ClusterID != plan.FromCluster {
		t.Errorf("after a plan: got %+v, %v, want the folder as it was", meta, err)
	}
	if err := identity.Folder(left.config.Folder).SetRemoved([]string{plan.NodeID}); err != nil {
		t.Fatal(err)
	}
	done, err := recovery(left).Run()
	if err != nil {
		t.Fatal(err)
	}
	if removed, err := identity.Folder(left.config.Folder).Removed(); err != nil || len(removed) > 0 {
		t.Errorf("removed from the new cluster: %v, %v", removed, err)
	}
	if told, err := json.Marshal(plan); err != nil || strings.Contains(string(told), "finished") {
		t.Errorf("a plan says when it ended: %s, %v", told, err)
	}
	if done.Finished.IsZero() || done.FromCluster == done.ToCluster || done.FromLineage == done.ToLineage || done.LastIndex != plan.LastIndex {
		t.Errorf("record: got %+v", done)
	}
	wantRecord(t, left, done)

	old := c.nodes[1]
	left.start()
	c.until("the node to lead alone", func() bool { return left.node.Ready() == nil })
	wantSessions(t, left.node, 10)
	sys := left.node.Machine().Store().System()
	if sys.ClusterID != done.ToCluster || sys.Lineage != done.ToLineage || uint64(fsm.Revision(sys)) <= done.Revision+fsm.RevisionLeap {
		t.Errorf("state: got cluster %s, lineage %x, revision %d, want those of %+v", sys.ClusterID, sys.Lineage, fsm.Revision(sys), done)
	}
	if r := propose(t, left.node, repeatable(t, 3)); !r.Replayed {
		t.Error("a retry of a command of the old cluster took effect again")
	}
	propose(t, left.node, repeatable(t, 10))
	joiner := c.addNode(fresh, MembersConfig{Joins: true, Settings: quick()})
	joiner.start()
	c.has([]*testNode{left, joiner}, nil)
	wantSessions(t, joiner.node, 11)
	old.start()
	c.has([]*testNode{left, joiner}, nil)
	if id := old.node.Identity().ClusterID; id != done.FromCluster {
		t.Errorf("a node of the old cluster: it is of %s now, want %s", id, done.FromCluster)
	}
}

// wantRecord checks that the data directory has the recovery record and the old log.
func wantRecord(t *testing.T, w *testNode, want RecoveryRecord) {
	t.Helper()
	folder := identity.Folder(w.config.Folder)
	names, err := folder.Recoveries()
	if err != nil || len(names) != 1 {
		t.Fatalf("records: got %v, %v, want one", names, err)
	}
	text, err := folder.ReadRecovery(names[0])
	if err != nil {
		t.Fatal(err)
	}
	wantText, err := json.MarshalIndent(want, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(bytes.TrimSpace(text), wantText) {
		t.Errorf("record: got\n%s\nwant\n%s", text, wantText)
	}
	if files, err := os.ReadDir(want.RaftLog); err != nil || len(files) == 0 {
		t.Errorf("the old log: got %v, %v", files, err)
	}
}

// TestRecoveryThatIsCutShort interrupts a recovery after each step. A node must not start on a partially recovered
// directory, and running the recovery again must complete it.
func TestRecoveryThatIsCutShort(t *testing.T) {
	c, left := lostQuorum(t)
	died := errors.New("the power was cut")
	r := recovery(left)
	for _, step := range []string{"record", "identity", "replay", "log", "role", "rows"} {
		r.interrupt = func(at string) error {
			if at == step {
				return died
			}
			return nil
		}
		if _, err := r.Run(); !errors.Is(err, died) {
			t.Fatalf("%s: got %v", step, err)
		}
		if step == "record" || step == "rows" {
			continue // the directory is still unchanged, or fully recovered
		}
		n, err := Open(left.config)
		if err == nil {
			t.Errorf("%s: the node starts", step)
			stop(t, n)
		}
	}
	r.interrupt = nil
	done, err := r.Run()
	if err != nil {
		t.Fatal(err)
	}
	wantRecord(t, left, done)
	left.start()
	c.until("the node to lead alone", func() bool { return left.node.Ready() == nil })
	wantSessions(t, left.node, 10)
	if _, err := r.Run(); err == nil {
		t.Error("a running node was recovered")
	}
}

// TestRecoveryLeavesWhatCameAfterIt interrupts a recovery before its last step, when the node can already start as the
// new cluster. Completing the recovery must preserve the writes made since.
func TestRecoveryLeavesWhatCameAfterIt(t *testing.T) {
	c, left := lostQuorum(t)
	died := errors.New("the power was cut")
	r := recovery(left)
	r.interrupt = func(at string) error {
		if at == "rows" {
			return died
		}
		return nil
	}
	if _, err := r.Run(); !errors.Is(err, died) {
		t.Fatalf("got %v", err)
	}
	left.start()
	c.until("the node to lead alone", func() bool { return left.node.Ready() == nil })
	propose(t, left.node, repeatable(t, 10))
	after := crashed(t, left.config) // the last write is only in the log
	left.stop(false)
	left.config = after
	r.Folder = after.Folder
	folder, gone := identity.Folder(left.config.Folder), []string{"node-00000001"}
	if err := folder.SetRemoved(gone); err != nil { // as when the new cluster has removed a member
		t.Fatal(err)
	}
	r.interrupt = nil
	done, err := r.Run()
	if err != nil {
		t.Fatal(err)
	}
	wantRecord(t, left, done)
	if removed, err := folder.Removed(); err != nil || !slices.Equal(removed, gone) {
		t.Errorf("removed from the new cluster: got %v, %v, want %v", removed, err, gone)
	}
	left.start()
	c.until("the node to lead alone", func() bool { return left.node.Ready() == nil })
	wantSessions(t, left.node, 11)
}

// TestRecoveryFromTheLogAlone recovers a node with an empty store. A store that is being rebuilt after corruption stays
// empty while there is no quorum to establish the commit index.
func TestRecoveryFromTheLogAlone(t *testing.T) {
	c, left := lostQuorum(t)
	if err := os.RemoveAll(identity.Folder(left.config.Folder).Store()); err != nil {
		t.Fatal(err)
	}
	if _, err := recovery(left).Run(); err != nil {
		t.Fatal(err)
	}
	left.start()
	c.until("the node to lead alone", func() bool { return left.node.Ready() == nil })
	wantSessions(t, left.node, 10)
}

// TestRecoveryOfWhatHoldsNothing checks that the error for a directory without data names the remedy.
func TestRecoveryOfWhatHoldsNothing(t *testing.T) {
	empty := Recovery{Folder: t.TempDir(), Random: rand.NewChaCha8([32]byte{9})}
	if _, err := empty.Run(); err == nil || !strings.Contains(err.Error(), "not the data directory") {
		t.Errorf("an empty folder: got %v", err)
	}
	config := diskConfig(t)
	c := newTestCluster(t)
	w := c.addNode(config, MembersConfig{Joins: true})
	w.start()
	w.stop(true)
	if _, err := recovery(w).Run(); err == nil || !strings.Contains(err.Error(), "no cluster") {
		t.Errorf("a node that waits: got %v", err)
	}
	w.start()
	if err := w.node.Adopt("11111111-2222-4333-8444-555555555555", 7); err != nil {
		t.Fatal(err)
	}
	w.stop(true)
	if _, err := recovery(w).Run(); err == nil || !strings.Contains(err.Error(), "nothing is lost") {
		t.Errorf("a node that was welcomed and has nothing: got %v", err)
	}
}

// TestNothingIsRecoveredFromQuarantine checks that diverged state cannot become the basis of a new cluster.
func TestNothingIsRecoveredFromQuarantine(t *testing.T) {
	config := diskConfig(t)
	n := start(t, config)
	n.health.saveQuarantine(errors.New("for the test"))
	stop(t, n)
	_, err := Recovery{Folder: config.Folder, Version: "v-test", Random: rand.NewChaCha8([32]byte{9}), Store: config.Store}.Run()
	if err == nil || !strings.Contains(err.Error(), "quarantine") {
		t.Errorf("recovery: %v", err)
	}
}
