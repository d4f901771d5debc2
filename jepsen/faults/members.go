package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// demote makes members non-voters. Healing promotes them again.
func demote(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	ids, err := r.ids(ctx, targets)
	if err != nil {
		return effect{}, err
	}
	return effect{
		holds: func(ctx context.Context) error { return r.awaitRoles(ctx, ids, pb.ClusterMember_ROLE_NON_VOTER) },
		heal: func(ctx context.Context) error {
			return r.changeMembers(ctx, "promoted", ids, r.Cluster.Promote)
		},
	}, errors.Join(r.changeMembers(ctx, "demoted", ids, r.Cluster.Demote), r.awaitRoles(ctx, ids, pb.ClusterMember_ROLE_NON_VOTER))
}

// remove removes members permanently. Their machines return with empty disks, as new members.
func remove(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	ids, err := r.ids(ctx, targets)
	if err != nil {
		return effect{}, err
	}
	none := func(ctx context.Context) error { return r.awaitRoles(ctx, ids, pb.ClusterMember_ROLE_UNSPECIFIED) }
	return effect{
		holds: none,
		heal: func(context.Context) error {
			return errors.Join(each(targets, (*cluster.Node).Kill), each(targets, (*cluster.Node).Wipe), each(targets, (*cluster.Node).Launch))
		},
		after: func(ctx context.Context) error { return r.checkNewIDs(ctx, targets, ids) },
	}, errors.Join(r.changeMembers(ctx, "removed", ids, r.Cluster.Remove), none(ctx))
}

// removeUnheard removes partitioned members, which do not learn of their removal. They must not disrupt the cluster
// when the partition heals.
func removeUnheard(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	cutOff, err := cut(apart)(ctx, r, targets)
	if err != nil {
		return effect{}, err
	}
	removed, err := remove(ctx, r, targets)
	return effect{
		holds: removed.holds,
		heal: func(ctx context.Context) error {
			if err := errors.Join(cutOff.heal(ctx), workload.Pause(ctx, r.config.Hold)); err != nil {
				return err
			}
			if _, err := r.gap(ctx, time.Now()); err != nil {
				return fmt.Errorf("with a removed member that is back: %w", err)
			}
			return removed.heal(ctx)
		},
		after: removed.after,
	}, err
}

// changeMembers applies a membership change on the current leader. If that is the member to change, it transfers
// leadership first.
func (r *Rig) changeMembers(ctx context.Context, what string, ids []string, change func(context.Context, *cluster.Node, string) error) error {
	for _, id := range ids {
		err := r.poll(ctx, id+" is "+what, func(ctx context.Context) (bool, error) {
			s, err := r.status(ctx)
			if err != nil {
				return false, err
			}
			leader := r.Cluster.NodeOf(s.GetLeader())
			switch {
			case leader == nil:
				return false, nil
			case s.GetLeader() == id:
				_, err = r.Cluster.Transfer(ctx, leader)
				return false, err
			}
			err = change(ctx, leader, id)
			return err == nil, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitRoles waits until the members have the given role. ROLE_UNSPECIFIED means that they are not members.
func (r *Rig) awaitRoles(ctx context.Context, ids []string, want pb.ClusterMember_Role) error {
	return r.poll(ctx, fmt.Sprintf("%v have %v", ids, want), func(ctx context.Context) (bool, error) {
		s, err := r.status(ctx)
		if err != nil {
			return false, err
		}
		roles := make(map[string]pb.ClusterMember_Role)
		for _, m := range s.GetMembers() {
			if m.GetState() != pb.ClusterMember_STATE_JOINING {
				roles[m.GetId()] = m.GetRole()
			}
		}
		for _, id := range ids {
			if roles[id] != want {
				return false, fmt.Errorf("%w: %s has %v", ErrNotInForce, id, roles[id])
			}
		}
		return true, nil
	})
}

// status returns the cluster status from a healthy node.
func (r *Rig) status(ctx context.Context) (*pb.ClusterStatusResponse, error) {
	return r.Cluster.Status(ctx, r.healthy()[0])
}
