//test:norace-file

package cluster

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/inspect"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The sessions of salvageSource.
const (
	heldSession = iota
	erasedSession
	erasedInTail
	createdInTail = 30
	erasedLast    = 31
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// salvageWriter proposes commands that must be accepted.
type salvageWriter struct {
	t *testing.T
	n *Node
}

func (w salvageWriter) do(c *logpb.Command) {
	w.t.Helper()
	command, err := fsm.EncodeCommand(c)
	succeeds(w.t, err)
	result, err := w.n.Propose(timeout(w.t), command)
	succeeds(w.t, errors.Join(err, result.Err))
}

// session creates a session with two prompts.
func (w salvageWriter) session(i int) {
	fill(w.t, w.n, i, i+1)
	op := &logpb.CreateNodes{}
	for p := range 2 {
		prompt := &pb.PromptNode{SessionId: sessionID(i), Content: strings.Repeat("text ", 150)}
		n := &pb.Node{Id: fmt.Sprint("p", i, "-", p), NodeData: &pb.Node_Prompt{Prompt: prompt}}
		succeeds(w.t, graph.CheckNode("node", n))
		op.Nodes = append(op.Nodes, n)
	}
	w.do(&logpb.Command{Tenant: 1, Operation: &logpb.Command_CreateNodes{CreateNodes: op}})
}

func (w salvageWriter) erase(i int) {
	snap := w.n.Machine().Store().Snapshot()
	rec, _, err := snap.View(1).NodeByID(sessionID(i))
	snap.Close()
	succeeds(w.t, err)
	w.do(&logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: &logpb.SetErasure{Erasure: &logpb.Erasure{
		Name: fmt.Sprint("e", i), OfTenant: 1, Step: logpb.ErasureStep_ERASURE_STEP_DELETING,
		Sessions: []*logpb.ErasedSession{{Id: sessionID(i), Position: uint64(rec.Position)}},
	}}}})
	deletion := &logpb.DeleteSession{SessionId: sessionID(i), Position: uint64(rec.Position)}
	w.do(&logpb.Command{Tenant: 1, Operation: &logpb.Command_DeleteSession{DeleteSession: deletion}})
}

// salvageSource returns a crashed node with a compacted log, two layers of tables, and entries that only the log has.
func salvageSource(t *testing.T, keys *keyring.Keyring) Config {
	c := diskConfig(t)
	c.Store.Keys = keys
	c.TrailingLogs = minTrailingLogs
	w := salvageWriter{t, start(t, c)}
	for i := range createdInTail {
		w.session(i)
	}
	for _, name := range []string{"kept", "revoked"} {
		key := &logpb.APIKey{Name: name, Hash: make([]byte, 32)}
		w.do(&logpb.Command{Tenant: 1, Operation: &logpb.Command_CreateApiKey{CreateApiKey: &logpb.CreateAPIKey{Key: key}}})
	}
	hold := &logpb.SetHold{SessionId: sessionID(heldSession), Reason: "case"}
	w.do(&logpb.Command{Tenant: 1, Operation: &logpb.Command_SetHold{SetHold: hold}})
	rows := w.n.Machine().Store()
	snap := rows.Snapshot()
	derived, err := snap.Derived()
	succeeds(t, err)
	derived.Sets = []store.DerivedSet{{FirstKind: 1, LastKind: 1, Version: 1}}
	derived.Set(store.DerivedKey(1, 1, []byte("term")), []byte("posting"))
	succeeds(t, derived.Commit())
	snap.Close()
	succeeds(t, rows.Flush())

	w.erase(erasedSession)
	w.do(&logpb.Command{Tenant: 1, Operation: &logpb.Command_RevokeApiKey{RevokeApiKey: &logpb.RevokeAPIKey{Name: "revoked"}}})
	grow(t, w.n, minTrailingLogs+200)
	succeeds(t, errors.Join(rows.Flush(), w.n.Snapshot()))

	w.erase(erasedInTail)
	w.session(createdInTail)
	w.session(erasedLast)
	w.erase(erasedLast)
	defer stop(t, w.n)
	return crashed(t, c)
}

func contentsWithLock(t *testing.T, folder string) map[string]string {
	all := map[string]string{}
	for _, name := range append(dataFiles(t, folder), identity.LockName) {
		data, err := os.ReadFile(filepath.Join(folder, name))
		succeeds(t, err)
		all[name] = string(data)
	}
	return all
}

// salvaged salvages a node, verifies that the original is unchanged and the copy consistent, and starts the copy.
func salvaged(t *testing.T, c Config) (*Node, Salvaged) {
	t.Helper()
	before := contentsWithLock(t, c.Folder)
	into := Restore{Folder: t.TempDir(), Name: "copy", Random: rand.Reader, Store: c.Store}
	done, err := into.Salvage(t.Context(), c.Folder)
	succeeds(t, err)
	if !maps.Equal(before, contentsWithLock(t, c.Folder)) {
		t.Error("the original was changed")
	}
	_, err = inspect.Folder(into.Folder, inspect.Options{Keys: c.Store.Keys, Report: func(f store.Finding) { t.Errorf("%+v", f) }})
	succeeds(t, err)
	if encrypted := identity.CheckKeys(identity.Folder(into.Folder), nil) != nil; encrypted != c.Store.Keys.Encrypts() {
		t.Errorf("the copy is encrypted: %v", encrypted)
	}
	c.Folder = into.Folder
	n := start(t, c)
	salvageWriter{t, n}.session(100)
	return n, done
}

// verifySalvage checks that every loss is reported, and that no safeguard has lapsed.
func verifySalvage(t *testing.T, n *Node, done Salvaged) {
	snap := n.Machine().Store().Snapshot()
	defer snap.Close()
	view := snap.View(1)
	whole := 0
	for i := range erasedLast + 1 {
		rec, exists, err := view.NodeByID(sessionID(i))
		nodes, countErr := view.CountNodes(rec.Position, 0)
		archive, archiveErr := view.Archive(rec.Position)
		succeeds(t, errors.Join(err, countErr, archiveErr))
		switch {
		case i == erasedSession, i == erasedInTail, i == erasedLast:
			if exists {
				t.Errorf("erased session %d exists", i)
			}
		case i == heldSession && archive.GetHold() == nil:
			t.Error("the hold is gone")
		case exists && nodes == 3:
			whole++
		case i == createdInTail || !slices.ContainsFunc(done.Records, func(l store.Loss) bool { return l.ID == sessionID(i) }):
			t.Errorf("session %d is not whole: %+v", i, done)
		}
	}
	if whole < createdInTail/2 {
		t.Errorf("one block left only %d sessions whole", whole)
	}
	keys, err := snap.APIKeys()
	succeeds(t, err)
	if slices.ContainsFunc(keys, func(k *logpb.APIKey) bool { return k.Name == "revoked" && k.Revoked == 0 }) {
		t.Error("a revoked key is valid again")
	}
	if len(keys) < 2 && !strings.Contains(fmt.Sprint(done.Warnings), "API keys") {
		t.Errorf("a key is lost without a warning: %+v", done)
	}
	if paused := jobs.Paused(n.Machine().Store(), "retention"); paused != (len(done.Warnings) > 0) {
		t.Errorf("retention paused: %v, warnings: %q", paused, done.Warnings)
	}
}

// damageOffsets returns an offset in each data block of a plaintext table, and one in the rest of the file.
func damageOffsets(data []byte, random *mathrand.Rand) (offsets []int) {
	start := 32 // the file header
	var sum uint32
	for at := start; at+5 < len(data); at++ {
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), data[at:at+1])
		if (sum>>15|sum<<17)+0xa282ead8 == binary.LittleEndian.Uint32(data[at+1:]) {
			offsets = append(offsets, start+random.IntN(at-start))
			at += 4
			start = at + 1
			sum = 0
		}
	}
	const otherBlocks = 4 // index, filter, properties and their directory
	if n := len(offsets) - otherBlocks; n > 0 {
		start = offsets[n]
		offsets = offsets[:n]
	}
	return append(offsets, start+random.IntN(len(data)-start))
}

func TestSalvageSurvivesDamageInAnyBlock(t *testing.T) {
	key, err := keyring.Parse(keyring.Generate())
	succeeds(t, err)
	const seed = 1
	random := mathrand.New(mathrand.NewPCG(seed, 0))
	var reports strings.Builder
	for _, keys := range []*keyring.Keyring{nil, key} {
		c := salvageSource(t, keys)
		for _, table := range tables(t, c.Folder) {
			data, err := os.ReadFile(table)
			succeeds(t, err)
			for _, at := range damageOffsets(data, random) {
				t.Run(fmt.Sprintf("seed %d encrypted %v %s at %d", seed, keys != nil, filepath.Base(table), at), func(t *testing.T) {
					flip(t, table, at)
					defer flip(t, table, at)
					n, done := salvaged(t, c)
					verifySalvage(t, n, done)
					fmt.Fprintf(&reports, "%+v\n", done)
				})
			}
		}
	}
	for _, want := range []string{"State:lost", "State:partial", "State:held", "API keys", "audit records", "Incomplete:false"} {
		if !strings.Contains(reports.String(), want) {
			t.Errorf("no salvage reported %q", want)
		}
	}
}

func TestSalvageFailsClosedWithoutTheLog(t *testing.T) {
	c := salvageSource(t, nil)
	succeeds(t, os.Truncate(raftlog.LogPath(identity.Folder(c.Folder).Raft()), 100))
	n, done := salvaged(t, c)
	snap := n.Machine().Store().Snapshot()
	defer snap.Close()
	keys, err := snap.APIKeys()
	succeeds(t, err)
	if keys[0].Revoked == 0 || !jobs.Paused(n.Machine().Store(), "retention") || !has(t, n, sessionID(heldSession)) {
		t.Errorf("keys %v after %+v", keys, done)
	}
}

func TestSalvageWithoutAnyTableKeepsWhatTheLogHas(t *testing.T) {
	complete, _ := sown(t, createdInTail, false)
	for wantLoss, c := range map[bool]Config{false: complete, true: salvageSource(t, nil)} {
		for _, table := range tables(t, c.Folder) {
			succeeds(t, os.Remove(table))
		}
		n, done := salvaged(t, c)
		if done.Incomplete != wantLoss || !has(t, n, sessionID(createdInTail)) {
			t.Errorf("want a loss: %v, got %+v", wantLoss, done)
		}
	}
}

func TestSalvageRefusals(t *testing.T) {
	key, err := keyring.Parse(keyring.Generate())
	succeeds(t, err)
	c := salvageSource(t, key)
	refused := func(want, target string, keys *keyring.Keyring) {
		t.Helper()
		_, err := Restore{Folder: target, Name: "copy", Random: rand.Reader, Store: store.Options{Keys: keys}}.Salvage(t.Context(), c.Folder)
		if !errors.Is(err, ErrNotSalvaged) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
	}
	refused("is encrypted", t.TempDir(), nil)
	refused("plaintext", t.TempDir(), key.WithActive(keyring.Plaintext))
	refused("must stay unchanged", filepath.Join(c.Folder, "new"), key)
	refused("choose an empty", crashed(t, c).Folder, key)
	n := start(t, c)
	refused("in use", t.TempDir(), key)
	members := n.members()
	stop(t, n)

	rows, err := store.OpenPebble(identity.Folder(c.Folder).Store(), c.Store)
	succeeds(t, err)
	batch := rows.Begin()
	members.Servers = append(members.Servers, raft.Server{ID: "other"})
	batch.System().Config = raft.EncodeConfiguration(members)
	succeeds(t, errors.Join(batch.Commit(), rows.Close()))
	refused("other members", t.TempDir(), key)
}

func TestStartDropsCorruptDerivedRowsOrNamesTheSalvage(t *testing.T) {
	source := salvageSource(t, nil)
	for name, damage := range map[string]func(c Config, table string){
		"found by a read": func(c Config, table string) {
			flip(t, table, 40)
			succeeds(t, identity.Folder(c.Folder).NoteDamage("test"))
		},
		"missing":   func(_ Config, table string) { succeeds(t, os.Remove(table)) },
		"truncated": func(_ Config, table string) { succeeds(t, os.Truncate(table, 40)) },
	} {
		damaged := func(derived bool) Config {
			c := crashed(t, source)
			for _, table := range tables(t, c.Folder) {
				data, err := os.ReadFile(table)
				succeeds(t, err)
				if strings.Contains(string(data), "posting") == derived {
					damage(c, table)
				}
			}
			return c
		}
		n := start(t, damaged(true))
		verifySalvage(t, n, Salvaged{})
		snap := n.Machine().Store().Snapshot()
		derived, err := snap.Derived()
		if err != nil || derived.Journaled() {
			t.Errorf("%s: the derived rows were not dropped: %v", name, err)
		}
		snap.Close()
		succeeds(t, n.Machine().Store().Scrub(nil))

		if _, err := Open(damaged(false)); !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "--salvage") {
			t.Errorf("%s: got %v, want an error that names the salvage", name, err)
		}
	}
}
