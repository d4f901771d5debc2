package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// outrun keeps a fault active until the leader has compacted its log past the targets' last entry, so that they can
// catch up only from a snapshot.
func outrun(inject injector) injector {
	return func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		gone, err := inject(ctx, r, targets)
		if err != nil {
			return effect{}, err
		}
		s, err := r.status(ctx)
		if err != nil {
			return effect{}, err
		}
		had := s.GetRevision() // an upper bound: the others' revision after the targets dropped out
		return gone, r.poll(ctx, fmt.Sprintf("the log begins after %d", had), func(ctx context.Context) (bool, error) {
			leader, err := r.leader(ctx)
			if err != nil {
				return false, err
			}
			if s, err := r.status(ctx); err != nil || s.GetRevision() <= had+cluster.TrailingLogs { // compaction keeps that many entries
				return false, errors.Join(err, r.advance(ctx, leader))
			}
			done, err := r.Cluster.Snapshot(ctx, leader)
			return done.GetFirstLogIndex() > had, err
		})
	}
}

// advance appends no-op entries to the log, because the load alone would fill it too slowly.
func (r *Rig) advance(ctx context.Context, leader *cluster.Node) error {
	conn, err := r.Connect(leader.Addresses().API)
	if err != nil {
		return err
	}
	errs := make([]error, 16)
	var marking sync.WaitGroup
	for i := range errs {
		marking.Go(func() {
			for range 16 {
				_, errs[i] = graphgrpc.NewClusterServiceClient(conn).Digest(ctx, &pb.ClusterDigestRequest{Mark: true})
			}
		})
	}
	marking.Wait()
	return errors.Join(errs...)
}

// killInSnapshot kills nodes while they take a snapshot.
func killInSnapshot(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	var killed effect
	err := each(targets, func(node *cluster.Node) error {
		return r.poll(ctx, "it is killed in a snapshot", func(ctx context.Context) (bool, error) {
			one := []*cluster.Node{node}
			ids, err := r.ids(ctx, one)
			if err != nil {
				return false, err
			}
			made := make(chan error, 1)
			go func() {
				_, err := r.Cluster.Snapshot(ctx, node)
				made <- err
			}()
			for !inSnapshot(node.Said()) {
				select {
				case <-made: //nolint:errcheck // the snapshot ended before the kill, so the poll tries again whatever its result
					return false, nil
				case <-time.After(time.Millisecond):
				}
			}
			if killed, err = r.killed(one, ids); err != nil {
				return false, err
			}
			if <-made == nil || !inSnapshot(node.Said()) { // the snapshot finished first
				return false, errors.Join(node.Start(ctx), ErrNotInForce)
			}
			return true, nil
		})
	})
	return killed, err
}

// inSnapshot reports whether Raft has logged the start of a snapshot, but not its end.
func inSnapshot(output string) bool {
	return strings.LastIndex(output, "starting snapshot up to") > strings.LastIndex(output, "snapshot complete up to")
}

// killInBackup kills nodes while they send a backup. The reader must get an error, not a clean end.
func killInBackup(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	var killed effect
	err := each(targets, func(node *cluster.Node) error {
		return r.poll(ctx, "it is killed in a backup", func(ctx context.Context) (bool, error) {
			conn, err := r.Connect(node.Addresses().API)
			if err != nil {
				return false, err
			}
			backup, err := graphgrpc.NewBackupServiceClient(conn).Create(ctx, &pb.CreateBackupRequest{})
			if err == nil {
				_, err = backup.Recv()
			}
			if err != nil {
				return false, err
			}
			if killed, err = kill(ctx, r, []*cluster.Node{node}); err != nil {
				return false, err
			}
			for err == nil {
				_, err = backup.Recv()
			}
			if errors.Is(err, io.EOF) { // the backup was so small that all of it had been sent
				return false, errors.Join(node.Start(ctx), ErrNotInForce)
			}
			return true, nil
		})
	})
	return killed, err
}

// killInInstall kills nodes while they receive the snapshot that they need to catch up.
func killInInstall(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	outran, err := outrun(kill)(ctx, r, targets)
	if err != nil {
		return effect{}, err
	}
	return outran, each(targets, func(node *cluster.Node) error {
		// An incoming snapshot is written to a new generation directory, next to the current one.
		before, err := generations(node)
		if err != nil {
			return err
		}
		if err := node.Launch(); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, healWithin)
		defer cancel()
		for now := before; now <= before && err == nil; {
			now, err = generations(node)
			err = errors.Join(err, workload.Pause(ctx, time.Millisecond))
		}
		if err := errors.Join(err, node.Kill()); err != nil {
			return fmt.Errorf("kill it while a snapshot comes in: %w", err)
		}
		if now, err := generations(node); err != nil || now <= before {
			return fmt.Errorf("%w: the snapshot was in, %w", ErrNotInForce, cmp.Or(err, errNone))
		}
		return nil
	})
}

// generations counts the generation directories of a node's store.
func generations(node *cluster.Node) (int, error) {
	all, err := filepath.Glob(filepath.Join(node.DataDir(), "store", "g-*"))
	return len(all), err
}
