package membership

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// Raft is the keeper's interface to the local Raft node.
type Raft interface {
	// Leading returns the current term if this node is the leader and has applied all entries of earlier terms.
	// Otherwise ok is false.
	Leading() (term uint64, ok bool)
	// LeadershipChanged returns a channel that is closed when the result of Leading may have changed.
	LeadershipChanged() <-chan struct{}
	// Configuration returns the latest configuration, committed or not. It is empty on a node without a cluster.
	Configuration() (Configuration, error)
	// Change makes one change of the configuration and waits until it is committed.
	Change(ctx context.Context, c Change) error
	// Report returns this node's status.
	Report() Report
	// Level returns the feature level of the applied state.
	Level() uint32
	// Raise raises the feature level. Only the leader can.
	Raise(ctx context.Context, level uint32) error
}

// Removals stores, for future leaders, the nodes that an operator removed but that could not be notified.
type Removals interface {
	Removed() []NodeID
	// NoteRemoved records a removed node durably.
	NoteRemoved(id NodeID) error
}

// Events holds callbacks for metrics. Each may be nil, and must not block.
type Events struct {
	// Changed is called after each attempted configuration change.
	Changed func(kind ChangeKind, id NodeID, err error)
	// Reconciled receives the result of each round of [Keeper.Run].
	Reconciled func(err error)
}

func (e Events) changed(kind ChangeKind, id NodeID, err error) {
	if e.Changed != nil {
		e.Changed(kind, id, err)
	}
}

// KeeperConfig configures a [Keeper]. All fields except ServingLevel, Removals, Size and Events are required.
type KeeperConfig struct {
	Self     NodeID
	Settings Settings
	Raft     Raft
	Gossip   Gossip
	Peers    Peers
	// ServingLevel is the feature level to which the leader raises a lower one, as soon as every member supports it.
	ServingLevel uint32
	// Removals is nil for a keeper that records no removals.
	Removals Removals
	// Size is nil for a keeper that tracks no intended size.
	Size   IntendedSize
	Logger hclog.Logger
	Clock  func() time.Time
	Events Events
}

// A Keeper reconciles the cluster's membership while its node is the leader. Run does the work; the other methods are
// safe for concurrent use at any time.
type Keeper struct {
	config KeeperConfig

	// changing is a semaphore that serializes changes. It is held from reading the configuration until the resulting
	// change completes.
	changing chan struct{}

	// mu guards what follows.
	mu sync.Mutex
	// term is the term in which seen was collected.
	term uint64
	seen map[NodeID]*sighting
	// leftOf maps each node that left gracefully to the number of voters at that time. Followers track it too, because
	// they may become the leader.
	leftOf map[NodeID]int
	// told holds the last logged reason for not admitting each server, to suppress repeats.
	told map[NodeID]string
}

// A sighting is what the leader of this term knows of a server.
type sighting struct {
	report Report
	// reported is true if report is set.
	reported bool
	// there is when the server was last seen or, if never, first polled. healthySince is zero while it is unhealthy.
	there, healthySince time.Time
	health              Health
}

// NewKeeper returns a keeper. Call Run to start it.
func NewKeeper(config KeeperConfig) *Keeper {
	config.Settings = config.Settings.withDefaults()
	return &Keeper{config: config, changing: make(chan struct{}, 1), seen: map[NodeID]*sighting{}, told: map[NodeID]string{}}
}

// Run reconciles the membership until ctx is done, and returns ctx's error.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(k.config.Settings.Interval)
	defer tick.Stop()
	for {
		gossip, leadership := k.config.Gossip.Changed(), k.config.Raft.LeadershipChanged()
		for {
			changed, err := k.Round(ctx)
			if err != nil && ctx.Err() == nil {
				k.config.Logger.Warn("members", "error", err)
			}
			if k.config.Events.Reconciled != nil && ctx.Err() == nil {
				k.config.Events.Reconciled(err)
			}
			if !changed || err != nil {
				break
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-gossip:
		case <-leadership:
		case <-tick.C:
		}
	}
}

// Round polls the members and attempts at most one change, reporting whether it did. On a follower it only sends the
// cluster id to initial voters that have not received it yet.
func (k *Keeper) Round(ctx context.Context) (changed bool, err error) {
	if err := k.begin(ctx); err != nil {
		return false, err
	}
	defer k.end()
	v, err := k.view(ctx)
	if err != nil || v.Cluster.ID == "" {
		return false, err
	}
	if err := k.welcomeMembers(ctx, v); err != nil {
		k.config.Logger.Warn("welcome", "error", err)
	}
	if v.Health == nil || v.Configuration.Index == 0 {
		return false, nil // not the leader, or the configuration is not committed yet
	}
	// The raise comes first: calls wait for it, and it keeps a node of an older release from being admitted.
	raised, raiseErr := k.raiseToServingLevel(ctx, v)
	if raised {
		return true, nil
	}
	k.growSize(ctx, v)
	k.tellRemoved(ctx, v)
	k.tellObstacles(v)
	if step := k.config.Settings.Plan(v); step.Change.Kind != 0 {
		return true, k.take(ctx, v, step)
	}
	return false, raiseErr
}

// begin acquires the changing semaphore, or fails when ctx is done.
func (k *Keeper) begin(ctx context.Context) error {
	select {
	case k.changing <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (k *Keeper) end() { <-k.changing }

// take executes a planned step.
func (k *Keeper) take(ctx context.Context, v View, step Step) error {
	c := step.Change
	c.After = v.Configuration.Index
	ctx, cancel := context.WithTimeout(ctx, k.config.Settings.ChangeTimeout)
	defer cancel()
	if step.Welcome {
		if err := k.config.Peers.Welcome(ctx, step.Server, Welcome{From: k.config.Self, Cluster: v.Cluster}); err != nil {
			return fmt.Errorf("welcome %s: %w", step.Server.ID, err)
		}
	}
	err := k.config.Raft.Change(ctx, c)
	k.config.Events.changed(c.Kind, c.ID, err)
	if step.Untold && (err == nil || k.left(c.ID)) {
		k.remember(c.ID)
	}
	removedOnPurpose := c.Kind == Remove && !step.down
	lowersSize := c.Kind == Demote || removedOnPurpose
	if lowersSize && (err == nil || k.left(c.ID)) {
		k.shrinkSize(ctx, v, c.ID)
	}
	if err != nil {
		return fmt.Errorf("%v %s: %w", c.Kind, c.ID, err)
	}
	k.config.Logger.Info("membership changed", "change", c.Kind.String(), "node", c.ID, "address", c.Address, "why", step.Why)
	return nil
}

// left reports whether the latest configuration omits a node. A change that failed with an unknown outcome may be in
// that configuration, and may still commit.
func (k *Keeper) left(id NodeID) bool {
	c, err := k.config.Raft.Configuration()
	_, member := c.Find(id)
	return err == nil && !member
}

// remember records the removal of a node that could not be notified.
func (k *Keeper) remember(id NodeID) {
	if k.config.Removals == nil {
		return
	}
	if err := k.config.Removals.NoteRemoved(id); err != nil {
		k.config.Logger.Warn("a removed node may rejoin: it could not be notified, and its removal was not recorded", "node", id, "error", err)
	}
}

// welcomeMembers sends the cluster id to members that lack it. Followers may do this too, because those nodes are
// already in the configuration.
func (k *Keeper) welcomeMembers(ctx context.Context, v View) error {
	var errs []error
	for _, live := range sorted(v.Live) {
		if _, member := v.Configuration.Find(live.ID); !member || live.ClusterID != "" || live.ID == k.config.Self {
			continue
		}
		ask, cancel := context.WithTimeout(ctx, k.config.Settings.AskTimeout)
		err := k.config.Peers.Welcome(ask, live, Welcome{From: k.config.Self, Cluster: v.Cluster})
		cancel()
		if err != nil {
			errs = append(errs, fmt.Errorf("welcome %s: %w", live.ID, err))
		}
	}
	return errors.Join(errs...)
}

// tellRemoved notifies removed nodes that have reappeared, so that they record the removal themselves.
func (k *Keeper) tellRemoved(ctx context.Context, v View) {
	for _, live := range sorted(v.Live) {
		_, member := v.Configuration.Find(live.ID)
		wasRemoved := !member && v.Removed[live.ID]
		if !wasRemoved || live.Role == RoleRemoved || live.ClusterID != v.Cluster.ID {
			continue
		}
		if err := k.tell(ctx, v, live.ID, RoleRemoved); err != nil {
			k.config.Logger.Warn("a removed node has reappeared and could not be notified", "node", live.ID, "error", err)
		}
	}
}

// tellObstacles logs why each live server is not admitted, whenever the reason changes.
func (k *Keeper) tellObstacles(v View) {
	k.mu.Lock()
	defer k.mu.Unlock()
	told := map[NodeID]string{}
	for _, live := range v.Live {
		if _, member := v.Configuration.Find(live.ID); member {
			continue
		}
		why := Obstacle(v, live)
		if why == "" && !v.Health[live.ID].answers() {
			why = v.Health[live.ID].Why
		}
		if why == "" {
			continue
		}
		told[live.ID] = why
		if k.told[live.ID] != why {
			k.config.Logger.Info("a node was not admitted to the cluster", "node", live.ID, "address", live.Address, "why", why)
		}
	}
	k.told = told
}

// raiseToServingLevel raises a lower feature level to exactly ServingLevel, if all members support that.
func (k *Keeper) raiseToServingLevel(ctx context.Context, v View) (raised bool, err error) {
	if v.Level >= k.config.ServingLevel {
		return false, nil
	}
	if supported, err := k.target(v); err != nil || supported < k.config.ServingLevel {
		return false, nil // a later round retries, after a member has been started, upgraded or removed
	}
	err = k.raise(ctx, v, k.config.ServingLevel)
	return err == nil, err
}

// raise raises the feature level to one that all members support.
func (k *Keeper) raise(ctx context.Context, v View, target uint32) error {
	ctx, cancel := context.WithTimeout(ctx, k.config.Settings.ChangeTimeout)
	defer cancel()
	if err := k.config.Raft.Raise(ctx, target); err != nil {
		return fmt.Errorf("raise the feature level to %d: %w", target, err)
	}
	k.config.Logger.Info("feature level raised", "from", v.Level, "to", target)
	return nil
}
