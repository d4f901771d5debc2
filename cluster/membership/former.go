package membership

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

var (
	// ErrTaken means that the node already has a cluster or data, and cannot join another cluster.
	ErrTaken = errors.New("node already belongs to a cluster")
	// ErrPledged means that the node has promised to bootstrap with a different node.
	ErrPledged = errors.New("node has promised to bootstrap with another node")
	// ErrNotYours means that the node does not accept the caller as its bootstrap coordinator.
	ErrNotYours = errors.New("node refuses to bootstrap with this one")
)

// Self is the local node, which may not have a cluster yet. Its changes are durable when its methods return.
type Self interface {
	// Cluster returns the node's cluster, or the zero value.
	Cluster() Cluster
	// Found bootstraps a cluster with the given voters, which include this node, as its first member. An interrupted
	// bootstrap is retried, or completed at the next start. No other node learns of the cluster until it is complete.
	Found(ctx context.Context, voters []Server) error
	// Adopt assigns this node to an existing cluster.
	Adopt(c Cluster) error
}

// FormerConfig configures a [Former]. All fields except Expect and Joins are required.
type FormerConfig struct {
	Self     NodeID
	Settings Settings
	// Expect is the number of nodes required to bootstrap, or 0 if this node may only join an existing cluster.
	Expect int
	Node   Self
	Gossip Gossip
	Peers  Peers
	Logger hclog.Logger
	Clock  func() time.Time
	// Joins is called once, when this node gives up bootstrapping for the rest of the process's life. It should
	// advertise an Expect of 0.
	Joins func()
}

// A Former is the bootstrapper: it brings a node that has no cluster into one. Each node first promises itself to one
// coordinator, so two coordinators that see different sets of nodes cannot bootstrap two clusters from them.
//
// The live node with the smallest id coordinates. It collects a promise ([Pledge]) from the next nodes in id order,
// bootstraps once it has them all, and then sends each a [Welcome]. Promises are held in memory and expire, so a crash
// needs no rollback. The coordinator alone makes the cluster durable, in one step.
type Former struct {
	config FormerConfig

	// founding is held while this node bootstraps or joins a cluster.
	founding sync.Mutex
	// mu guards what follows.
	mu sync.Mutex
	// pledged is the node that holds this node's promise (itself while it coordinates), and until is the expiry.
	pledged NodeID
	until   time.Time
	// joins is true if this node will only join an existing cluster.
	joins bool
	// missing is when unreachable seeds first became the only obstacle to bootstrap.
	missing time.Time
	// told is the last reason logged, kept to suppress repeats.
	told string
}

// NewFormer returns a Former. A node cannot answer Pledge or Welcome requests until it has one.
func NewFormer(config FormerConfig) *Former {
	config.Settings = config.Settings.withDefaults()
	return &Former{config: config, joins: config.Expect == 0}
}

// Run blocks until this node belongs to a cluster, or returns ctx's error if ctx is done first.
func (f *Former) Run(ctx context.Context) error {
	tick := time.NewTicker(f.config.Settings.Interval)
	defer tick.Stop()
	for {
		changed := f.config.Gossip.Changed()
		if done, err := f.Round(ctx); done {
			return nil
		} else if err != nil && ctx.Err() == nil {
			f.tell("no cluster yet", err.Error())
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-tick.C:
		}
	}
}

// Waits returns the latest reason why this node had no cluster, or "" before the first round.
func (f *Former) Waits() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.told
}

// Round makes one attempt and reports whether this node belongs to a cluster. If not, the error gives the reason.
func (f *Former) Round(ctx context.Context) (done bool, err error) {
	if f.config.Node.Cluster().ID != "" {
		return true, nil
	}
	live := f.config.Gossip.Servers()
	if other, found := f.cluster(live); found {
		return false, f.join(other)
	}
	if f.joining() {
		return false, f.lonely()
	}
	if err := f.checkSilentAddresses(); err != nil && len(live) >= f.config.Expect {
		return false, err
	}
	voters, err := f.candidates(live)
	if err == nil {
		err = f.unheard()
	}
	if err != nil {
		return false, err
	}
	return f.form(ctx, voters)
}

// lonely returns the error for a join-only node that sees no cluster member. If the node was configured to bootstrap,
// it has seen a cluster since it started, and only an operator can know whether that cluster is permanently gone.
func (f *Former) lonely() error {
	if f.config.Expect == 0 {
		return errors.New("waiting for a member of a cluster to appear")
	}
	return errors.New("waiting for a member of a cluster to appear: this node has seen one since it started, so it will not bootstrap a new cluster. " +
		"If that cluster is permanently gone, restart every node that reports this, and they will bootstrap a new one")
}

// cluster returns another live server that has a cluster or data.
func (f *Former) cluster(live []Server) (Server, bool) {
	for _, s := range sorted(live) {
		if s.ID != f.config.Self && (s.ClusterID != "" || s.Founded) {
			return s, true
		}
	}
	return Server{}, false
}

// join gives up bootstrapping for the rest of the process's life. The existing cluster's leader will add this node.
func (f *Former) join(other Server) error {
	f.mu.Lock()
	first := !f.joins
	f.joins = true
	f.mu.Unlock()
	if first && f.config.Joins != nil {
		f.config.Joins()
	}
	return fmt.Errorf("waiting to be added to cluster %s, which %s belongs to", other.ClusterID, other.ID)
}

func (f *Former) joining() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.joins
}

// candidates returns the initial voters, starting with this node, or an error if this node cannot coordinate now.
func (f *Former) candidates(live []Server) ([]Server, error) {
	var mine []Server
	for _, s := range sorted(live) {
		switch {
		case s.Role != RoleVoter || s.Expect == 0:
		case s.Expect != f.config.Expect:
			return nil, fmt.Errorf("%s expects %d nodes, this one %d: start all with the same number", s.ID, s.Expect, f.config.Expect)
		default:
			mine = append(mine, s)
		}
	}
	if len(mine) < f.config.Expect {
		return nil, fmt.Errorf("waiting for %d nodes to bootstrap a cluster, %d found", f.config.Expect, len(mine))
	}
	if mine[0].ID != f.config.Self {
		return nil, fmt.Errorf("waiting for %s to bootstrap the cluster", mine[0].ID)
	}
	return mine[:f.config.Expect], nil
}

// checkSilentAddresses blocks a multi-node bootstrap, without a time limit, while enough addresses are silent to be a
// cluster of the expected size. That cluster may be down, and would return beside the new one.
func (f *Former) checkSilentAddresses() error {
	var round interface{ Silent() []string }
	if f.config.Expect < 2 || !errors.As(f.config.Gossip.Unjoined(), &round) {
		return nil
	}
	silent := round.Silent()
	if len(silent) < f.config.Expect {
		return nil
	}
	return fmt.Errorf("waiting for %s in --join, which do not answer and may be an existing cluster of %d nodes. Start those nodes; "+
		"or, to bootstrap a new, empty cluster, restart this node without those addresses in --join",
		strings.Join(silent, ", "), f.config.Expect)
}

// missesFor is how long a multi-node bootstrap waits for a seed that refuses connections or does not resolve.
const missesFor = 5 * time.Minute

// unheard blocks bootstrap, by returning an error, until every seed has responded. A seed may belong to a cluster and
// still be loading its log, which neither new nodes nor a node that lost its disk can know.
//
// If the remaining seeds refuse connections or do not resolve, a multi-node bootstrap proceeds after missesFor, because
// a name may include an unused address. A seed that times out or has a different secret may well have a cluster, so it
// blocks indefinitely.
func (f *Former) unheard() error {
	err := f.config.Gossip.Unjoined()
	if err == nil {
		return nil
	}
	now := f.config.Clock()
	f.mu.Lock()
	if f.missing.IsZero() {
		f.missing = now
	}
	over := f.missing.Add(missesFor)
	f.mu.Unlock()
	limit := ""
	var nobody interface{ Refused() bool }
	if f.config.Expect > 1 && errors.As(err, &nobody) {
		if !now.Before(over) {
			return nil
		}
		limit = " until " + over.UTC().Format(time.TimeOnly)
	}
	return fmt.Errorf("waiting%s for every address in --join, because one may already have a cluster: %w. If an address will never answer, "+
		"restart this node without that address in --join", limit, err)
}

// form collects the voters' promises and bootstraps the cluster if all agree.
func (f *Former) form(ctx context.Context, voters []Server) (done bool, err error) {
	begun := f.config.Clock()
	if err := f.pledge(f.config.Self, begun); err != nil {
		return false, err
	}
	defer f.release(f.config.Self)
	others := voters[1:]
	for id, a := range askAll(ctx, f.config.Peers, f.config.Settings.AskTimeout, f.config.Self, others) {
		switch {
		case a.err != nil:
			return false, fmt.Errorf("waiting for %s to answer: %w", id, a.err)
		case a.report.Configured || a.report.Cluster.ID != "":
			return false, f.join(Server{ID: id, ClusterID: a.report.Cluster.ID})
		}
	}
	for _, s := range others {
		ask, cancel := context.WithTimeout(ctx, f.config.Settings.AskTimeout)
		err := f.config.Peers.Pledge(ask, s, Pledge{From: f.config.Self, Expect: f.config.Expect})
		cancel()
		if err != nil {
			return false, fmt.Errorf("waiting for the bootstrap promise of %s: %w", s.ID, err)
		}
	}
	if err := f.found(ctx, voters, begun); err != nil {
		return false, err
	}
	f.welcome(ctx, others)
	return true, nil
}

// found bootstraps the cluster, unless this node has joined one in the meantime.
func (f *Former) found(ctx context.Context, voters []Server, begun time.Time) error {
	f.founding.Lock()
	defer f.founding.Unlock()
	if f.config.Node.Cluster().ID != "" {
		return nil
	}
	if f.config.Clock().Sub(begun) > f.config.Settings.PledgeFor/2 {
		return errors.New("bootstrap promises have expired: asking again")
	}
	if err := f.config.Node.Found(ctx, voters); err != nil {
		return fmt.Errorf("bootstrap a cluster: %w", err)
	}
	f.config.Logger.Info("bootstrapped a cluster", "cluster", f.config.Node.Cluster().ID, "voters", len(voters))
	return nil
}

// welcome notifies the other voters of the new cluster. It is best effort: [Keeper.Round] retries.
func (f *Former) welcome(ctx context.Context, others []Server) {
	cluster := f.config.Node.Cluster()
	for _, s := range others {
		ask, cancel := context.WithTimeout(ctx, f.config.Settings.AskTimeout)
		if err := f.config.Peers.Welcome(ask, s, Welcome{From: f.config.Self, Cluster: cluster}); err != nil {
			f.config.Logger.Info("could not yet notify a voter of the new cluster", "node", s.ID, "error", err)
		}
		cancel()
	}
}

// pledge promises this node to a coordinator, unless another holds an unexpired promise.
func (f *Former) pledge(to NodeID, now time.Time) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pledged != "" && f.pledged != to && now.Before(f.until) {
		return fmt.Errorf("promised to %s: %w", f.pledged, ErrPledged)
	}
	f.pledged, f.until = to, now.Add(f.config.Settings.PledgeFor)
	return nil
}

func (f *Former) release(to NodeID) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pledged == to {
		f.pledged = ""
	}
}

// Pledge handles a coordinator's request for a bootstrap promise. An error wraps [ErrTaken], [ErrPledged] or
// [ErrNotYours].
func (f *Former) Pledge(p Pledge) error {
	switch {
	case f.config.Node.Cluster().ID != "":
		return ErrTaken
	case f.config.Expect == 0 || f.joining():
		return fmt.Errorf("it is joining an existing cluster: %w", ErrNotYours)
	case p.Expect != f.config.Expect:
		return fmt.Errorf("it expects %d nodes, not %d: %w", f.config.Expect, p.Expect, ErrNotYours)
	case p.From >= f.config.Self:
		return fmt.Errorf("its id is smaller than %s: %w", p.From, ErrNotYours)
	}
	for _, s := range f.config.Gossip.Servers() {
		if s.ID < p.From && s.Expect == f.config.Expect && s.Role == RoleVoter {
			return fmt.Errorf("%s has a smaller id: %w", s.ID, ErrNotYours)
		}
	}
	// The coordinator may have fewer addresses in --join than this node.
	var untried interface{ Untried() bool }
	if errors.As(f.config.Gossip.Unjoined(), &untried) {
		return fmt.Errorf("it has not tried its --join addresses yet: %w", ErrNotYours)
	}
	if err := f.checkSilentAddresses(); err != nil {
		return fmt.Errorf("it reports %q: %w", err, ErrNotYours)
	}
	return f.pledge(p.From, f.config.Clock())
}

// Welcome assigns this node to a cluster. It is idempotent. The error wraps [ErrTaken] if the node has another cluster
// or data, and [ErrPledged] if it is promised to another coordinator.
func (f *Former) Welcome(w Welcome) error {
	f.founding.Lock()
	defer f.founding.Unlock()
	switch have := f.config.Node.Cluster(); {
	case have.ID == w.Cluster.ID && have.ID != "":
		return nil
	case have.ID != "":
		return fmt.Errorf("it belongs to cluster %s: %w", have.ID, ErrTaken)
	}
	if err := f.pledge(w.From, f.config.Clock()); err != nil {
		return err
	}
	if err := f.config.Node.Adopt(w.Cluster); err != nil {
		return fmt.Errorf("adopt cluster %s: %w", w.Cluster.ID, err)
	}
	f.config.Logger.Info("joined a cluster", "cluster", w.Cluster.ID, "by", w.From)
	return nil
}

// tell logs text unless it repeats the previous one.
func (f *Former) tell(message, text string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.told == text {
		return
	}
	f.told = text
	f.config.Logger.Info(message, "why", text)
}
