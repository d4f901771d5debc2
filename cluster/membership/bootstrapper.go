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

// BootstrapperConfig configures a [Bootstrapper]. All fields except Expect and Joins are required.
type BootstrapperConfig struct {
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

// A Bootstrapper brings a node that has no cluster into one. Each node first promises itself to one
// coordinator, so two coordinators that see different sets of nodes cannot bootstrap two clusters from them.
//
// The live node with the smallest id coordinates. It collects a promise ([Pledge]) from the next nodes in id order,
// bootstraps once it has them all, and then sends each a [Welcome]. Promises are held in memory and expire, so a crash
// needs no rollback. The coordinator alone makes the cluster durable, in one step.
type Bootstrapper struct {
	config BootstrapperConfig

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

// NewBootstrapper returns a Bootstrapper. A node cannot answer Pledge or Welcome requests until it has one.
func NewBootstrapper(config BootstrapperConfig) *Bootstrapper {
	config.Settings = config.Settings.withDefaults()
	return &Bootstrapper{config: config, joins: config.Expect == 0}
}

// Run blocks until this node belongs to a cluster, or returns ctx's error if ctx is done first.
func (b *Bootstrapper) Run(ctx context.Context) error {
	tick := time.NewTicker(b.config.Settings.Interval)
	defer tick.Stop()
	for {
		changed := b.config.Gossip.Changed()
		if done, err := b.Round(ctx); done {
			return nil
		} else if err != nil && ctx.Err() == nil {
			b.tell("no cluster yet", err.Error())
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
func (b *Bootstrapper) Waits() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.told
}

// Round makes one attempt and reports whether this node belongs to a cluster. If not, the error gives the reason.
func (b *Bootstrapper) Round(ctx context.Context) (done bool, err error) {
	if b.config.Node.Cluster().ID != "" {
		return true, nil
	}
	live := b.config.Gossip.Servers()
	if other, found := b.cluster(live); found {
		return false, b.join(other)
	}
	if b.joining() {
		return false, b.lonely()
	}
	if err := b.checkSilentAddresses(); err != nil && len(live) >= b.config.Expect {
		return false, err
	}
	voters, err := b.candidates(live)
	if err == nil {
		err = b.unheard()
	}
	if err != nil {
		return false, err
	}
	return b.form(ctx, voters)
}

// lonely returns the error for a join-only node that sees no cluster member. If the node was configured to bootstrap,
// it has seen a cluster since it started, and only an operator can know whether that cluster is permanently gone.
func (b *Bootstrapper) lonely() error {
	if b.config.Expect == 0 {
		return errors.New("waiting for a member of a cluster to appear")
	}
	return errors.New("waiting for a member of a cluster to appear: this node has seen one since it started, so it will not bootstrap a new cluster. " +
		"If that cluster is permanently gone, restart every node that reports this, and they will bootstrap a new one")
}

// cluster returns another live server that has a cluster or data.
func (b *Bootstrapper) cluster(live []Server) (Server, bool) {
	for _, s := range sorted(live) {
		if s.ID != b.config.Self && (s.ClusterID != "" || s.Founded) {
			return s, true
		}
	}
	return Server{}, false
}

// join gives up bootstrapping for the rest of the process's life. The existing cluster's leader will add this node.
func (b *Bootstrapper) join(other Server) error {
	b.mu.Lock()
	first := !b.joins
	b.joins = true
	b.mu.Unlock()
	if first && b.config.Joins != nil {
		b.config.Joins()
	}
	return fmt.Errorf("waiting to be added to cluster %s, which %s belongs to", other.ClusterID, other.ID)
}

func (b *Bootstrapper) joining() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.joins
}

// candidates returns the initial voters, starting with this node, or an error if this node cannot coordinate now.
func (b *Bootstrapper) candidates(live []Server) ([]Server, error) {
	var mine []Server
	for _, s := range sorted(live) {
		switch {
		case s.Role != RoleVoter || s.Expect == 0:
		case s.Expect != b.config.Expect:
			return nil, fmt.Errorf("%s expects %d nodes, this one %d: start all with the same number", s.ID, s.Expect, b.config.Expect)
		default:
			mine = append(mine, s)
		}
	}
	if len(mine) < b.config.Expect {
		return nil, fmt.Errorf("waiting for %d nodes to bootstrap a cluster, %d found", b.config.Expect, len(mine))
	}
	if mine[0].ID != b.config.Self {
		return nil, fmt.Errorf("waiting for %s to bootstrap the cluster", mine[0].ID)
	}
	return mine[:b.config.Expect], nil
}

// checkSilentAddresses blocks a multi-node bootstrap, without a time limit, while enough addresses are silent to be a
// cluster of the expected size. That cluster may be down, and would return beside the new one.
func (b *Bootstrapper) checkSilentAddresses() error {
	var round interface{ Silent() []string }
	if b.config.Expect < 2 || !errors.As(b.config.Gossip.Unjoined(), &round) {
		return nil
	}
	silent := round.Silent()
	if len(silent) < b.config.Expect {
		return nil
	}
	return fmt.Errorf("waiting for %s in --join, which do not answer and may be an existing cluster of %d nodes. Start those nodes; "+
		"or, to bootstrap a new, empty cluster, restart this node without those addresses in --join",
		strings.Join(silent, ", "), b.config.Expect)
}

// missesFor is how long a multi-node bootstrap waits for a seed that refuses connections or does not resolve.
const missesFor = 5 * time.Minute

// unheard blocks bootstrap, by returning an error, until every seed has responded. A seed may belong to a cluster and
// still be loading its log, which neither new nodes nor a node that lost its disk can know.
//
// If the remaining seeds refuse connections or do not resolve, a multi-node bootstrap proceeds after missesFor, because
// a name may include an unused address. A seed that times out or has a different secret may well have a cluster, so it
// blocks indefinitely.
func (b *Bootstrapper) unheard() error {
	err := b.config.Gossip.Unjoined()
	if err == nil {
		return nil
	}
	now := b.config.Clock()
	b.mu.Lock()
	if b.missing.IsZero() {
		b.missing = now
	}
	over := b.missing.Add(missesFor)
	b.mu.Unlock()
	limit := ""
	var nobody interface{ Refused() bool }
	if b.config.Expect > 1 && errors.As(err, &nobody) {
		if !now.Before(over) {
			return nil
		}
		limit = " until " + over.UTC().Format(time.TimeOnly)
	}
	return fmt.Errorf("waiting%s for every address in --join, because one may already have a cluster: %w. If an address will never answer, "+
		"restart this node without that address in --join", limit, err)
}

// form collects the voters' promises and bootstraps the cluster if all agree.
func (b *Bootstrapper) form(ctx context.Context, voters []Server) (done bool, err error) {
	begun := b.config.Clock()
	if err := b.pledge(b.config.Self, begun); err != nil {
		return false, err
	}
	defer b.release(b.config.Self)
	others := voters[1:]
	for id, a := range askAll(ctx, b.config.Peers, b.config.Settings.AskTimeout, b.config.Self, others) {
		switch {
		case a.err != nil:
			return false, fmt.Errorf("waiting for %s to answer: %w", id, a.err)
		case a.report.Configured || a.report.Cluster.ID != "":
			return false, b.join(Server{ID: id, ClusterID: a.report.Cluster.ID})
		}
	}
	for _, s := range others {
		ask, cancel := context.WithTimeout(ctx, b.config.Settings.AskTimeout)
		err := b.config.Peers.Pledge(ask, s, Pledge{From: b.config.Self, Expect: b.config.Expect})
		cancel()
		if err != nil {
			return false, fmt.Errorf("waiting for the bootstrap promise of %s: %w", s.ID, err)
		}
	}
	if err := b.found(ctx, voters, begun); err != nil {
		return false, err
	}
	b.welcome(ctx, others)
	return true, nil
}

// found bootstraps the cluster, unless this node has joined one in the meantime.
func (b *Bootstrapper) found(ctx context.Context, voters []Server, begun time.Time) error {
	b.founding.Lock()
	defer b.founding.Unlock()
	if b.config.Node.Cluster().ID != "" {
		return nil
	}
	if b.config.Clock().Sub(begun) > b.config.Settings.PledgeFor/2 {
		return errors.New("bootstrap promises have expired: asking again")
	}
	if err := b.config.Node.Found(ctx, voters); err != nil {
		return fmt.Errorf("bootstrap a cluster: %w", err)
	}
	b.config.Logger.Info("bootstrapped a cluster", "cluster", b.config.Node.Cluster().ID, "voters", len(voters))
	return nil
}

// welcome notifies the other voters of the new cluster. It is best effort: [Keeper.Round] retries.
func (b *Bootstrapper) welcome(ctx context.Context, others []Server) {
	cluster := b.config.Node.Cluster()
	for _, s := range others {
		ask, cancel := context.WithTimeout(ctx, b.config.Settings.AskTimeout)
		if err := b.config.Peers.Welcome(ask, s, Welcome{From: b.config.Self, Cluster: cluster}); err != nil {
			b.config.Logger.Info("could not yet notify a voter of the new cluster", "node", s.ID, "error", err)
		}
		cancel()
	}
}

// pledge promises this node to a coordinator, unless another holds an unexpired promise.
func (b *Bootstrapper) pledge(to NodeID, now time.Time) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pledged != "" && b.pledged != to && now.Before(b.until) {
		return fmt.Errorf("promised to %s: %w", b.pledged, ErrPledged)
	}
	b.pledged, b.until = to, now.Add(b.config.Settings.PledgeFor)
	return nil
}

func (b *Bootstrapper) release(to NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.pledged == to {
		b.pledged = ""
	}
}

// Pledge handles a coordinator's request for a bootstrap promise. An error wraps [ErrTaken], [ErrPledged] or
// [ErrNotYours].
func (b *Bootstrapper) Pledge(p Pledge) error {
	switch {
	case b.config.Node.Cluster().ID != "":
		return ErrTaken
	case b.config.Expect == 0 || b.joining():
		return fmt.Errorf("it is joining an existing cluster: %w", ErrNotYours)
	case p.Expect != b.config.Expect:
		return fmt.Errorf("it expects %d nodes, not %d: %w", b.config.Expect, p.Expect, ErrNotYours)
	case p.From >= b.config.Self:
		return fmt.Errorf("its id is smaller than %s: %w", p.From, ErrNotYours)
	}
	for _, s := range b.config.Gossip.Servers() {
		if s.ID < p.From && s.Expect == b.config.Expect && s.Role == RoleVoter {
			return fmt.Errorf("%s has a smaller id: %w", s.ID, ErrNotYours)
		}
	}
	// The coordinator may have fewer addresses in --join than this node.
	var untried interface{ Untried() bool }
	if errors.As(b.config.Gossip.Unjoined(), &untried) {
		return fmt.Errorf("it has not tried its --join addresses yet: %w", ErrNotYours)
	}
	if err := b.checkSilentAddresses(); err != nil {
		return fmt.Errorf("it reports %q: %w", err, ErrNotYours)
	}
	return b.pledge(p.From, b.config.Clock())
}

// Welcome assigns this node to a cluster. It is idempotent. The error wraps [ErrTaken] if the node has another cluster
// or data, and [ErrPledged] if it is promised to another coordinator.
func (b *Bootstrapper) Welcome(w Welcome) error {
	b.founding.Lock()
	defer b.founding.Unlock()
	switch have := b.config.Node.Cluster(); {
	case have.ID == w.Cluster.ID && have.ID != "":
		return nil
	case have.ID != "":
		return fmt.Errorf("it belongs to cluster %s: %w", have.ID, ErrTaken)
	}
	if err := b.pledge(w.From, b.config.Clock()); err != nil {
		return err
	}
	if err := b.config.Node.Adopt(w.Cluster); err != nil {
		return fmt.Errorf("adopt cluster %s: %w", w.Cluster.ID, err)
	}
	b.config.Logger.Info("joined a cluster", "cluster", w.Cluster.ID, "by", w.From)
	return nil
}

// tell logs text unless it repeats the previous one.
func (b *Bootstrapper) tell(message, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.told == text {
		return
	}
	b.told = text
	b.config.Logger.Info(message, "why", text)
}
