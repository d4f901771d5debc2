package sim

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// sampleEvery is the interval at which the nodes are sampled.
const sampleEvery = 200 * time.Millisecond

// watch checks invariants directly on the nodes, bypassing the API: a term has at most one leader, no applied index
// decreases, and nodes at the same index have the same state.
type watch struct {
	run                  *run
	snapshots, installed atomic.Int64

	mu sync.Mutex
	// leaders holds the leader of each term.
	leaders   map[uint64]string
	elections int
	failures  int
	// states holds the first digest seen at each index, with its node.
	states map[uint64]state
}

type state struct {
	digest [32]byte
	at     string
}

func newWatch(r *run) *watch {
	return &watch{run: r, leaders: map[uint64]string{}, states: map[uint64]state{}}
}

func (w *watch) counts() (elections, failures int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.elections, w.failures
}

// leads is the callback for leadership changes.
func (w *watch) leads(m *machine, leading bool, term uint64) {
	if !leading {
		return
	}
	w.mu.Lock()
	before, known := w.leaders[term]
	w.leaders[term] = m.name
	if !known {
		w.elections++
	}
	w.mu.Unlock()
	if known && before != m.name {
		w.run.anomaly("%s and %s led in term %d", before, m.name, term)
	}
	w.run.logf("%s leads in term %d", m.name, term)
}

// failed counts a node's fatal error. That is not an anomaly: the program exits and is restarted.
func (w *watch) failed(m *machine, err error) {
	w.mu.Lock()
	w.failures++
	w.mu.Unlock()
	w.run.logf("%s cannot go on: %v", m.name, err)
}

// sample checks all nodes periodically until ctx ends.
func (w *watch) sample(ctx context.Context) {
	tick := time.NewTicker(sampleEvery * time.Duration(w.run.config.Stretch))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		for _, m := range w.run.list() {
			w.checkNode(m)
		}
	}
}

// checkNode compares a node with its previous sample, and with the other nodes.
func (w *watch) checkNode(m *machine) {
	r := m.now()
	if r == nil {
		return
	}
	sys := r.node.Machine().Store().System()
	here := state{digest: fsm.Digest(sys), at: m.name}
	w.mu.Lock()
	was := r.applied
	r.applied = max(was, sys.Applied)
	there, known := w.states[sys.Applied]
	if !known {
		w.states[sys.Applied] = here
	}
	w.mu.Unlock()
	if sys.Applied < was {
		w.run.anomaly("%s went back from entry %d to %d", m.name, was, sys.Applied)
	}
	if known && there.digest != here.digest {
		w.run.anomaly("%s and %s differ at entry %d", there.at, m.name, sys.Applied)
	}
}

// compareLogs compares the log entries on all disks, up to the committed index.
func (w *watch) compareLogs(machines []*machine, committed uint64) {
	type entry struct {
		term uint64
		data []byte
		at   string
	}
	first := map[uint64]entry{}
	for _, m := range machines {
		m.disk.mu.Lock()
		entries := m.disk.content.clone().entries
		m.disk.mu.Unlock()
		for i, e := range entries {
			if i > committed {
				continue
			}
			if other, ok := first[i]; !ok {
				first[i] = entry{e.Term, e.Data, m.name}
			} else if other.term != e.Term || !bytes.Equal(other.data, e.Data) {
				w.run.anomaly("logs of %s and %s differ at entry %d, of terms %d and %d", other.at, m.name, i, other.term, e.Term)
			}
		}
	}
}

// same waits until all nodes are ready and have the same applied index and state.
func (w *watch) same(ctx context.Context, machines []*machine) (committed uint64, err error) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		if committed, err = agree(machines); err == nil {
			return committed, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, err
		}
	}
}

// nodes returns the running nodes of the machines.
func nodes(machines []*machine) []*cluster.Node {
	var all []*cluster.Node
	for _, m := range machines {
		if n := m.node(); n != nil {
			all = append(all, n)
		}
	}
	return all
}
