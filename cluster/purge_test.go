package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// filesWith returns the files below a directory that contain text.
func filesWith(t *testing.T, folder, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		if bytes.Contains(content, []byte(text)) {
			found = append(found, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// remainsOf is filesWith for a plaintext directory. It also decodes tables and compressed log entries.
func remainsOf(t *testing.T, folder, text string) []string {
	t.Helper()
	found, err := remains.Find(t.Context(), folder, []string{text})
	if err != nil {
		t.Fatal(err)
	}
	return found[text]
}

// purgeAll purges the data deleted up to index on the given members.
func (c *trio) purgeAll(leader *Node, index uint64, members ...int) {
	c.t.Helper()
	ctx := timeout(c.t)
	for now := leader; now.Pad(ctx, index) != nil; now, _ = c.leader() { // a stall can cause an election
		c.wait(ctx, "the log to be padded")
	}
	for _, i := range members {
		n := c.nodes[i]
		for done := false; !done; {
			var err error // may be transient, such as a connection still in backoff after a restart
			if done, err = leader.PurgeMember(ctx, n.Identity().NodeID, addressOf(i), index); !done {
				c.wait(ctx, fmt.Sprintf("a purge, which says %v", err))
			}
		}
	}
}

// TestAPurgeReachesWhatAReaderHadKept checks that a purge removes deleted rows that a compaction preserved for an open
// reader, in new files that no ordinary compaction would revisit.
func TestAPurgeReachesWhatAReaderHadKept(t *testing.T) {
	const planted = "a text that must be forgotten"
	c := diskConfig(t)
	n := start(t, c)
	for i := range 200 {
		propose(t, n, createSession(t, sessionID(i)))
	}
	propose(t, n, encode(t, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{
		Session: &pb.Session{Id: sessionID(999), Metadata: map[string]string{"user": planted}},
	}}}))
	reader := n.Machine().Store().Snapshot()
	propose(t, n, encode(t, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: sessionID(999)}}}))
	index := n.Machine().Applied()
	if err := n.Machine().Store().CompactAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.Pad(t.Context(), index); err != nil {
		t.Fatal(err)
	}
	if done, err := n.Purge(index); done || err != nil {
		t.Errorf("purged while somebody reads: %v", err)
	}
	reader.Close()
	ctx := timeout(t)
	for done := false; !done; {
		var err error
		if done, err = n.Purge(index); err != nil || ctx.Err() != nil {
			t.Fatal(err, ctx.Err())
		}
		runtime.Gosched()
	}
	wantSessions(t, n, 200)
	stop(t, n)
	if found := remainsOf(t, c.Folder, planted); len(found) > 0 {
		t.Errorf("the text is still in %v", found)
	}
}

// TestWhoGetsASnapshotHasNotPurged checks that receiving a snapshot invalidates a purge, because the sender may not
// have purged yet.
func TestWhoGetsASnapshotHasNotPurged(t *testing.T) {
	n := start(t, testConfig(t))
	propose(t, n, createSession(t, sessionID(0)))
	index := n.Machine().Applied()
	if err := n.Pad(t.Context(), index); err != nil {
		t.Fatal(err)
	}
	purged := func() bool {
		done, err := n.Purge(index)
		if err != nil {
			t.Fatal(err)
		}
		return done
	}
	for ctx := timeout(t); !purged(); runtime.Gosched() {
		if ctx.Err() != nil {
			t.Fatal(ctx.Err())
		}
	}

	meta, from, err := n.snapshots.Open(liveID)
	if err != nil {
		t.Fatal(err)
	}
	to, err := n.snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	if err == nil {
		_, err = io.Copy(to, from)
	}
	if err := errors.Join(err, from.Close()); err != nil {
		t.Fatal(err)
	}
	if purged() {
		t.Error("it has purged while a snapshot comes in")
	}
	if err := to.Close(); err != nil {
		t.Fatal(err)
	}
	if purged() {
		t.Error("it has purged while a snapshot is there to be restored")
	}
	_, in, err := n.snapshots.Open(to.ID())
	if err == nil {
		err = n.raftFSM.Restore(in)
	}
	if err != nil {
		t.Fatal(err)
	}
	if purged() {
		t.Error("it has purged although it has the files of another")
	}
}

// TestAPurgeLeavesNothingOfWhatWasDeleted searches every file of every node for deleted text, including a node that was
// down.
func TestAPurgeLeavesNothingOfWhatWasDeleted(t *testing.T) {
	const planted = "a text that must be forgotten"
	c := newTrio(t, 3, func(_ int, config *Config) { *config = inFolder(t, *config) })
	leader, at := c.leader()
	propose(t, leader, again(t, 9, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{
		Session: &pb.Session{Id: sessionID(9), Metadata: map[string]string{"user": planted}},
	}}}))
	propose(t, leader, repeatable(t, 0))
	c.agree()
	for i, n := range c.nodes {
		if err := n.Snapshot(); err != nil {
			t.Fatal(err)
		}
		if len(remainsOf(t, c.configs[i].Folder, planted)) == 0 {
			t.Fatalf("node %d does not have the text: this test shows nothing", i)
		}
	}
	away := c.followers(at)[0]
	if err := c.nodes[away].Close(); err != nil {
		t.Fatal(err)
	}
	c.nodes[away] = nil
	propose(t, leader, again(t, 10, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: sessionID(9)}}}))
	index := leader.Machine().Applied()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if done, err := leader.PurgeMember(ctx, "n9-00000000", addressOf(away), index); done || err == nil {
		t.Errorf("a member that is away has purged: %v", err)
	}
	c.purgeAll(leader, index, at, c.followers(at)[0])
	c.open(away)
	c.ready()
	leader, at = c.leader()
	c.purgeAll(leader, index, at, c.followers(at)[0], c.followers(at)[1])
	propose(t, leader, repeatable(t, 1))
	c.stop()
	for i := range c.configs {
		if found := remainsOf(t, c.configs[i].Folder, planted); len(found) > 0 {
			t.Errorf("node %d still has the text in %v", i, found)
		}
	}
	for i := range c.configs {
		c.open(i)
	}
	c.ready()
	for _, n := range c.nodes {
		wantSessions(t, n, 2)
	}
}

// TestAPurgeReachesWhoWasRemovedMeanwhile purges a removed member that returns with its old data directory. It receives
// a snapshot, but the superseded entries remain in the free pages of its log.
func TestAPurgeReachesWhoWasRemovedMeanwhile(t *testing.T) {
	const planted = "a text that must be forgotten"
	c := newTrio(t, 3, func(i int, config *Config) {
		small(i, config)
		*config = inFolder(t, *config)
	})
	leader, at := c.leader()
	propose(t, leader, again(t, 9, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{
		Session: &pb.Session{Id: sessionID(9), Metadata: map[string]string{"user": planted}},
	}}}))
	c.agree()
	away := c.followers(at)[0]
	id := c.nodes[away].Identity().NodeID
	c.crash(away)
	c.changeMembers(func(n *Node) (uint64, error) { return n.RemoveServer(timeout(t), id, 0) })
	propose(t, leader, again(t, 10, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: sessionID(9)}}}))
	index := leader.Machine().Applied()
	c.purgeAll(leader, index, c.followers(away)...)
	c.cutLog(0)

	if len(remainsOf(t, c.configs[away].Folder, planted)) == 0 {
		t.Fatal("who comes back does not have the text: this test shows nothing")
	}
	c.open(away)
	c.changeMembers(func(n *Node) (uint64, error) { return n.AddVoter(timeout(t), id, addressOf(away), 0) })
	c.agree()
	c.purgeAll(leader, index, away)
	c.stop()
	for i := range c.configs {
		if found := remainsOf(t, c.configs[i].Folder, planted); len(found) > 0 {
			t.Errorf("node %d still has the text in %v", i, found)
		}
	}
}

// TestAPurgeHoldsUpNoImport checks that padding keeps the retained log small, even if an import continues after the
// first padding. Writes may block while the log is copied.
func TestAPurgeHoldsUpNoImport(t *testing.T) {
	config := testConfig(t)
	config.MaxLogBytes = minLogBytes
	n := start(t, config)
	propose(t, n, createSession(t, sessionID(0)))
	index := n.Machine().Applied()
	for range 2 {
		if err := n.Pad(t.Context(), index); err != nil {
			t.Fatal(err)
		}
		if few, all := n.logs.Newest(config.keepBytes()); !all && few < minTrailingLogs {
			t.Errorf("the newest %d entries are all that fits into %d bytes", few, config.keepBytes())
		}
		propose(t, n, largeSession(t, 1))
	}
}
