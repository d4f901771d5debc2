package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// The minimum and maximum number of nodes.
const least, most = 3, 5

// bootstrap creates a cluster of new machines.
func (r *run) bootstrap(ctx context.Context) error {
	var err error
	if r.secret, err = secret.New([]byte(strings.Repeat("s", secret.MinBytes))); err != nil {
		return err
	}
	r.network.boot(clients)
	var servers []cluster.Server
	for range r.config.Nodes {
		m := r.machine()
		if err := m.start(); err != nil {
			return err
		}
		r.addMachine(m)
		servers = append(servers, cluster.Server{NodeID: m.id(), Address: m.peerAddress(), Voter: true})
	}
	first := r.machines[0].node()
	if err := first.Found(servers); err != nil {
		return err
	}
	for _, m := range r.machines[1:] {
		if err := r.adopt(m); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, convergeWithin)
	defer cancel()
	for _, n := range nodes(r.machines) {
		if err := n.WaitReady(ctx); err != nil {
			return fmt.Errorf("a new cluster: %w", err)
		}
	}
	return nil
}

// machine returns a new machine.
func (r *run) machine() *machine {
	name := r.spare[len(r.spare)-1]
	r.spare = r.spare[:len(r.spare)-1]
	return &machine{run: r, name: name, disk: r.newDisk()}
}

func (r *run) newDisk() *disk {
	return newDisk(rand.New(rand.NewPCG(r.random.Uint64(), r.random.Uint64())))
}

// addMachine adds a machine to those that clients call.
func (r *run) addMachine(m *machine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.machines = append(slices.Clone(r.machines), m)
}

// removeMachine is the inverse of addMachine.
func (r *run) removeMachine(m *machine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.machines = without(r.machines, m)
}

// list returns the machines that clients call. Other goroutines may use it.
func (r *run) list() []*machine {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.machines
}

func (r *run) addresses() []string {
	var all []string
	for _, m := range r.list() {
		all = append(all, m.apiAddress())
	}
	return all
}

// adopt gives a new node the cluster's identity.
func (r *run) adopt(m *machine) error {
	for _, n := range nodes(without(r.machines, m)) {
		if id := n.Identity(); !id.Waits() {
			return m.node().Adopt(id.ClusterID, id.Lineage)
		}
	}
	return errors.New("no node of the cluster runs")
}

// leader returns the leader's machine, or nil.
func (r *run) leader() *machine {
	for _, m := range r.machines {
		if n := m.node(); n != nil {
			if term, _ := n.LeadingTerm(); term != 0 {
				return m
			}
		}
	}
	return nil
}

// victim returns the leader half of the time, and otherwise a random machine.
func (r *run) victim() *machine {
	any := r.machines[r.random.IntN(len(r.machines))]
	if leader := r.leader(); leader != nil && r.random.IntN(2) == 0 {
		return leader
	}
	return any
}

// boot starts a machine unless it is running.
func (m *machine) boot() error {
	if m.now() != nil {
		return nil
	}
	m.run.logf("start %s", m.name)
	return m.start()
}

// revive restarts every node that has exited by itself, as a supervisor would.
func (r *run) revive(ctx context.Context) error {
	for _, m := range r.machines {
		m.mu.Lock()
		failed := m.failed
		m.mu.Unlock()
		if failed == nil {
			continue
		}
		if !restartable(failed) {
			return fmt.Errorf("%s: %w", m.name, failed)
		}
		m.crash(false)
		if err := m.boot(); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// restartable reports whether a fatal error is expected: a hung disk, a diverged log or a stuck leadership transfer.
// Corruption is not expected in a simulation.
func restartable(err error) bool {
	for _, known := range []string{"the disk hangs", "had diverged", "leadership transfer has been in progress"} {
		if strings.Contains(err.Error(), known) {
			return true
		}
	}
	return false
}

// wait advances time, and restarts nodes that have exited by themselves.
func (r *run) wait(ctx context.Context, d time.Duration) error {
	const step = 500 * time.Millisecond
	for ; d > 0; d -= step {
		pass(min(d, step))
		if err := r.revive(ctx); err != nil {
			return err
		}
	}
	return nil
}

// operate retries an operation on the current leader until it succeeds.
func (r *run) operate(ctx context.Context, what string, do func(context.Context, *cluster.Node) error) error {
	ctx, cancel := context.WithTimeout(ctx, operateWithin)
	defer cancel()
	err := errors.New("nobody leads")
	for {
		if leader := r.leader(); leader != nil {
			one, cancel := context.WithTimeout(ctx, 10*time.Second)
			err = do(one, leader.node())
			cancel()
			if err == nil {
				return nil
			}
			r.logf("%s at %s: %v", what, leader.name, err)
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		if err := r.wait(ctx, r.between(50*time.Millisecond, 500*time.Millisecond)); err != nil {
			return err
		}
	}
}

// addVoter makes a started node a voter.
func (r *run) addVoter(ctx context.Context, m *machine) error {
	if err := r.adopt(m); err != nil {
		return err
	}
	if err := r.operate(ctx, "add "+m.name, func(ctx context.Context, n *cluster.Node) error {
		_, err := n.AddNonvoter(ctx, m.id(), m.peerAddress(), 0)
		return err
	}); err != nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, operateWithin)
	defer cancel()
	if err := m.node().Barrier(within, 0); err != nil {
		return fmt.Errorf("%s does not catch up: %w", m.name, err)
	}
	return r.operate(ctx, "give a vote to "+m.name, func(ctx context.Context, n *cluster.Node) error {
		_, err := n.AddVoter(ctx, m.id(), m.peerAddress(), 0)
		return err
	})
}

func (r *run) removeMember(ctx context.Context, name, id string) error {
	return r.operate(ctx, "remove "+name, func(ctx context.Context, n *cluster.Node) error {
		_, err := n.RemoveServer(ctx, id, 0)
		return err
	})
}

// replace wipes a machine's disk. The machine returns as a new node, which replaces the old member.
func (r *run) replace(ctx context.Context, m *machine) error {
	was := m.id()
	r.logf("wipe %s", m.name)
	m.crash(r.random.IntN(2) == 0)
	m.disk = r.newDisk()
	if err := r.removeMember(ctx, m.name, was); err != nil {
		return err
	}
	if err := m.boot(); err != nil {
		return err
	}
	return r.addVoter(ctx, m)
}

// grow adds a node, unless the cluster has its maximum size.
func (r *run) grow(ctx context.Context, h *activeFault) error {
	if len(r.machines) >= most || len(r.spare) == 0 {
		h.heal = nil
		return nil
	}
	m := r.machine()
	r.logf("add %s", m.name)
	if err := m.boot(); err != nil {
		return err
	}
	r.addMachine(m)
	return r.addVoter(ctx, m)
}

// shrink removes a member, whose process keeps running for a while.
func (r *run) shrink(ctx context.Context, m *machine, h *activeFault) error {
	if len(r.machines) <= least {
		h.heal = nil
		return nil
	}
	r.logf("remove %s", m.name)
	if err := r.removeMember(ctx, m.name, m.id()); err != nil {
		return err
	}
	r.removeMachine(m)
	h.heal = func(context.Context) error {
		m.crash(false)
		r.spare = append(r.spare, m.name)
		return nil
	}
	return nil
}

// agree checks that all nodes are ready and have the same applied index and digest.
func agree(machines []*machine) (committed uint64, err error) {
	var want [32]byte
	for i, m := range machines {
		n := m.node()
		if n == nil {
			return 0, fmt.Errorf("%s does not run", m.name)
		}
		if err := n.Ready(); err != nil {
			return 0, fmt.Errorf("%s is not ready: %w", m.name, err)
		}
		sys := n.Machine().Store().System()
		digest := fsm.Digest(sys)
		if i == 0 {
			committed, want = sys.Applied, digest
		}
		if sys.Applied != committed {
			return 0, fmt.Errorf("%s has applied entry %d, %s entry %d", machines[0].name, committed, m.name, sys.Applied)
		}
		if digest != want {
			return 0, fmt.Errorf("%s and %s differ at entry %d", machines[0].name, m.name, sys.Applied)
		}
	}
	return committed, nil
}

// awaitWrite waits until a write sent from now on is acknowledged.
func (l *load) awaitWrite(ctx context.Context) error {
	// A stretched worker may have just begun its pause.
	within := withinBound + time.Duration(l.run.config.Stretch-1)*mostPace
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if _, err := l.exact.Gap(ctx, time.Now()); err != nil {
		return fmt.Errorf("no write within %v of healing: %w", within, err)
	}
	return errors.Join(l.exact.Failed(), l.recorded.Failed())
}

// verify stops the load, and compares the states, logs and data of all nodes.
func (r *run) verify(ctx context.Context, l *load) error {
	if err := l.stop(); err != nil {
		return err
	}
	if err := r.revive(ctx); err != nil {
		return err
	}
	within, cancel := context.WithTimeout(ctx, convergeWithin)
	defer cancel()
	committed, err := r.watch.same(within, r.machines)
	if err != nil {
		return fmt.Errorf("the nodes are not the same %v after the last write: %w", convergeWithin, err)
	}
	r.watch.compareLogs(r.machines, committed)
	return l.verify(ctx)
}
