package cell

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Stage is a cluster on which cells run in sequence, each with its own load and history. The first cell bootstraps it.
type Stage struct {
	// Dir is the directory for its nodes.
	Dir    string
	rig    *faults.Rig
	failed bool
}

// Spoilt reports whether a cell has failed, so that no other can run on this cluster.
func (s *Stage) Spoilt() bool { return s.failed }

// ready returns the cluster with a cell's load opened, and bootstraps it if needed.
func (s *Stage) ready(ctx context.Context, c Config, recorder *history.Recorder) (*faults.Rig, error) {
	open := func(ctx context.Context, r *faults.Rig) (faults.Load, error) { return c.Open(ctx, r, recorder, c) }
	if s.rig != nil {
		if err := s.rig.Reopen(ctx, recorder, open); err != nil {
			return nil, fmt.Errorf("open another load: %w", err)
		}
		return s.rig, nil
	}
	nodes := filepath.Join(s.Dir, "nodes")
	if err := os.Mkdir(nodes, 0o700); err != nil {
		return nil, fmt.Errorf("folder of a cluster: %w", err)
	}
	rig, err := faults.Start(ctx, faults.Config{
		Binary: c.Binary, Dir: nodes, Disks: c.Disks, Seed: c.Seed, Needs: c.Fault.Needs, Size: c.Nodes, Hold: c.Hold,
		Vault: c.Vault, Secure: c.Secure, Args: c.Args, History: recorder, Logf: c.Logf, Open: open,
	})
	if err != nil {
		return nil, fmt.Errorf("found a cluster: %w", err)
	}
	s.rig = rig
	return rig, nil
}

// Close stops the cluster.
func (s *Stage) Close() error {
	if s.rig == nil {
		return nil
	}
	return s.rig.Close()
}
