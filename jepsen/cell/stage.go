package cell

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
)

// Stage is a cluster on which cells run one after the other, each with a load and a history of its own. It is founded for the first.
type Stage struct {
	// Dir is where it has its nodes.
	Dir    string
	rig    *faults.Rig
	spoilt bool
}

// Spoilt says that something went wrong, so that no cell can follow.
func (s *Stage) Spoilt() bool { return s.spoilt }

// ready has the cluster, with the load of a cell.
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

// Close ends the cluster.
func (s *Stage) Close() error {
	if s.rig == nil {
		return nil
	}
	return s.rig.Close()
}
