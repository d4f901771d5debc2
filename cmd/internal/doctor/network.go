package doctor

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
)

// maxClockSkew is far above what NTP achieves, and below the 5 s at which the leader raises an alarm.
const maxClockSkew = time.Second

// refusesCredential reports whether a server answers on the API port, but not to this caller.
func (n runningNode) refusesCredential() bool {
	code := status.Code(n.err)
	return code == codes.Unauthenticated || code == codes.PermissionDenied
}

func (d *doctor) ports(ctx context.Context) (all []Finding) {
	c := d.Config
	if d.node.refusesCredential() {
		return one(found(Warn, "a server is running, and refuses to report its status: %s", status.Convert(d.node.err).Message()).
			fix("set MEMORY_GRAPH_API_KEY to an operator's key, so that the node and its peers can be checked"))
	}
	type port struct{ flag, network, address string }
	ports := []port{
		{"--grpc-host and --grpc-port", "tcp", hostPort(c.GRPCHost, c.GRPCPort)},
		{"--metrics-host and --metrics-port", "tcp", hostPort(c.MetricsHost, c.MetricsPort)},
	}
	if c.Peers.Enabled() {
		peer, gossip := server.PeerListenAddresses(&c.Peers)
		ports = append(ports, port{"--peer-addr or --peer-listen", "tcp", peer},
			port{"--gossip-addr or --gossip-listen", "tcp", gossip}, port{"--gossip-addr or --gossip-listen", "udp", gossip})
	}
	var good []string
	for _, p := range ports {
		switch {
		case d.node.status == nil:
			if err := tryListen(p.network, p.address); err != nil {
				all = append(all, found(Fail, "%v", err).fix("stop the process that uses the port, or change %s", p.flag))
			}
		case p.network == "tcp" && !strings.HasSuffix(p.address, ":0") && connect(ctx, local(p.address)) != nil:
			all = append(all, found(Warn, "the running node does not listen on %s", p.address).fix("restart it to apply %s", p.flag))
		}
		if p.network == "tcp" {
			good = append(good, p.address)
		}
	}
	switch {
	case d.node.err != nil:
		return append(all, found(Fail, "the process on the API port is not this node: %s", status.Convert(d.node.err).Message()).
			fix("if it is, restart it to apply these settings"))
	case all != nil:
		return all
	case d.node.status != nil:
		return one(found(OK, "%s is running on %s", d.node.status.GetAnsweredBy(), strings.Join(good, ", ")))
	}
	return one(found(OK, "the node is not running; %s are free", strings.Join(good, ", ")))
}

func tryListen(network, address string) error {
	if network == "udp" {
		conn, err := net.ListenPacket(network, address)
		if err != nil {
			return err
		}
		return conn.Close()
	}
	listener, err := net.Listen(network, address)
	if err != nil {
		return err
	}
	return listener.Close()
}

func (d *doctor) clock(context.Context) []Finding {
	all := one(found(Skipped, "this system does not report whether its clock is synchronized"))
	if synchronized, known := clockSynchronized(); known && synchronized {
		all = one(found(OK, "synchronized"))
	} else if known {
		all = one(found(Warn, "the kernel reports that its clock is not synchronized").fix("run chrony or systemd-timesyncd on the host"))
	}
	return append(all, d.node.clockSkews()...)
}

// clockSkews compares the members' clocks with this machine's. Each was read at some time during the status call.
func (n runningNode) clockSkews() (all []Finding) {
	compared := 0
	for _, m := range n.status.GetMembers() {
		if m.GetClock() == nil || m.GetId() == n.status.GetAnsweredBy() {
			continue
		}
		compared++
		skew, direction := m.GetClock().AsTime().Sub(n.answered), "ahead of"
		if skew < 0 {
			skew, direction = n.asked.Sub(m.GetClock().AsTime()), "behind"
		}
		if skew > maxClockSkew {
			all = append(all, found(Warn, "%s is at least %v %s this machine", m.GetId(), skew.Round(time.Millisecond), direction).
				fix("synchronize both with NTP: timestamps, expiry and retention follow the clocks"))
		}
	}
	if all == nil && compared > 0 {
		return one(found(OK, "no skew above %v against %d other members", maxClockSkew, compared))
	}
	return all
}

func (d *doctor) peers(ctx context.Context) (all []Finding) {
	peers, health := &d.Config.Peers, d.node.health
	for _, problem := range health.GetProblems() {
		all = append(all, found(Fail, "%s", problem).fix("see memory-graph cluster health, and docs/DEPLOYMENT_RUNBOOK.md"))
	}
	if !peers.Enabled() {
		return append(all, found(Skipped, "a single node, which tolerates no failure"))
	}
	if health.GetHealthy() {
		f := found(OK, "%d voters are healthy; failure tolerance %d", health.GetVoters(), health.GetFailureTolerance())
		if health.GetFailureTolerance() == 0 {
			f.Status, f.Fix = Warn, "run three voters, so that one may fail"
		}
		all = append(all, f)
	}
	return append(all, d.seeds(ctx)...)
}

// seeds connects to the gossip port of each --join address other than this node's.
func (d *doctor) seeds(ctx context.Context) (all []Finding) {
	peers := &d.Config.Peers
	problems, others := make([]error, len(peers.Join)), 0
	var dialing sync.WaitGroup
	for i, address := range peers.Join {
		if address != peers.GossipAddr {
			others++
			dialing.Go(func() {
				if err := connect(ctx, address); err != nil {
					problems[i] = fmt.Errorf("--join %s: %w", address, err)
				}
			})
		}
	}
	dialing.Wait()
	for _, err := range problems {
		if err != nil {
			all = append(all, found(Warn, "%v", err).fix("start that node, or check the address and the firewall: gossip needs TCP and UDP"))
		}
	}
	if all == nil && (others > 0 || d.node.health == nil) {
		return one(found(OK, "%d other --join addresses accept connections", others))
	}
	return all
}
