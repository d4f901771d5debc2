package membership

import (
	"context"
	"errors"
	"fmt"
)

var (
	// ErrNotLeader means that the request must be sent to the leader.
	ErrNotLeader = errors.New("this node is not the leader")
	// ErrSelf means that the target is the leader itself. Transfer leadership and retry on the new leader.
	ErrSelf = errors.New("the leader cannot demote or remove itself")
	// ErrUnknown means that there is no such member.
	ErrUnknown = errors.New("no such member")
	// ErrQuorum means that too few healthy voters would remain.
	ErrQuorum = errors.New("too few healthy voters would remain")
	// ErrChanging means that another change is not committed yet. The caller may retry.
	ErrChanging = errors.New("another membership change is not committed yet")
	// ErrUnfit means that a member is not eligible for the requested change.
	ErrUnfit = errors.New("member is not eligible")
)

// Remove removes a member permanently: it cannot rejoin with the same data directory. An unreachable member is removed
// too; the others record that and notify it when it returns. Remove returns once the new configuration is committed. An
// error wraps [ErrNotLeader], [ErrSelf], [ErrUnknown], [ErrQuorum], [ErrChanging] or a Raft error.
func (k *Keeper) Remove(ctx context.Context, id NodeID) error {
	return k.operate(ctx, id, func(v View, m Member) (Step, error) {
		if m.Voter {
			if err := spare(v, id); err != nil {
				return Step{}, err
			}
		}
		told := v.Health[id].GoneFor == 0
		if told {
			if err := k.tell(ctx, v, id, RoleRemoved); err != nil {
				told = false
				k.config.Logger.Warn("could not notify a removed member", "node", id, "error", err)
			}
		}
		return Step{Change: Change{Kind: Remove, ID: id}, Untold: !told}, nil
	})
}

// Demote turns a voter into a read replica, which is not promoted again automatically. It returns the errors of Remove,
// or [ErrUnfit] if the member cannot be notified.
func (k *Keeper) Demote(ctx context.Context, id NodeID) error {
	return k.operate(ctx, id, func(v View, m Member) (Step, error) {
		if !m.Voter {
			return Step{}, nil
		}
		if err := spare(v, id); err != nil {
			return Step{}, err
		}
		if err := k.tell(ctx, v, id, RoleReader); err != nil {
			return Step{}, fmt.Errorf("%w: %w", err, ErrUnfit)
		}
		return Step{Change: Change{Kind: Demote, ID: id}}, nil
	})
}

// Promote immediately makes a caught-up member a voter. It returns the errors of Remove, or [ErrUnfit] if the member
// was started as a read replica, is unhealthy or does not support the feature level.
func (k *Keeper) Promote(ctx context.Context, id NodeID) error {
	return k.operate(ctx, id, func(v View, m Member) (Step, error) {
		if m.Voter {
			return Step{}, nil
		}
		live, ok := byID(v.Live, id)
		switch h := v.Health[id]; {
		case !h.Healthy:
			return Step{}, fmt.Errorf("%s: %w", h.Why, ErrUnfit)
		case !ok:
			return Step{}, fmt.Errorf("it is unknown to gossip: %w", ErrUnfit)
		case !fits(live, v.Level):
			return Step{}, fmt.Errorf("it does not support feature level %d: %w", v.Level, ErrUnfit)
		}
		if err := k.tell(ctx, v, id, RoleVoter); err != nil {
			return Step{}, fmt.Errorf("%w: %w", err, ErrUnfit)
		}
		return Step{Change: Change{Kind: Promote, ID: id, Address: m.Address}}, nil
	})
}

// Finalize raises the feature level to the highest one that all members support, after which older releases cannot
// join. It returns the level now in effect. Its errors include [ErrNotLeader], and [ErrUnfit] if a member has not
// reported its supported levels.
func (k *Keeper) Finalize(ctx context.Context) (uint32, error) {
	if err := k.begin(ctx); err != nil {
		return 0, fmt.Errorf("finalize: %w", err)
	}
	defer k.end()
	v, err := k.leaderView(ctx)
	if err != nil {
		return 0, fmt.Errorf("finalize: %w", err)
	}
	target, err := k.target(v)
	if err != nil {
		return v.Level, fmt.Errorf("finalize: %w: %w", err, ErrUnfit)
	}
	if target <= v.Level {
		return v.Level, nil
	}
	if err := k.raise(ctx, v, target); err != nil {
		return v.Level, fmt.Errorf("finalize: %w", err)
	}
	return target, nil
}

// operate runs an operator's command against a fresh view. decide returns an empty Step if no change is needed.
func (k *Keeper) operate(ctx context.Context, id NodeID, decide func(View, Member) (Step, error)) error {
	if err := k.begin(ctx); err != nil {
		return err
	}
	defer k.end()
	v, err := k.leaderView(ctx)
	if err != nil {
		return err
	}
	m, ok := v.Configuration.Find(id)
	if !ok {
		return fmt.Errorf("%s: %w: see the list of members", id, ErrUnknown)
	}
	step, err := decide(v, m)
	if err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	if step.Change.Kind == 0 {
		return nil
	}
	step.Why = "requested by an operator"
	return k.take(ctx, v, step)
}

func (k *Keeper) leaderView(ctx context.Context) (View, error) {
	v, err := k.view(ctx)
	switch {
	case err != nil:
	case v.Health == nil:
		err = ErrNotLeader
	case v.Configuration.Index == 0:
		err = ErrChanging
	}
	return v, err
}

// spare returns an error if a voter cannot be removed or demoted: the remaining voters would lack a healthy majority,
// or it is the leader.
func spare(v View, id NodeID) error {
	voters, healthy := count(v, id)
	if voters == 1 || healthy < quorum(voters-1) {
		return fmt.Errorf("%d of the %d other voters are healthy, %d are required: %w", healthy, voters-1, quorum(max(1, voters-1)), ErrQuorum)
	}
	if id == v.Self {
		return ErrSelf
	}
	return nil
}

func (k *Keeper) tell(ctx context.Context, v View, id NodeID, r Role) error {
	server, live := byID(v.Live, id)
	if !live {
		m, _ := v.Configuration.Find(id)
		server = Server{ID: id, Address: m.Address, ClusterID: v.Cluster.ID}
	}
	ctx, cancel := context.WithTimeout(ctx, k.config.Settings.AskTimeout)
	defer cancel()
	if err := k.config.Peers.Tell(ctx, server, r); err != nil {
		return fmt.Errorf("set its role to %s: %w", r, err)
	}
	return nil
}
