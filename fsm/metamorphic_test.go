package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A way is a configuration in which a log is applied.
type way struct {
	name string
	// open makes the machine.
	open func(t *testing.T) *fsm.Machine
	// between, if not nil, runs after each batch of entries and returns the machine to continue with.
	between func(t *testing.T, m *fsm.Machine) *fsm.Machine
	// regrouped is set if the commands are grouped into different entries.
	regrouped bool
}

// ways returns the configurations to compare with the baseline, which applies one entry at a time in memory.
func ways() []way {
	var dir string
	var disk *store.MemoryDisk
	onDisk := func(o store.Options) func(t *testing.T) *fsm.Machine {
		return func(t *testing.T) *fsm.Machine {
			dir = t.TempDir()
			return openAgain(t, dir, o)
		}
	}
	small, none := store.Options{CacheBytes: 8 << 20, MemTableBytes: 1 << 20}, store.Options{CacheBytes: 1, MemTableBytes: 1 << 20}
	inMemory := func(*testing.T) *fsm.Machine { return fsm.New(store.OpenMemory()) }
	return []way{
		{name: "in batches", open: inMemory},
		{name: "regrouped", open: inMemory, regrouped: true},
		{name: "installed from snapshots", open: inMemory, between: installed},
		{name: "on disk", open: onDisk(small)},
		{name: "on disk without a cache", open: onDisk(none)},
		{name: "on disk with restarts", open: onDisk(small), between: func(t *testing.T, m *fsm.Machine) *fsm.Machine {
			closed(t, m)
			return openAgain(t, dir, small)
		}},
		{name: "in memory with restarts", open: func(t *testing.T) *fsm.Machine {
			disk = &store.MemoryDisk{}
			return openMemory(t, disk)
		}, between: func(t *testing.T, m *fsm.Machine) *fsm.Machine {
			if err := m.Store().Flush(); err != nil {
				t.Fatal(err)
			}
			closed(t, m)
			return openMemory(t, disk)
		}},
	}
}

func openAgain(t *testing.T, dir string, o store.Options) *fsm.Machine {
	s, err := store.OpenPebble(dir, o)
	if err != nil {
		t.Fatal(err)
	}
	return fsm.New(s)
}

func openMemory(t *testing.T, disk *store.MemoryDisk) *fsm.Machine {
	s, err := disk.Open()
	if err != nil {
		t.Fatal(err)
	}
	return fsm.New(s)
}

func closed(t *testing.T, m *fsm.Machine) {
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// installed installs a checkpoint of m on another, non-empty machine, closes m and returns the other.
func installed(t *testing.T, m *fsm.Machine) *fsm.Machine {
	var stream bytes.Buffer
	if _, err := m.Store().WriteCheckpoint(&stream); err != nil {
		t.Fatal(err)
	}
	other := newWorld(t)
	other.do(createSession("s9"))
	staged, err := other.m.Store().Stage(&stream)
	if err != nil {
		t.Fatal(err)
	}
	if err := other.m.Install(staged, m.Applied(), 1); err != nil {
		t.Fatal(err)
	}
	closed(t, m)
	return other.m
}

// ending is the observable result of applying a log.
type ending struct {
	Digest                string
	Answers, Events, Rows []string
}

// apply applies a log in this configuration. atOnce chooses the batch sizes.
func (w way) apply(t *testing.T, log []fsm.LogEntry, atOnce func(left int) int) ending {
	m := w.open(t)
	var results [][]fsm.Result
	for _, run := range cut(log, atOnce) {
		results = append(results, m.Apply(run)...)
		if w.between != nil {
			m = w.between(t, m)
		}
	}
	defer closed(t, m)
	end := ending{fmt.Sprintf("%x", fsm.Digest(m.Store().System())), outcome(results), bodies(t, m.Store()), nil}
	if !w.regrouped { // revisions are in the rows
		end.Rows = rows(t, m.Store())
	}
	return end
}

// TestEveryWayEndsAlike checks that results, events, digest and rows do not depend on batching, engine, snapshots or
// restarts. The grouping of commands into entries affects only revisions (docs/internals/decisions.md, D16).
func TestEveryWayEndsAlike(t *testing.T) {
	all := ways()
	for _, name := range []string{"write_records.hex", "rearrange.hex", "memories.hex"} { // recorded logs, with hidden nodes
		var log []fsm.LogEntry
		for i, data := range readGolden(t, name).entries {
			log = append(log, fsm.LogEntry{Index: uint64(i) + 1, Term: 1, Data: data})
		}
		for _, w := range all {
			want := way{open: all[0].open, regrouped: w.regrouped}.apply(t, log, func(int) int { return 1 })
			if diff := cmp.Diff(want, w.apply(t, log, func(int) int { return 2 })); diff != "" {
				t.Errorf("%s %s: -plain +this\n%s", name, w.name, diff)
			}
		}
	}
	checkInBudget(t, func(r *rapid.T) {
		lines := archiving(50).Draw(r, "script")
		w := all[rapid.IntRange(0, len(all)-1).Draw(r, "way")]
		log := logOf(r, lines)
		every := rapid.SampledFrom([]int{1, 1, 2, 7, 64}).Draw(r, "entries at once")
		plain := way{open: all[0].open, regrouped: w.regrouped}
		want := plain.apply(t, log, func(int) int { return 1 })
		if w.regrouped {
			log = regrouped(r, log, func(left int) int { return rapid.IntRange(1, min(left, 9)).Draw(r, "group") })
		}
		if diff := cmp.Diff(want, w.apply(t, log, func(int) int { return every })); diff != "" {
			r.Fatalf("%s, %d entries at once: -plain +this\n%s", w.name, every, diff)
		}
	})
}

// logOf returns the log of a script, with one command per entry.
func logOf(t T, lines script) []fsm.LogEntry {
	s := newStory(t)
	for _, line := range lines {
		s.brief(line)
	}
	return s.fed
}

// regrouped merges consecutive entries. The bootstrap entry stays separate, so that revision 1 keeps its meaning.
func regrouped(t T, log []fsm.LogEntry, next func(left int) int) []fsm.LogEntry {
	out := log[:1:1]
	moved := map[uint64]uint64{1: 1}
	for _, group := range cut(log[1:], next) {
		var all []*logpb.Stamped
		index := uint64(len(out) + 1)
		for _, e := range group {
			moved[e.Index] = index
			stamped, err := fsm.DecodeEntry(e.Data)
			if err != nil {
				t.Fatalf("%v", err)
			}
			c := &logpb.Command{}
			if err := proto.Unmarshal(stamped[0].Command, c); err != nil {
				t.Fatalf("%v", err)
			}
			if i := c.GetInstantiate(); i != nil {
				i.TemplateRevision = moved[i.TemplateRevision]
			}
			stamped[0].Command = encode(t, c)
			all = append(all, stamped...)
		}
		out = append(out, fsm.LogEntry{Index: index, Term: 1, Data: entryOf(t, all...)})
	}
	return out
}

// cut splits a slice into runs whose lengths next chooses.
func cut[V any](all []V, next func(left int) int) (runs [][]V) {
	for len(all) > 0 {
		n := min(next(len(all)), len(all))
		runs = append(runs, all[:n])
		all = all[n:]
	}
	return runs
}

// outcome formats the command results, without revisions.
func outcome(results [][]fsm.Result) (out []string) {
	for _, entry := range results {
		for _, r := range entry {
			text := fmt.Sprint(r.Replayed, r.Imported, r.Edge.GetId(), r.EdgesCreated)
			var refusal *graph.Error
			if errors.As(r.Err, &refusal) {
				text += fmt.Sprintf(" %+v", *refusal)
			}
			for _, n := range r.Nodes {
				c := proto.CloneOf(n)
				c.Revision = 0
				text += fmt.Sprintf(" %x", graph.Encode(c))
			}
			out = append(out, text)
		}
	}
	return out
}

func bodies(t T, s *store.Store) (out []string) {
	for _, e := range events(t, s, store.EventKey{}) {
		out = append(out, string(graph.Encode(e)))
	}
	return out
}
