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
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// outrun does something to nodes until the leader's log no longer begins where theirs ends, so that only a snapshot can bring them back.
func outrun(strike strike) strike {
	return func(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
		gone, err := strike(ctx, r, hit)
		if err != nil {
			return wound{}, err
		}
		s, err := r.seen(ctx)
		if err != nil {
			return wound{}, err
		}
		had := s.GetRevision() // at most: it is what the others had when they were gone
		return gone, r.ask(ctx, fmt.Sprintf("the log begins after %d", had), func(ctx context.Context) (bool, error) {
			leader, err := r.leader(ctx)
			if err != nil {
				return false, err
			}
			if s, err := r.seen(ctx); err != nil || s.GetRevision() <= had+cluster.TrailingLogs { // so many are kept
				return false, errors.Join(err, r.advance(ctx, leader))
			}
			done, err := r.Cluster.Snapshot(ctx, leader)
			return done.GetFirstLogIndex() > had, err
		})
	}
}

// advance adds entries to the log that change nothing, as the load alone would take long to fill it.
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

// killInSnapshot ends processes while they make one.
func killInSnapshot(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	var killed wound
	err := each(hit, func(node *cluster.Node) error {
		return r.ask(ctx, "it is killed in a snapshot", func(ctx context.Context) (bool, error) {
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
				case <-made: // sooner than it could be killed
					return false, nil
				case <-time.After(time.Millisecond):
				}
			}
			if killed, err = r.killed(one, ids); err != nil {
				return false, err
			}
			if <-made == nil || !inSnapshot(node.Said()) { // its end came first
				return false, errors.Join(node.Start(ctx), ErrNotInForce)
			}
			return true, nil
		})
	})
	return killed, err
}

// inSnapshot says whether Raft has told of the beginning of a snapshot, and not of its end.
func inSnapshot(output string) bool {
	return strings.LastIndex(output, "starting snapshot up to") > strings.LastIndex(output, "snapshot complete up to")
}

// killInBackup ends processes while they send one. Who reads it is told that it has no end.
func killInBackup(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	var killed wound
	err := each(hit, func(node *cluster.Node) error {
		return r.ask(ctx, "it is killed in a backup", func(ctx context.Context) (bool, error) {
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
			if errors.Is(err, io.EOF) { // so small that all of it was on its way
				return false, errors.Join(node.Start(ctx), ErrNotInForce)
			}
			return true, nil
		})
	})
	return killed, err
}

// killInInstall ends processes while the snapshot comes in that alone can bring them back.
func killInInstall(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	outran, err := outrun(kill)(ctx, r, hit)
	if err != nil {
		return wound{}, err
	}
	return outran, each(hit, func(node *cluster.Node) error {
		// Rows that come in are in a folder of their own beside those that are there.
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

// generations counts the folders of rows that a node has.
func generations(node *cluster.Node) (int, error) {
	all, err := filepath.Glob(filepath.Join(node.DataDir(), "store", "g-*"))
	return len(all), err
}
