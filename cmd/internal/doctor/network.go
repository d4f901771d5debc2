package doctor

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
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
	if d.node.err != nil { // that process probably has the other ports too
		cause := status.Convert(d.node.err).Message()
		if strings.Contains(cause, errOtherCertificate.Error()) { // gRPC keeps only the text
			return one(found(Fail, "a server is running on the API port, but %v", errOtherCertificate).
				fix("correct --tls-cert, or restart the node to apply it; if that is another server, change --grpc-port"))
		}
		return one(found(Fail, "the process on the API port is not this node: %s", cause).
			fix("if it is, restart it to apply these settings; otherwise stop it, or change --grpc-port"))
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
		case p.network == "tcp" && !strings.HasSuffix(p.address, ":0") && !d.listens(ctx, p.address):
			all = append(all, found(Warn, "the running node does not listen on %s", p.address).fix("restart it to apply %s", p.flag))
		}
		if p.network == "tcp" {
			good = append(good, p.address)
		}
	}
	switch {
	case all != nil:
		return all
	case d.node.status != nil:
		return one(found(OK, "%s is running on %s", d.node.status.GetAnsweredBy(), strings.Join(good, ", ")))
	}
	return one(found(OK, "the node is not running; %s are free", strings.Join(good, ", ")))
}

// listens reports whether a TCP port of the running node accepts connections. It pings the gossip port, which logs an
// error for a connection that closes without a message.
func (d *doctor) listens(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", local(address))
	if err != nil {
		return false
	}
	defer conn.Close()
	peers := &d.Config.Peers
	if _, gossipAddress := server.PeerListenAddresses(peers); peers.Enabled() && address == gossipAddress {
		return !errors.Is(gossip.Probe(ctx, conn, peers.Secrets), gossip.ErrNotGossip)
	}
	return true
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
		return one(found(OK, "no skew above %v against %s", maxClockSkew, plural.Count(compared, "other member")))
	}
	return all
}

func (d *doctor) peers(ctx context.Context) (all []Finding) {
	peers, health := &d.Config.Peers, d.node.health
	if problems := strings.Join(health.GetProblems(), "; "); problems != "" {
		all = append(all, found(Fail, "%s", problems).fix("see memory-graph cluster health, and docs/DEPLOYMENT_RUNBOOK.md"))
	}
	if !peers.Enabled() {
		if len(all) > 0 {
			return all
		}
		return one(found(Skipped, "a single node, which tolerates no failure"))
	}
	if health.GetHealthy() {
		f := found(OK, "%s %s healthy; failure tolerance %d", plural.Count(health.GetVoters(), "voter"),
			plural.Choose(health.GetVoters(), "is", "are"), health.GetFailureTolerance())
		if health.GetFailureTolerance() == 0 {
			f.Status, f.Fix = Warn, "run three voters, so that one may fail"
		}
		all = append(all, f)
	}
	return append(all, d.seeds(ctx)...)
}

// clusterWarnings repeats the warnings of the cluster's health report, such as an upgrade that is not finalized.
func (d *doctor) clusterWarnings(context.Context) (all []Finding) {
	for _, warning := range d.node.health.GetWarnings() {
		all = append(all, found(Warn, "%s", warning).fix("see docs/DEPLOYMENT_RUNBOOK.md"))
	}
	return all
}

// seeds pings the gossip port of each --join address other than this node's.
func (d *doctor) seeds(ctx context.Context) []Finding {
	peers := &d.Config.Peers
	others := slices.DeleteFunc(slices.Clone(peers.Join), func(address string) bool { return address == peers.GossipAddr })
	if len(others) == 0 && d.node.health == nil {
		return one(found(Skipped, "--join names no other node"))
	}
	all := make([]Finding, len(others))
	var probing sync.WaitGroup
	for i, address := range others {
		probing.Go(func() { all[i] = d.seed(ctx, address) })
	}
	probing.Wait()
	return all
}

func (d *doctor) seed(ctx context.Context, address string) Finding {
	const useGossip = "list the nodes' --gossip-addr in --join, not their --peer-addr or API address; this node's is %s"
	peers := &d.Config.Peers
	if address == peers.PeerAddr {
		return found(Fail, "--join %s is this node's peer port", address).fix(useGossip, peers.GossipAddr)
	}
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", address)
	if err == nil {
		defer conn.Close()
		err = gossip.Probe(ctx, conn, peers.Secrets)
	}
	switch {
	case errors.Is(err, gossip.ErrNotGossip):
		return found(Fail, "--join %s: %v", address, err).fix(useGossip, peers.GossipAddr)
	case errors.Is(err, gossip.ErrOtherSecret):
		return found(Fail, "--join %s: %v", address, err).fix("give all nodes the same --cluster-secret-file")
	case err != nil:
		return found(Warn, "--join %s does not answer, so its port and cluster secret were not checked: %v", address, err).
			fix("start that node, or check that this is its --gossip-addr, and the firewall: gossip needs TCP and UDP")
	}
	return found(OK, "--join %s answers gossip over TCP and accepts the cluster secret", address)
}
