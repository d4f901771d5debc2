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

// filler is the file that takes the room of a node.
const filler = "filler"

// fill takes the room of nodes. They must say so; a leader must hand leadership to a node with room, and writes go on. What the others write may fill the rest: then the process ends
// (docs/operate/disk.md), and has all of it when it is started with room.
func fill(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	file := func(node *cluster.Node) string { return filepath.Join(node.DataDir(), filler) }
	err := each(hit, func(node *cluster.Node) error {
		if err := fillDisk(node.DataDir(), file(node)); err != nil {
			return err
		}
		return r.awaitMetric(ctx, node, "memory_graph_disk_refusing 1\n")
	})
	return wound{
		holds: func(ctx context.Context) error { return r.awaitOther(ctx, hit[0]) },
		heal: func(ctx context.Context) error {
			return each(hit, func(node *cluster.Node) error {
				if err := os.Remove(file(node)); err != nil {
					return err
				}
				select {
				case <-node.Exited():
					return errors.Join(node.Kill(), node.Launch()) // it has ended, and is forgotten with this
				default:
					return nil
				}
			})
		},
		after: func(ctx context.Context) error {
			return each(hit, func(node *cluster.Node) error { return r.awaitMetric(ctx, node, "memory_graph_disk_refusing 0\n") })
		},
	}, err
}

// left is what stays free: less than the reserve of the rig, more than what a node needs to go on following for a while.
const left = 12 << 20

func fillDisk(dir, file string) error {
	free, err := room(dir)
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

// zeros are as many as are read.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// awaitMetric waits until the metrics of a node have a line.
func (r *Rig) awaitMetric(ctx context.Context, node *cluster.Node, line string) error {
	return r.ask(ctx, node.Name()+" says "+strings.TrimSpace(line), func(ctx context.Context) (bool, error) {
		text, err := r.Cluster.Get(ctx, node, "/metrics")
		return strings.Contains(string(text), line), err
	})
}
