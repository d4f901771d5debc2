package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// kill sends processes SIGKILL. Healing restarts them.
func kill(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	before, err := r.ids(ctx, targets)
	if err != nil {
		return effect{}, err
	}
	return r.killed(targets, before)
}

// killed kills nodes, which must have the same ids after their restart.
func (r *Rig) killed(targets []*cluster.Node, before []string) (effect, error) {
	if err := each(targets, (*cluster.Node).Kill); err != nil {
		return effect{}, err
	}
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal:  func(context.Context) error { return each(targets, (*cluster.Node).Launch) },
		after: func(ctx context.Context) error {
			after, err := r.ids(ctx, targets)
			for i := range after {
				if after[i] != before[i] {
					err = errors.Join(err, fmt.Errorf("%s was %s and is %s, although it kept its data", targets[i].Name(), before[i], after[i]))
				}
			}
			return err
		},
	}, stopped(targets)
}

// wipe kills nodes and erases their disks. They must return as new nodes at the old addresses, and the old members must
// be removed: a voter that has lost its votes must not vote again.
func wipe(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	before, err := r.ids(ctx, targets)
	if err != nil {
		return effect{}, err
	}
	if err := errors.Join(each(targets, (*cluster.Node).Kill), each(targets, (*cluster.Node).Wipe)); err != nil {
		return effect{}, err
	}
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal:  func(context.Context) error { return each(targets, (*cluster.Node).Launch) },
		after: func(ctx context.Context) error { return r.checkNewIDs(ctx, targets, before) },
	}, stopped(targets)
}

// checkNewIDs returns an error if a node still has the id from before its disk was wiped.
func (r *Rig) checkNewIDs(ctx context.Context, nodes []*cluster.Node, before []string) error {
	now, err := r.ids(ctx, nodes)
	for i := range now {
		if now[i] == before[i] {
			err = errors.Join(err, fmt.Errorf("%s has the id %s that it had before its disk was emptied", nodes[i].Name(), now[i]))
		}
	}
	return err
}

// stopProcesses suspends processes, like a stalled machine.
func stopProcesses(_ context.Context, _ *Rig, targets []*cluster.Node) (effect, error) {
	inForce := func(context.Context) error {
		return each(targets, func(node *cluster.Node) error {
			state, err := processState(node.PID())
			if err == nil && state != "T" {
				err = fmt.Errorf("%w: %s is in state %s, want T", ErrNotInForce, node.Name(), state)
			}
			return err
		})
	}
	return effect{
		holds: inForce,
		heal:  func(context.Context) error { return each(targets, (*cluster.Node).Resume) },
	}, each(targets, (*cluster.Node).Pause)
}

// move kills all processes. Healing restarts them at other addresses.
func move(_ context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	was := r.Cluster.Addresses()
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal:  r.Cluster.StartElsewhere,
		after: func(context.Context) (err error) {
			for i, address := range r.Cluster.Addresses() {
				if address == was[i] {
					err = errors.Join(err, fmt.Errorf("%w: a node is at %s as before", ErrNotInForce, address))
				}
			}
			return err
		},
	}, each(targets, (*cluster.Node).Kill)
}

// transfer transfers leadership. There is nothing to heal.
func transfer(ctx context.Context, r *Rig, _ []*cluster.Node) (effect, error) {
	// On a busy machine the leader may change between two calls, so the transfer is retried.
	return finished(), r.poll(ctx, "leadership is handed over", func(ctx context.Context) (bool, error) {
		leader, err := r.leader(ctx)
		if err != nil {
			return false, err
		}
		answer, err := r.Cluster.Transfer(ctx, leader)
		if err == nil && r.Cluster.NodeOf(answer.GetLeader()) == leader {
			err = fmt.Errorf("%w: %s leads as before", ErrNotInForce, answer.GetLeader())
		}
		return err == nil, err
	})
}

// terminate ends processes gracefully, as an upgrade does, and starts them again.
func terminate(ctx context.Context, _ *Rig, targets []*cluster.Node) (effect, error) {
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal:  func(context.Context) error { return each(targets, (*cluster.Node).Launch) },
	}, each(targets, func(node *cluster.Node) error { return node.Stop(ctx) })
}

// each calls do for every node, even after an error.
func each(nodes []*cluster.Node, do func(*cluster.Node) error) error {
	var errs []error
	for _, node := range nodes {
		if err := do(node); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", node.Name(), err))
		}
	}
	return errors.Join(errs...)
}

func stopped(nodes []*cluster.Node) error {
	return each(nodes, func(node *cluster.Node) error {
		if node.Running() {
			return fmt.Errorf("%w: it runs", ErrNotInForce)
		}
		return nil
	})
}

// ids asks the nodes for their current ids.
func (r *Rig) ids(ctx context.Context, nodes []*cluster.Node) ([]string, error) {
	all := make([]string, len(nodes))
	for i, node := range nodes {
		err := r.poll(ctx, node.Name()+" says who it is", func(ctx context.Context) (bool, error) {
			s, err := r.Cluster.Status(ctx, node)
			all[i] = s.GetAnsweredBy()
			return true, err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// processState returns the kernel's state of a process: R, S, T and so on.
func processState(pid int) (string, error) {
	text, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "stat"))
	if err != nil {
		return "", err
	}
	var id int
	var name, state string
	if _, err := fmt.Sscan(string(text), &id, &name, &state); err != nil {
		return "", fmt.Errorf("state of process %d: %w", pid, err)
	}
	return state, nil
}
