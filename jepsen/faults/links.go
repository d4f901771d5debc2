package faults

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// card is a node's network interface in its namespace.
const card = "eth0"

// filtered applies an iptables rule to the packets that the targets receive from other nodes. Clients still reach them.
func filtered(rule ...string) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		return r.filter(targets, func(node *cluster.Node) (bool, error) { return r.filterAt(ctx, node, r.Cluster.Others(node), rule...) })
	}
}

// refused makes all other nodes reset a node's connections, like a firewall. Unlike with packet loss, the node gets an
// error at once.
func refused(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	return r.filter(r.Cluster.Others(targets[0]), func(node *cluster.Node) (bool, error) {
		return r.filterAt(ctx, node, targets[:1], "-p", "tcp", "-j", "REJECT", "--reject-with", "tcp-reset")
	})
}

// filter sets rules on nodes; healing removes all their rules. set reports whether its rule matched a packet.
func (r *Rig) filter(at []*cluster.Node, set func(*cluster.Node) (bool, error)) (effect, error) {
	network, err := r.links()
	if err != nil {
		return effect{}, err
	}
	w := effect{unseen: true, holds: nothing, heal: func(context.Context) error {
		return each(at, func(node *cluster.Node) error {
			_, err := network.Run(node.Number(), "iptables", "-w", "-F", "INPUT")
			return err
		})
	}}
	err = each(at, func(node *cluster.Node) error {
		matched, err := set(node)
		w.unseen = w.unseen && !matched
		return err
	})
	return w, err
}

// filterAt sets a rule on one node for packets from the given nodes. It waits until a packet matches, unless another
// fault has cut all those links.
func (r *Rig) filterAt(
	ctx context.Context, node *cluster.Node, from []*cluster.Node, rule ...string,
) (matched bool, err error) {
	network, err := r.links()
	if err != nil {
		return false, err
	}
	for _, other := range from {
		host, _, err := net.SplitHostPort(other.Addresses().Peer)
		if err != nil {
			return false, err
		}
		if _, err := network.Run(node.Number(), "iptables", append([]string{"-w", "-A", "INPUT", "-s", host}, rule...)...); err != nil {
			return false, err
		}
	}
	if !slices.ContainsFunc(from, func(other *cluster.Node) bool { return r.lost[link{other.Number(), node.Number()}] == 0 }) {
		return false, nil
	}
	return true, r.awaitCount(ctx, node, `(?m)^ *(\d+) +\d+ (?:DROP|REJECT)`, "iptables", "-w", "-L", "INPUT", "-v", "-x", "-n")
}

// slow limits the outgoing bit rate of nodes. Packets queue for up to 200 ms.
func slow(rate string) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		network, err := r.links()
		if err != nil {
			return effect{}, err
		}
		err = each(targets, func(node *cluster.Node) error {
			if _, err := network.Run(node.Number(), "tc", "qdisc", "add", "dev", card, "root", "tbf", "rate", rate, "burst", "16kb", "latency", "200ms"); err != nil {
				return err
			}
			return r.awaitCount(ctx, node, `overlimits (\d+)`, "tc", "-s", "qdisc", "show", "dev", card)
		})
		return effect{holds: nothing, heal: func(context.Context) error {
			return each(targets, func(node *cluster.Node) error {
				_, err := network.Run(node.Number(), "tc", "qdisc", "del", "dev", card, "root")
				return err
			})
		}}, err
	}
}

// awaitCount waits until a command in a node's namespace reports a packet count above zero.
func (r *Rig) awaitCount(ctx context.Context, node *cluster.Node, count string, command ...string) error {
	network, err := r.links()
	if err != nil {
		return err
	}
	counted := regexp.MustCompile(count)
	return r.poll(ctx, "packets of "+node.Name()+" are hit", func(context.Context) (bool, error) {
		out, err := network.Run(node.Number(), command[0], command[1:]...)
		for _, match := range counted.FindAllSubmatch(out, -1) {
			if n, bad := strconv.Atoi(string(match[1])); bad == nil && n > 0 {
				return true, err
			}
		}
		return false, err
	})
}

const (
	// A flapping link goes down flaps times, and each down or up phase lasts for flap.
	flaps, flap = 3, 200 * time.Millisecond
)

// flapping takes the network interface of nodes down and up a few times, and leaves it up.
func flapping(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	network, err := r.links()
	if err != nil {
		return effect{}, err
	}
	once := func(node *cluster.Node) error {
		if _, err := network.Run(node.Number(), "ip", "link", "set", card, "down"); err != nil {
			return err
		}
		arrived, err := network.Reaches(cluster.Client, node.Number(), flap)
		if err == nil && arrived {
			err = fmt.Errorf("%w: a packet arrives", ErrNotInForce)
		}
		_, up := network.Run(node.Number(), "ip", "link", "set", card, "up")
		return errors.Join(err, up)
	}
	for range flaps {
		if err := errors.Join(each(targets, once), workload.Pause(ctx, flap)); err != nil {
			return effect{}, err
		}
	}
	return finished(), nil
}
