package sim

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Fault is a kind of fault to inject.
type Fault string

// The faults.
const (
	// Isolate partitions one node from the others, and Split the nodes into two groups. Bridge cuts all links except
	// those to one node. OneWay cuts links in one direction only.
	Isolate Fault = "isolate"
	Split   Fault = "split"
	Bridge  Fault = "bridge"
	OneWay  Fault = "one-way"
	// Slow adds latency to links, Resets breaks connections, and ClientCut partitions the clients from a node.
	Slow      Fault = "slow"
	Resets    Fault = "resets"
	ClientCut Fault = "client-cut"
	// Kill kills processes and Power cuts the power of machines, some or all at once. Restart restarts a node gracefully.
	Kill    Fault = "kill"
	Power   Fault = "power"
	Restart Fault = "restart"
	// Pause blocks all of a node's I/O, and Stall only its disk. Hang blocks the disk for longer than a node tolerates.
	Pause Fault = "pause"
	Stall Fault = "disk-stall"
	Hang  Fault = "disk-hang"
	// Transfer transfers leadership repeatedly. Snapshots compacts logs or flushes rows.
	Transfer  Fault = "transfer"
	Snapshots Fault = "snapshot"
	// Clock sets the clock of one node.
	Clock Fault = "clock"
	// Wipe erases a node's disk, so that it returns as a new node. Join adds a node, and Remove removes a running one.
	Wipe   Fault = "wipe"
	Join   Fault = "join"
	Remove Fault = "remove"
)

func allFaults() []Fault {
	return []Fault{
		Isolate, Split, Bridge, OneWay, Slow, Resets, ClientCut, Kill, Power, Restart,
		Pause, Stall, Hang, Transfer, Snapshots, Clock, Wipe, Join, Remove,
	}
}

// ofMembers returns the faults that change the membership. The mild faults leave a working majority, and may overlap
// with any fault. The cuts may overlap with any but a membership change.
func ofMembers() []Fault { return []Fault{Wipe, Join, Remove} }
func mild() []Fault      { return []Fault{Slow, Resets, ClientCut, Clock, Snapshots} }
func cuts() []Fault      { return []Fault{Isolate, Split, Bridge, OneWay} }

// Durations of faults and of the quiet periods between them.
const (
	quietLeast, quietMost = 1 * time.Second, 4 * time.Second
	holdLeast, holdMost   = 300 * time.Millisecond, 8 * time.Second
	hangFor               = 17 * time.Second
	leaderPause           = 3 * time.Second
	// withinBound is how soon after everything has healed a write must succeed.
	withinBound = 30 * time.Second
	// convergeWithin is how soon the nodes must be identical after writes stop. operateWithin bounds a membership change.
	convergeWithin, operateWithin = 90 * time.Second, 90 * time.Second
	pollInterval                  = 50 * time.Millisecond
)

// An activeFault has been injected and not yet healed.
type activeFault struct {
	fault Fault
	hold  time.Duration
	heal  func(context.Context) error
}

// injectFaults alternates between quiet periods and faults. After each fault has healed, a write must succeed.
func (r *run) injectFaults(ctx context.Context, l *load) error {
	for time.Since(r.began) < r.config.Duration {
		if err := r.wait(ctx, r.between(quietLeast, quietMost)*time.Duration(r.config.Stretch)); err != nil {
			return err
		}
		if err := r.injectRound(ctx); err != nil {
			return err
		}
		if err := l.awaitWrite(ctx); err != nil {
			return err
		}
	}
	return nil
}

// injectRound injects one fault, or two at once, and heals them.
func (r *run) injectRound(ctx context.Context) error {
	first := r.pick(r.config.Faults)
	var second Fault
	if r.random.IntN(3) == 0 {
		second = r.pick(r.config.Faults)
	}
	changesMembers := slices.Contains(ofMembers(), first)
	isAllowedCut := !changesMembers && slices.Contains(cuts(), second)
	canOverlap := slices.Contains(mild(), second) || isAllowedCut
	if second == first || !canOverlap {
		second = ""
	}
	var inForce []activeFault
	for _, f := range []Fault{second, first} {
		if f == "" {
			continue
		}
		h, err := r.begin(ctx, f, changesMembers)
		if err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
		if h.heal != nil {
			inForce = append(inForce, h)
			r.count(f)
		}
	}
	hold := time.Duration(0)
	for _, h := range inForce {
		hold = max(hold, h.hold)
	}
	if err := r.wait(ctx, hold); err != nil {
		return err
	}
	for _, h := range slices.Backward(inForce) {
		r.logf("heal %s", h.fault)
		if err := h.heal(ctx); err != nil {
			return fmt.Errorf("heal %s: %w", h.fault, err)
		}
	}
	return r.revive(ctx)
}

func (r *run) pick(from []Fault) Fault { return from[r.random.IntN(len(from))] }

func (r *run) between(least, most time.Duration) time.Duration {
	return least + time.Duration(r.random.Int64N(int64(most-least)))
}

func (r *run) count(f Fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults[f]++
}

// begin injects a fault; with gently, a majority must keep working. heal is nil if the fault is impossible now.
func (r *run) begin(ctx context.Context, f Fault, gently bool) (activeFault, error) {
	m := r.victim()
	h := activeFault{fault: f, hold: r.between(holdLeast, holdMost), heal: func(context.Context) error { return nil }}
	var err error
	switch f {
	case Slow:
		r.slow(&h, m, gently)
	case Isolate, Split, Bridge, OneWay, Resets, ClientCut:
		r.beginNetwork(&h, m)
	case Kill, Power:
		r.beginCrash(&h)
	case Restart:
		r.logf("restart %s", m.name)
		if err = m.stop(ctx); err == nil {
			err = m.start()
		}
	case Pause, Stall, Hang:
		r.beginStall(&h, m)
	case Transfer:
		if !r.transfer(ctx) {
			h.heal = nil
		}
	case Snapshots:
		if !r.snapshot() {
			h.heal = nil
		}
	case Clock:
		ahead := r.between(-2*time.Hour, 2*time.Hour) / time.Duration(1+r.random.IntN(3600))
		r.logf("clock of %s is %v ahead", m.name, ahead)
		m.ahead.Store(int64(ahead))
		h.heal = func(context.Context) error {
			m.ahead.Store(0)
			return nil
		}
	case Wipe:
		err = r.replace(ctx, m)
	case Join:
		err = r.grow(ctx, &h)
	case Remove:
		err = r.shrink(ctx, m, &h)
	default:
		panic("no such fault: " + string(f))
	}
	return h, err
}

func (r *run) beginNetwork(h *activeFault, m *machine) {
	others := without(r.machines, m)
	var links []link
	switch h.fault {
	case Isolate:
		links = both([]*machine{m}, others)
		if r.random.IntN(2) == 0 {
			links = append(links, link{clients, m.name}, link{m.name, clients})
		}
	case Split:
		at := 1 + r.random.IntN(len(r.machines)-1)
		mixed := slices.Clone(r.machines)
		r.random.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
		links = both(mixed[:at], mixed[at:])
	case Bridge:
		for i, a := range others {
			links = append(links, both([]*machine{a}, others[i+1:])...)
		}
	case OneWay:
		links = r.oneWay(m, others)
	case ClientCut:
		links = []link{{clients, m.name}, {m.name, clients}}
	case Resets:
		for range 1 + r.random.IntN(4) {
			r.network.reset(m.name)
		}
		r.logf("resets of %s", m.name)
		return
	}
	r.logf("%s %v", h.fault, links)
	r.network.set(true, links...)
	h.heal = func(context.Context) error {
		r.network.set(false, links...)
		return nil
	}
}

func (r *run) oneWay(m *machine, others []*machine) []link {
	var links []link
	switch r.random.IntN(3) {
	case 0:
		for _, o := range others {
			links = append(links, link{o.name, m.name})
		}
	case 1:
		for _, o := range others {
			links = append(links, link{m.name, o.name})
		}
	default:
		o := others[r.random.IntN(len(others))]
		links = []link{{m.name, o.name}}
	}
	return links
}

// slow adds latency to the links of one node, or to all links. During a membership change, which waits indefinitely for
// a majority, a round trip stays well below the leader lease. Otherwise two nodes could not keep a leader.
func (r *run) slow(h *activeFault, m *machine, gently bool) {
	others := without(r.machines, m)
	links := both([]*machine{m}, others)
	by := r.between(5*time.Millisecond, 150*time.Millisecond)
	if gently {
		by /= 5
	}
	if r.random.IntN(2) == 0 {
		links = append(links, both(others, r.machines)...)
		by /= 4
	}
	r.logf("slow by %v: %v", by, links)
	r.network.slowDown(by, links...)
	h.heal = func(context.Context) error {
		r.network.slowDown(0, links...)
		return nil
	}
}

// beginCrash crashes one, some or all nodes.
func (r *run) beginCrash(h *activeFault) {
	mixed := slices.Clone(r.machines)
	r.random.Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
	down := mixed[:1]
	switch r.random.IntN(4) {
	case 0:
		down = mixed
	case 1:
		down = mixed[:1+r.random.IntN(len(mixed))]
	case 2:
		down = []*machine{r.victim()}
	}
	for _, m := range down {
		r.logf("%s %s", h.fault, m.name)
		m.crash(h.fault == Power)
	}
	h.heal = func(context.Context) error {
		for _, m := range down {
			if err := m.boot(); err != nil {
				return err
			}
		}
		return nil
	}
}

// beginStall blocks all of a node's I/O, or only its disk.
//
// Virtual time stops while a goroutine waits for a mutex. Once 64 leadership checks are queued, Raft holds the mutex of
// one while it waits for its main loop, which waits for the disk. So a leader is paused too briefly for that to happen,
// its disk is never stalled alone, and its disk resumes first.
func (r *run) beginStall(h *activeFault, m *machine) {
	leads := m == r.leader()
	if leads && h.fault != Pause {
		m = without(r.machines, m)[0]
	}
	r.logf("%s %s", h.fault, m.name)
	d := m.disk
	switch h.fault {
	case Pause:
		r.network.pause(m.name, true)
		if leads {
			h.hold = min(h.hold, leaderPause)
		}
	case Stall:
		h.hold = min(h.hold, 4*time.Second)
	case Hang:
		h.hold = hangFor
	}
	d.stall(true)
	h.heal = func(context.Context) error {
		d.stall(false)
		if h.fault == Pause {
			pass(time.Millisecond)
			r.network.pause(m.name, false)
		}
		return nil
	}
}

// transfer transfers leadership a few times, and reports whether any attempt succeeded.
func (r *run) transfer(ctx context.Context) (worked bool) {
	for range 1 + r.random.IntN(5) {
		if leader := r.leader(); leader != nil {
			r.logf("transfer from %s", leader.name)
			one, cancel := context.WithTimeout(ctx, 5*time.Second)
			err := leader.node().TransferLeadership(one, "")
			if err != nil {
				r.logf("transfer: %v", err)
			}
			worked = worked || err == nil
			cancel()
		}
		pass(r.between(0, 300*time.Millisecond))
	}
	return worked
}

// snapshot makes all nodes take a snapshot or flush their rows, and reports whether any succeeded.
func (r *run) snapshot() (worked bool) {
	some := r.random.IntN(2) == 0
	for _, n := range nodes(r.machines) {
		var err error
		if some {
			err = n.Snapshot()
		} else {
			err = n.Machine().Store().Flush()
		}
		if err != nil {
			r.logf("snapshot: %v", err)
		}
		worked = worked || err == nil
	}
	return worked
}

// both returns the links between two groups, in both directions.
func both(a, b []*machine) []link {
	var links []link
	for _, x := range a {
		for _, y := range b {
			if x != y {
				links = append(links, link{x.name, y.name}, link{y.name, x.name})
			}
		}
	}
	return links
}

func without(all []*machine, m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(all), func(o *machine) bool { return o == m })
}
