package faults

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/faultfs"
)

// Needs is the set of capabilities that a fault requires of the harness.
type Needs uint

const (
	// Ways means network links between the nodes that can be cut.
	Ways Needs = 1 << iota
	// Clocks means node clocks that can be set.
	Clocks
	// SmallDisks means one disk per node that can be filled.
	SmallDisks
	// Power means disks that can lose power and fail syncs (package faultfs).
	Power
	// Compaction means that logs are compacted every few entries.
	Compaction
	// NextRelease means a server binary of the release after the one under test.
	NextRelease
	// FiveNodes means five nodes instead of three.
	FiveNodes
	// Filter means packet filtering with iptables.
	Filter
)

// Has reports whether n includes all of others.
func (n Needs) Has(others Needs) bool { return n&others == others }

// Missing returns why this machine cannot meet the needs, or nil if it can.
func (n Needs) Missing() error {
	var errs []error
	if n.Has(Ways) {
		network, err := cluster.NewNamespaces(0)
		if err == nil {
			err = network.Close()
		}
		errs = append(errs, err)
	}
	if n.Has(Clocks) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		errs = append(errs, cluster.CanSkew(ctx))
	}
	if n.Has(Ways | Clocks) {
		errs = append(errs, fmt.Errorf("%w, and of a process in a network of its own it cannot", cluster.ErrNoSkew))
	}
	if n.Has(Filter) {
		errs = append(errs, tryFilter())
	}
	if n.Has(SmallDisks) {
		errs = append(errs, tryMount())
	}
	if n.Has(Power) {
		errs = append(errs, tryFUSE())
	}
	return errors.Join(errs...)
}

// tryFilter checks in a temporary network namespace that iptables can reject and drop packets. A kernel may lack the
// modules.
func tryFilter() error {
	out, err := exec.Command("unshare", "--net", "sh", "-c", "iptables -A INPUT -p tcp -j REJECT --reject-with tcp-reset && "+
		"iptables -A INPUT -m statistic --mode random --probability 0.1 -j DROP").CombinedOutput()
	if err != nil {
		return fmt.Errorf("packets cannot be filtered with iptables: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// tryFUSE opens a faultfs disk, and closes it again.
func tryFUSE() error { return tryDisk(faultfs.Open, faultfs.ErrNoFUSE) }

func tryDisk[D io.Closer](open func(folder string) (D, error), missing error) error {
	folder, err := os.MkdirTemp("", "memory-graph-disk")
	if err != nil {
		return fmt.Errorf("%w: %w", missing, err)
	}
	disk, err := open(folder)
	if err == nil {
		err = disk.Close()
	}
	return errors.Join(err, os.Remove(folder))
}

// tryMount mounts a small disk, and releases it again.
func tryMount() error { return tryDisk(smallDisk, ErrNoMount) }

// A network can cut links, and run commands in a node's namespace.
type network interface {
	Run(node int, name string, args ...string) ([]byte, error)
	Cut(from, to int) error
	Mend(from, to int) error
	Reaches(from, to int, within time.Duration) (bool, error)
}

// links returns the network, or an error if its links cannot be cut.
func (r *Rig) links() (network, error) {
	n, ok := r.network.(network)
	if !ok {
		return nil, fmt.Errorf("network: %w", cluster.ErrNoNamespaces)
	}
	return n, nil
}
