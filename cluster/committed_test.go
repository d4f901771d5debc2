package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// appendUncommitted adds an entry that creates a session to the log of a stopped node.
func appendUncommitted(t *testing.T, c Config, session int) error {
	logs, stable, err := raftlog.OpenBolt(identity.Folder(c.Folder).Raft(), nil)
	if err != nil {
		return err
	}
	defer stable.Close()
	defer logs.Close()
	logs.SetKeys(c.Store.Keys)
	var last raft.Log
	index, err := logs.LastIndex()
	if err := errors.Join(err, logs.GetLog(index, &last)); err != nil {
		return err
	}
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Command: repeatable(t, session)}})
	return errors.Join(err, logs.StoreLog(&raft.Log{Index: index + 1, Term: last.Term, Type: raft.LogCommand, Data: data}))
}

func TestLoneSurvivorReplaysOnlyCommittedEntries(t *testing.T) {
	c := compactedTrio(t)
	c.createSessions(0, 20, 30)
	sys := c.nodes[0].machine.Store().System()
	image := crashed(t, c.configs[0])
	c.stop()
	record := func(lineage uint32, term uint64) func(Config) error {
		return func(c Config) error {
			file, err := identity.Folder(c.Folder).OpenCommitFile()
			if err != nil {
				return err
			}
			return errors.Join(file.Record(lineage, sys.Applied, term), file.Close())
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, test := range []struct {
		name     string
		change   func(Config) error
		sessions int
		behind   bool
	}{
		{"crash", func(Config) error { return nil }, 30, false},
		{"uncommitted entry", func(c Config) error { return appendUncommitted(t, c, 30) }, 30, true},
		{"torn file", func(c Config) error { return os.Truncate(filepath.Join(c.Folder, "committed"), 9) }, 20, true},
		{"other term", record(sys.Lineage, sys.Term+1), 20, true},
		{"other epoch", record(sys.Lineage+1, sys.Term), 20, true},
	} {
		c.configs[0] = crashed(t, image)
		if err := test.change(c.configs[0]); err != nil {
			t.Fatal(err)
		}
		n := c.open(0)
		if !has(t, n, sessionID(test.sessions-1)) || has(t, n, sessionID(test.sessions)) {
			t.Errorf("%s: want exactly %d sessions", test.name, test.sessions)
		}
		if err := n.WaitLogApplied(ended); (err != nil) != test.behind {
			t.Errorf("%s: wait for the log: got %v, want an error: %v", test.name, err, test.behind)
		}
		c.stop()
	}
}
