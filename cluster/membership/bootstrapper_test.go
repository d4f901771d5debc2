package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"pgregory.net/rapid"
)

// A town simulates bootstrapping nodes, with fake gossip, network and disks. It runs no Raft: a cluster counts as
// working once a majority of its voters have its id on disk. One goroutine drives it.
type town struct {
	expect int
	now    time.Time
	houses []*house
	// blind holds the pairs {a, b} for which node a can neither see nor reach node b.
	blind map[[2]int]bool
	// meanwhile runs after a request is handled and before its sender continues.
	meanwhile func()
	// lost, if not nil, decides whether to drop a Welcome request.
	lost func() bool
	// crash is the point at which the next Found crashes, or 0.
	crash   int
	founded int
	// worked are the ids of all clusters that ever worked.
	worked map[string]bool
}

// A house is a simulated node: its disk and, while it runs, its Bootstrapper.
type house struct {
	unjoined error // returned by Unjoined
	town     *town
	index    int
	disk     disk
	run      *Bootstrapper
	joins    bool
}

type disk struct {
	id     NodeID
	owner  int
	renewn int
	// entry is the first entry of the log, with its voters.
	entry   []NodeID
	cluster string
}

// Crash points in Found.
const (
	beforeEntry = iota + 1
	beforeID
	afterID
)

var errDied = errors.New("the power was cut")

func newTown(nodes, expect int) *town {
	t := &town{expect: expect, now: time.Unix(1000, 0), blind: map[[2]int]bool{}, worked: map[string]bool{}}
	for i := range nodes {
		t.houses = append(t.houses, &house{town: t, index: i, disk: disk{id: NodeID(fmt.Sprintf("n%d", i)), owner: i}})
	}
	return t
}

// start starts the node, and completes a bootstrap that crashed after writing its first log entry.
func (h *house) start() {
	if h.run != nil {
		return
	}
	h.joins = false
	if h.disk.entry != nil && h.disk.cluster == "" {
		h.town.founded++
		h.disk.cluster = fmt.Sprintf("cluster-%d-of-%s", h.town.founded, h.disk.id)
	}
	h.run = NewBootstrapper(BootstrapperConfig{
		Self: h.disk.id, Expect: h.town.expect, Node: h, Gossip: h, Peers: h, Logger: hclog.NewNullLogger(),
		Clock: func() time.Time { return h.town.now }, Joins: func() { h.joins = true },
	})
}

func (h *house) stop() { h.run = nil }

// wipe gives the node an empty disk, and so another id.
func (h *house) wipe() {
	h.stop()
	h.disk = disk{id: NodeID(fmt.Sprintf("n%d-%d", h.index, h.disk.renewn+1)), owner: h.index, renewn: h.disk.renewn + 1}
}

// round runs one bootstrap round or, if the node has a cluster, welcomes its initial voters.
func (h *house) round() {
	if h.run == nil {
		return
	}
	f := h.run
	if h.disk.cluster == "" {
		if _, err := f.Round(context.Background()); errors.Is(err, errDied) {
			h.stop()
		}
		return
	}
	if h.disk.entry == nil {
		return
	}
	for _, s := range h.Servers() {
		if slices.Contains(h.disk.entry, s.ID) && s.ClusterID == "" {
			_ = h.Welcome(context.Background(), s, Welcome{From: h.disk.id, Cluster: h.Cluster()})
		}
	}
}

func (h *house) Cluster() Cluster { return Cluster{ID: h.disk.cluster, Lineage: 1} }

func (h *house) Found(_ context.Context, voters []Server) error {
	crash := h.town.crash
	h.town.crash = 0
	if crash == beforeEntry {
		return errDied
	}
	for _, v := range voters {
		h.disk.entry = append(h.disk.entry, v.ID)
	}
	if crash == beforeID {
		return errDied
	}
	h.town.founded++
	h.disk.cluster = fmt.Sprintf("cluster-%d-of-%s", h.town.founded, h.disk.id)
	if crash == afterID {
		return errDied
	}
	return nil
}

func (h *house) Adopt(c Cluster) error {
	h.disk.cluster = c.ID
	return nil
}

func (h *house) Changed() <-chan struct{} { return nil }

func (h *house) Left() []NodeID { return nil }

func (h *house) Unjoined() error { return h.unjoined }

func (h *house) Servers() []Server {
	var live []Server
	for _, other := range h.town.houses {
		if other.run == nil || h.town.blind[[2]int{h.index, other.index}] {
			continue
		}
		s := Server{ID: other.disk.id, ClusterID: other.disk.cluster, Address: fmt.Sprintf("h%d:1", other.index), Role: RoleVoter, Expect: h.town.expect}
		if other.joins {
			s.Expect = 0
		}
		live = append(live, s)
	}
	return live
}

// reach returns the running node for a server, or an error if it is unreachable.
func (h *house) reach(to Server) (*house, error) {
	for _, other := range h.town.houses {
		if other.disk.id == to.ID && other.run != nil && !h.town.blind[[2]int{h.index, other.index}] {
			return other, nil
		}
	}
	return nil, errors.New("no route")
}

// Ask is called by several goroutines at a time, which only read.
func (h *house) Ask(_ context.Context, to Server) (Report, error) {
	other, err := h.reach(to)
	if err != nil {
		return Report{}, err
	}
	return Report{ID: other.disk.id, Cluster: Cluster{ID: other.disk.cluster}, Configured: other.disk.entry != nil}, nil
}

func (h *house) Pledge(_ context.Context, to Server, p Pledge) error {
	other, err := h.reach(to)
	if err == nil {
		err = other.run.Pledge(p)
	}
	if h.town.meanwhile != nil {
		h.town.meanwhile()
	}
	return err
}

func (h *house) Tell(context.Context, Server, Role) error { return errors.New("nobody tells here") }

func (h *house) Welcome(_ context.Context, to Server, w Welcome) error {
	other, err := h.reach(to)
	if err != nil {
		return err
	}
	if h.town.lost != nil && h.town.lost() {
		return errors.New("timeout")
	}
	return other.run.Welcome(w)
}

// check records the working clusters, and returns an error if there has been more than one.
func (t *town) check() error {
	for _, h := range t.houses {
		if h.disk.entry == nil || h.disk.cluster == "" {
			continue
		}
		have := 0
		for _, other := range t.houses {
			if slices.Contains(h.disk.entry, other.disk.id) && other.disk.cluster == h.disk.cluster {
				have++
			}
		}
		if have >= quorum(len(h.disk.entry)) {
			t.worked[h.disk.cluster] = true
		}
	}
	if len(t.worked) > 1 {
		return fmt.Errorf("more than one cluster was formed: %v", t.worked)
	}
	return nil
}

// settle runs all nodes without faults, and requires one cluster with the expected number of voters.
func (t *town) settle() error {
	t.meanwhile, t.lost, t.crash = nil, nil, 0
	clear(t.blind)
	for _, h := range t.houses {
		h.start()
	}
	for range 20 {
		t.now = t.now.Add(DefaultPledgeFor)
		for _, h := range t.houses {
			h.round()
		}
		if err := t.check(); err != nil {
			return err
		}
	}
	if len(t.worked) != 1 {
		return fmt.Errorf("%d clusters work in the end, want one: %v", len(t.worked), t.disks())
	}
	return nil
}

func (t *town) disks() string {
	text := ""
	for _, h := range t.houses {
		text += fmt.Sprintf("%+v joins %v; ", h.disk, h.joins)
	}
	return text
}

// TestOneClusterIsFormedWhateverHappens runs exactly the expected number of nodes with random starts, stops, partitions
// and crashes during bootstrap.
func TestOneClusterIsFormedWhateverHappens(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.SampledFrom([]int{1, 2, 3, 5}).Draw(rt, "nodes")
		town := newTown(n, n)
		actions := func(depth int) {
			h := town.houses[rapid.IntRange(0, n-1).Draw(rt, "node")]
			switch what := rapid.IntRange(0, 9).Draw(rt, "what"); what {
			case 0, 1:
				h.start()
			case 2:
				h.stop()
			case 3:
				town.blind[[2]int{h.index, rapid.IntRange(0, n-1).Draw(rt, "of")}] = rapid.Bool().Draw(rt, "blind")
				delete(town.blind, [2]int{h.index, h.index})
			case 4:
				town.now = town.now.Add(time.Duration(rapid.IntRange(1, 40).Draw(rt, "seconds")) * time.Second)
			case 5:
				town.crash = rapid.IntRange(0, 3).Draw(rt, "crash")
			default:
				if depth == 0 {
					h.round()
				}
			}
			if err := town.check(); err != nil {
				rt.Fatal(err)
			}
		}
		town.meanwhile = func() {
			for range rapid.IntRange(0, 2).Draw(rt, "meanwhile") {
				actions(1)
			}
		}
		for range rapid.IntRange(0, 60).Draw(rt, "actions") {
			actions(0)
		}
		if err := town.settle(); err != nil {
			rt.Fatal(err)
		}
	})
}

// TestMoreNodesThanExpectedFormOneCluster runs concurrent bootstraps with partial visibility and no crashes.
func TestMoreNodesThanExpectedFormOneCluster(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		n := rapid.IntRange(4, 5).Draw(rt, "nodes")
		town := newTown(n, 3)
		for _, h := range town.houses {
			h.start()
		}
		for i := range n {
			town.blind[[2]int{rapid.IntRange(0, n-1).Draw(rt, "who"), i}] = rapid.Bool().Draw(rt, "blind")
			delete(town.blind, [2]int{i, i})
		}
		town.lost = func() bool { return rapid.Bool().Draw(rt, "lost") }
		busy := map[int]bool{}
		actions := func() {
			h := town.houses[rapid.IntRange(0, n-1).Draw(rt, "node")]
			if rapid.Bool().Draw(rt, "look") {
				town.blind[[2]int{h.index, rapid.IntRange(0, n-1).Draw(rt, "of")}] = rapid.Bool().Draw(rt, "blind")
				delete(town.blind, [2]int{h.index, h.index})
			} else if !busy[h.index] {
				busy[h.index] = true
				h.round()
				delete(busy, h.index)
			}
			if err := town.check(); err != nil {
				rt.Fatal(err)
			}
		}
		town.meanwhile = func() {
			for range rapid.IntRange(0, 2).Draw(rt, "meanwhile") {
				actions()
			}
		}
		for range rapid.IntRange(0, 40).Draw(rt, "actions") {
			actions()
		}
		if err := town.settle(); err != nil {
			rt.Fatal(err)
		}
	})
}

// TestWipedNodeDoesNotFoundAgain checks that a node that lost its disk waits to rejoin its old cluster.
func TestWipedNodeDoesNotFoundAgain(t *testing.T) {
	town := newTown(3, 3)
	if err := town.settle(); err != nil {
		t.Fatal(err)
	}
	for _, i := range []int{0, 1} {
		town.houses[i].wipe()
		town.houses[i].start()
	}
	for range 5 {
		for _, h := range town.houses {
			h.round()
		}
	}
	for _, i := range []int{0, 1} {
		if h := town.houses[i]; h.disk.cluster != "" || h.disk.entry != nil || !h.joins {
			t.Errorf("wiped node: got %+v, joins %v, want one that waits to be taken in", h.disk, h.joins)
		}
	}
	if err := town.check(); err != nil {
		t.Error(err)
	}
}

// TestAFounderThatIsAloneHearsOthersFirst checks that a single-node bootstrap waits for its seeds. The node may have
// lost its disk while they still have its cluster.
func TestAFounderThatIsAloneHearsOthersFirst(t *testing.T) {
	town := newTown(1, 1)
	h := town.houses[0]
	h.unjoined = errors.New("n2 does not answer")
	h.start()
	h.round()
	if h.disk.cluster != "" || !strings.Contains(h.run.Waits()+fmt.Sprint(h.run.Round(t.Context())), "n2 does not answer") {
		t.Errorf("it has founded %q, and waits for %q", h.disk.cluster, h.run.Waits())
	}
	h.unjoined = nil
	h.round()
	if h.disk.cluster == "" {
		t.Error("it founds no cluster when all have answered")
	}
}

// TestNewNodesFoundNothingBesideAClusterThatStarts checks that new nodes do not bootstrap while an existing cluster is
// still starting, even if there are enough of them.
func TestNewNodesFoundNothingBesideAClusterThatStarts(t *testing.T) {
	town := newTown(6, 3)
	old, fresh := town.houses[:3], town.houses[3:]
	rounds := func(houses []*house) {
		for range 5 {
			for _, h := range houses {
				h.start()
				h.round()
			}
		}
	}
	rounds(old)
	for _, h := range old {
		h.stop()
	}
	for _, h := range fresh {
		h.unjoined = errors.New("n0 does not answer")
	}
	rounds(fresh)
	if _, err := fresh[0].run.Round(t.Context()); err == nil || !strings.Contains(err.Error(), "n0 does not answer") || !strings.Contains(err.Error(), "restart this node without") {
		t.Errorf("the first of the new ones says %v, want whom it waits for and how to go on", err)
	}
	town.now = town.now.Add(missesFor / 2)
	rounds(fresh)
	if fresh[0].disk.cluster != "" {
		t.Error("they founded a cluster before the time was over")
	}
	for _, h := range fresh {
		h.unjoined = nil
	}
	rounds(town.houses)
	for _, h := range fresh {
		if h.disk.cluster != "" || !h.joins {
			t.Errorf("%s has cluster %q, want that it waits to be taken in", h.disk.id, h.disk.cluster)
		}
	}
}

// A refusal is the error for an address without a listener.
type refusal struct{ error }

func (refusal) Refused() bool { return true }

// TestNewNodesDoNotWaitForEver checks that bootstrap eventually ignores a --join address that refuses connections, but
// not one that times out, which may have a cluster.
func TestNewNodesDoNotWaitForEver(t *testing.T) {
	for _, unjoined := range []error{refusal{errors.New("connection refused")}, errors.New("no answer")} {
		town := newTown(3, 3)
		for range 2 {
			for range 5 {
				for _, h := range town.houses {
					h.unjoined = unjoined
					h.start()
					h.round()
				}
			}
			town.now = town.now.Add(missesFor)
		}
		_, want := unjoined.(refusal)
		for _, h := range town.houses {
			if got := h.disk.cluster != ""; got != want {
				t.Errorf("%v: %s has a cluster: %t", unjoined, h.disk.id, got)
			}
		}
	}
}

// silence is the error of a join round in which some addresses refused connections.
type silence struct {
	refusal
	addresses []string
}

func (s silence) Silent() []string { return s.addresses }

func TestNoBootstrapWhileSilentAddressesCouldBeACluster(t *testing.T) {
	refused := refusal{errors.New("connection refused")}
	for informed := range 3 { // the only node that has these addresses in --join
		town := newTown(3, 3)
		node := town.houses[informed]
		wait := func(silent ...string) {
			node.unjoined = silence{refusal: refused, addresses: silent}
			for range 5 {
				for _, h := range town.houses {
					h.start()
					h.round()
				}
				town.now = town.now.Add(missesFor)
			}
		}
		wait("a", "b", "c")
		done, err := node.run.Round(t.Context())
		if done || !strings.Contains(err.Error(), "a, b, c") || !strings.Contains(err.Error(), "restart this node without") {
			t.Errorf("node %d: got %t, %v, want the addresses and the remedy", informed, done, err)
		}
		wait("a", "b")
		if node.disk.cluster == "" {
			t.Errorf("node %d: two silent addresses block a bootstrap of three nodes", informed)
		}
	}
}

func TestWhoIsRefused(t *testing.T) {
	town := newTown(4, 3)
	for _, h := range town.houses {
		h.start()
	}
	town.blind[[2]int{2, 0}] = true // n2 does not know n0
	f := town.houses[2].run
	for name, c := range map[string]struct {
		pledge Pledge
		want   error
	}{
		"another number":      {Pledge{From: "n1", Expect: 5}, ErrNotYours},
		"a larger id":         {Pledge{From: "n3", Expect: 3}, ErrNotYours},
		"the node itself":     {Pledge{From: "n2", Expect: 3}, ErrNotYours},
		"not the smallest id": {Pledge{From: "n11", Expect: 3}, ErrNotYours},
	} {
		if err := f.Pledge(c.pledge); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
	if err := f.Pledge(Pledge{From: "n1", Expect: 3}); err != nil {
		t.Fatal(err)
	}
	if err := f.Pledge(Pledge{From: "n0", Expect: 3}); !errors.Is(err, ErrPledged) {
		t.Errorf("a second pledge: got %v, want %v", err, ErrPledged)
	}
	if err := f.Welcome(Welcome{From: "n0", Cluster: Cluster{ID: "x", Lineage: 1}}); !errors.Is(err, ErrPledged) {
		t.Errorf("welcome by another than the founder: got %v, want %v", err, ErrPledged)
	}
	town.now = town.now.Add(DefaultPledgeFor)
	if err := f.Pledge(Pledge{From: "n0", Expect: 3}); err != nil {
		t.Errorf("a pledge after the first one has ended: %v", err)
	}
	for range 2 {
		if err := f.Welcome(Welcome{From: "n0", Cluster: Cluster{ID: "x", Lineage: 1}}); err != nil {
			t.Errorf("welcome: %v", err)
		}
	}
	if err := f.Welcome(Welcome{From: "n0", Cluster: Cluster{ID: "y", Lineage: 1}}); !errors.Is(err, ErrTaken) {
		t.Errorf("welcome into a second cluster: got %v, want %v", err, ErrTaken)
	}
	if err := f.Pledge(Pledge{From: "n0", Expect: 3}); !errors.Is(err, ErrTaken) {
		t.Errorf("pledge of a member: got %v, want %v", err, ErrTaken)
	}
}

func TestNodesThatExpectDifferentNumbersWait(t *testing.T) {
	town := newTown(3, 3)
	for _, h := range town.houses {
		h.start()
	}
	f := NewBootstrapper(BootstrapperConfig{
		Self: "n0", Expect: 2, Node: town.houses[0], Gossip: town.houses[0], Peers: town.houses[0],
		Logger: hclog.NewNullLogger(), Clock: func() time.Time { return town.now },
	})
	if _, err := f.Round(t.Context()); err == nil || town.houses[0].disk.entry != nil {
		t.Errorf("got %v and %+v, want that it waits", err, town.houses[0].disk)
	}
}

// TestWhoHasSeenAClusterTellsHowToMakeAnother checks that a node that has seen a cluster waits for it until restarted,
// and says so. It cannot know that the cluster is permanently gone.
func TestWhoHasSeenAClusterTellsHowToMakeAnother(t *testing.T) {
	town := newTown(6, 3)
	old, fresh := town.houses[:3], town.houses[3:]
	rounds := func(houses []*house) {
		for range 5 {
			town.now = town.now.Add(DefaultPledgeFor)
			for _, h := range houses {
				h.round()
			}
		}
	}
	for _, houses := range [][]*house{old, fresh} {
		for _, h := range houses {
			h.start()
		}
		rounds(houses)
	}
	for _, h := range old {
		h.stop()
	}
	rounds(fresh)
	for _, h := range fresh {
		if _, err := h.run.Round(t.Context()); err == nil || !strings.Contains(err.Error(), "restart every node") {
			t.Errorf("%s: got %v, want what to do", h.disk.id, err)
		}
	}
	for _, h := range fresh {
		h.stop()
		h.start()
	}
	rounds(fresh)
	for _, h := range fresh {
		if h.disk.cluster == "" || h.disk.cluster != fresh[0].disk.cluster {
			t.Errorf("%s did what it was told, and has cluster %q", h.disk.id, h.disk.cluster)
		}
	}
}

// TestNodeThatOnlyJoinsFoundsNothing checks that a node with an Expect of 0 waits indefinitely for a Welcome.
func TestNodeThatOnlyJoinsFoundsNothing(t *testing.T) {
	town := newTown(1, 0)
	town.houses[0].start()
	if done, err := town.houses[0].run.Round(t.Context()); done || err == nil {
		t.Errorf("got %v, %v, want that it waits", done, err)
	}
	if err := town.houses[0].run.Welcome(Welcome{From: "x", Cluster: Cluster{ID: "c", Lineage: 1}}); err != nil {
		t.Error(err)
	}
	if done, err := town.houses[0].run.Round(t.Context()); !done || err != nil {
		t.Errorf("got %v, %v, want that it is done", done, err)
	}
}

// TestBootstrapperRunEndsWithItsContextAndWithItsWork checks that Run returns on cancellation, and once the node has a
// cluster.
func TestBootstrapperRunEndsWithItsContextAndWithItsWork(t *testing.T) {
	town := newTown(1, 2)
	town.houses[0].start()
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	var got error
	waiting.Go(func() { got = town.houses[0].run.Run(ctx) })
	cancel()
	waiting.Wait()
	if !errors.Is(got, context.Canceled) {
		t.Errorf("got %v, want that it was cancelled", got)
	}
	alone := newTown(1, 1)
	alone.houses[0].start()
	if err := alone.houses[0].run.Run(t.Context()); err != nil || alone.houses[0].disk.cluster == "" {
		t.Errorf("one that expects itself alone: got %v, %+v", err, alone.houses[0].disk)
	}
}
