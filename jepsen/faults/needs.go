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
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faultfs"
)

// Needs are what a rig must have so that a fault can be done to it.
type Needs uint

const (
	// Ways between the nodes that can be cut.
	Ways Needs = 1 << iota
	// Clocks of the nodes that can be set.
	Clocks
	// SmallDisks that can be filled, one for each node.
	SmallDisks
	// Power that disks can lose, and syncs that can fail (package faultfs).
	Power
	// Compaction cuts logs every few entries.
	Compaction
	// NextRelease is a server of the release after this one, beside the one that is tested.
	NextRelease
	// FiveNodes instead of three.
	FiveNodes
	// Filter of packets: iptables.
	Filter
)

// Has says whether all of the others are among them.
func (n Needs) Has(others Needs) bool { return n&others == others }

// Missing says why this machine cannot give them all; nil when it can.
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

// tryFilter refuses and loses packets of a network that nobody else has, and that goes with the command: a kernel can lack parts of this.
func tryFilter() error {
	out, err := exec.Command("unshare", "--net", "sh", "-c", "iptables -A INPUT -p tcp -j REJECT --reject-with tcp-reset && "+
		"iptables -A INPUT -m statistic --mode random --probability 0.1 -j DROP").CombinedOutput()
	if err != nil {
		return fmt.Errorf("packets cannot be filtered with iptables: %w: %s", err, bytes.TrimSpace(out))
	}
	return nil
}

// tryFUSE opens a disk that forgets, and closes it again.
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

// tryMount makes a small disk, and takes it away again.
func tryMount() error { return tryDisk(smallDisk, ErrNoMount) }

// network is one whose ways can be cut, and at whose places commands can run.
type network interface {
	Run(node int, name string, args ...string) ([]byte, error)
	Cut(from, to int) error
	Mend(from, to int) error
	Reaches(from, to int, within time.Duration) (bool, error)
}

// ways are those between the nodes, when they can be cut.
func (r *Rig) ways() (network, error) {
	n, ok := r.network.(network)
	if !ok {
		return nil, fmt.Errorf("network: %w", cluster.ErrNoNamespaces)
	}
	return n, nil
}
