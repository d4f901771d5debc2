package faults

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// filler is the file that takes up a node's free space.
const filler = "filler"

// fill fills the disks of nodes, which must report that. A leader must transfer leadership to a node with free space,
// and writes must continue. Replicated writes may use up the rest: the process then exits (docs/operate/disk.md), and
// has all data once it is restarted with free space.
func fill(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	file := func(node *cluster.Node) string { return filepath.Join(node.DataDir(), filler) }
	err := each(targets, func(node *cluster.Node) error {
		if err := fillDisk(node.DataDir(), file(node)); err != nil {
			return err
		}
		return r.awaitMetric(ctx, node, "memory_graph_disk_refusing 1\n")
	})
	return effect{
		holds: func(ctx context.Context) error { return r.awaitOther(ctx, targets[0]) },
		heal: func(ctx context.Context) error {
			return each(targets, func(node *cluster.Node) error {
				if err := os.Remove(file(node)); err != nil {
					return err
				}
				select {
				case <-node.Exited():
					return errors.Join(node.Kill(), node.Launch()) // the process has exited; Kill only clears its state
				default:
					return nil
				}
			})
		},
		after: func(ctx context.Context) error {
			return each(targets, func(node *cluster.Node) error { return r.awaitMetric(ctx, node, "memory_graph_disk_refusing 0\n") })
		},
	}, err
}

// left is the space that stays free: less than the configured reserve, but enough for a node to follow for a while.
const left = 12 << 20

func fillDisk(dir, file string) error {
	free, err := freeBytes(dir)
	if err != nil {
		return err
	}
	if free < left {
		return fmt.Errorf("%w: %d bytes are free at first", ErrNotInForce, free)
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, zeros{}, free-left)
	return errors.Join(err, f.Close())
}

// zeros is an endless reader of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// awaitMetric waits until a node's metrics contain a line.
func (r *Rig) awaitMetric(ctx context.Context, node *cluster.Node, line string) error {
	return r.poll(ctx, node.Name()+" says "+strings.TrimSpace(line), func(ctx context.Context) (bool, error) {
		text, err := r.Cluster.Get(ctx, node, "/metrics")
		return strings.Contains(string(text), line), err
	})
}
