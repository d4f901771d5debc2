package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/gossip"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// secretsPollInterval is how often the file of cluster secrets is checked for changes.
const secretsPollInterval = 2 * time.Second

// peering holds the parts that only a node with peers has: the peer port, gossip and the membership reconciler. A nil
// *peering stands for a node without peers.
type peering struct {
	config *config.Peers
	logger hclog.Logger
	// admin, jobs and plugins are set by configure.
	admin   *nodeapi.Admin
	jobs    *leaderJobs
	plugins *pluginRuntime
	members *cluster.Members
	counts  *telemetry.NodeEvents
	port    *peer.Port
	gossip  *gossip.Gossip
	// credentials are the TLS credentials that this node presents to peers.
	credentials *peer.Credentials

	stop     context.CancelFunc
	watching sync.WaitGroup
	// senders is set by register.
	senders *rpc.Senders
}

// newPeering returns nil for a node without peers. It does not open the peer port. With --grpc-port 0 it opens the
// client listeners early, because gossip must advertise the port that the system picks.
func newPeering(c *config.Config, logger hclog.Logger, ports *listeners, counts *telemetry.NodeEvents,
	reconciled func(error)) (*peering, error) {
	if !c.Peers.Enabled() {
		return nil, nil
	}
	if c.GRPCPort == 0 {
		if err := ports.open(); err != nil {
			return nil, err
		}
	}
	members, err := cluster.NewMembers(cluster.MembersConfig{
		Expect: c.Peers.BootstrapExpect, Joins: len(c.Peers.Join) > 0, ReadReplica: c.Peers.ReadReplica,
		APIAddress: apiAddress(c, ports), Settings: membership.Settings{Grace: c.Peers.DeadVoterDelay},
		Events: membership.Events{Reconciled: reconciled, Changed: func(kind membership.ChangeKind, _ membership.NodeID, err error) {
			counts.MemberChange(kind.String(), err)
		}},
	})
	if err != nil {
		return nil, err
	}
	return &peering{config: &c.Peers, logger: logger, members: members, counts: counts}, nil
}

// apiAddress returns the address at which clients reach this node. For a wildcard listen address it uses the host of
// --peer-addr.
func apiAddress(c *config.Config, ports *listeners) string {
	host, port := c.GRPCHost, strconv.Itoa(c.GRPCPort)
	if ports.api != nil {
		if _, chosen, err := net.SplitHostPort(ports.api.Addr().String()); err == nil {
			port = chosen
		}
	}
	if advertised, _, err := net.SplitHostPort(c.Peers.PeerAddr); err == nil && config.IsUnspecified(host) {
		host = advertised
	}
	return net.JoinHostPort(host, port)
}

// configure adds the peer settings to the node's configuration. admin, jobs and plugins will serve requests from peers.
func (p *peering) configure(c cluster.Config, admin *nodeapi.Admin, jobs *leaderJobs, plugins *pluginRuntime) cluster.Config {
	if p != nil {
		p.admin = admin
		p.jobs = jobs
		p.plugins = plugins
		c.Peers = &cluster.PeersConfig{Open: p.openPort, Register: p.register, ReadReplica: p.config.ReadReplica}
	}
	return c
}

// openPort opens the peer port. cluster.Open calls it once the node id is known.
func (p *peering) openPort(nodeID string) (cluster.Port, error) {
	credentials, err := p.config.Credentials(nodeID)
	if err != nil {
		return nil, err
	}
	p.credentials = credentials
	listener, err := peer.Listen(context.Background(), listenAddress(p.config.PeerAddr, p.config.PeerListen))
	if err != nil {
		return nil, portError(err, "peer")
	}
	p.port, err = peer.Open(peer.Config{
		NodeID: nodeID, Credentials: credentials, Listener: listener,
		Advertise: advertisedAddress(p.config.PeerAddr, listener.Addr()), Logger: p.logger,
		Events: peer.Events{Refused: func(error) { p.counts.PeerRefused() }, Reloaded: p.counts.Certificates},
	})
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return p.port, nil
}

// register adds the services that peers call to the peer port. cluster.Open calls it before the port serves.
func (p *peering) register(node *cluster.Node, to grpc.ServiceRegistrar) {
	p.members.Register(node, to)
	p.admin.SetNode(node)
	p.jobs.open(node)
	graphgrpc.RegisterClusterServiceServer(to, rpc.PeerClusterService(p.admin.Local()))
	p.admin.RegisterEncryption(to)
	p.senders = rpc.NewSenders(to, func() (map[string]grpc.ClientConnInterface, error) { return connectToPeers(node) })
	if p.plugins.open(node) == nil { // run calls open again and returns the error
		p.plugins.fleet.Register(to)
	}
}

// connectToPeers returns a connection to each other member, or nil if none can be made.
func connectToPeers(node *cluster.Node) (map[string]grpc.ClientConnInterface, error) {
	configuration, err := node.Configuration()
	all := map[string]grpc.ClientConnInterface{}
	for _, s := range configuration.Servers {
		if s.NodeID == node.Identity().NodeID {
			continue
		}
		all[s.NodeID] = nil
		if conn, err := node.Connect(s.NodeID, s.Address); err == nil {
			all[s.NodeID] = conn
		}
	}
	return all, err
}

// sharedSenders returns nil on a node without peers.
func (p *peering) sharedSenders() *rpc.Senders {
	if p == nil {
		return nil
	}
	return p.senders
}

// checkMembership refuses to start a member of a multi-node cluster without peers: it would wait for a quorum forever.
func (p *peering) checkMembership(node *cluster.Node) error {
	c, err := node.Configuration()
	if err != nil || p != nil || len(c.Servers) < 2 {
		return err
	}
	return fmt.Errorf("the data directory belongs to %s, one of %d members of a cluster: "+
		"start it with memory-graph server, --peer-addr and the cluster secret; "+
		"if a majority is permanently lost, see memory-graph cluster recover --help",
		node.Identity().NodeID, len(c.Servers))
}

// start starts gossip, the membership reconciler and the reloading of secrets.
func (p *peering) start(node *cluster.Node) error {
	if p == nil {
		return nil
	}
	if c, err := node.Configuration(); err == nil && len(c.Servers) > 1 &&
		len(p.config.Join) == 0 && p.config.BootstrapExpect > 0 {
		p.logger.Warn("--join is empty: if this node loses its disk, it will bootstrap a second cluster; "+
			"list the other members in --join", "members", len(c.Servers))
	}
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	metadata, err := p.members.Metadata(node)
	if err != nil {
		return err
	}
	packets, streams, err := gossip.Listen(ctx, listenAddress(p.config.GossipAddr, p.config.GossipListen))
	if err != nil {
		return portError(err, "gossip")
	}
	p.gossip, err = gossip.Open(ctx, gossip.Config{
		NodeID: node.Identity().NodeID, Metadata: metadata, Secrets: p.config.Secrets, Packets: packets, Streams: streams,
		Advertise: p.config.GossipAddr, Seeds: p.config.Join, Logger: p.logger,
	})
	if err != nil {
		return err
	}
	if err := p.members.Start(node, p.gossip); err != nil {
		return err
	}
	p.admin.SetMembers(p.members)
	p.watching.Go(func() { jobs.Supervise(ctx, p.logger, nil, p.watchSecrets) })
	return nil
}

// close stops everything but the peer port, which the node owns, and announces over gossip that this node leaves.
func (p *peering) close() error {
	if p == nil {
		return nil
	}
	p.members.Close()
	if p.stop != nil {
		p.stop()
	}
	p.watching.Wait()
	if p.gossip == nil {
		return nil
	}
	if err := p.gossip.Leave(); err != nil {
		p.logger.Info("the gossip leave did not reach every node; the others will detect it", "error", err)
	}
	return p.gossip.Close()
}

// watchSecrets reloads the cluster secrets when their file changes and on SIGHUP. An invalid file changes nothing.
func (p *peering) watchSecrets(ctx context.Context) {
	hangup, release := notifySIGHUP()
	defer release()
	tick := time.NewTicker(secretsPollInterval)
	defer tick.Stop()
	lastErr := ""
	for {
		signalled := false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-hangup:
			signalled = true
		}
		switch changed, err := p.reloadSecrets(); {
		case err != nil && (signalled || err.Error() != lastErr):
			lastErr = err.Error()
			p.counts.Secrets(err)
			p.logger.Warn("cannot reload the cluster secrets; keeping the current ones", "error", err)
		case changed:
			lastErr = ""
			p.counts.Secrets(nil)
			// Operators wait for this exact message when they rotate the secret (docs/DEPLOYMENT_RUNBOOK.md).
			p.logger.Info("secrets of the cluster were read again", "accepted", len(p.config.Secrets))
		case signalled:
			p.logger.Info("cluster secrets unchanged")
		}
	}
}

// reloadSecrets reads the file and installs its secrets if they differ from the current ones.
func (p *peering) reloadSecrets() (changed bool, err error) {
	if p.config.SecretFile == "" {
		return false, nil
	}
	secrets, err := config.ReadSecrets(p.config.SecretFile)
	if err != nil || slices.EqualFunc(secrets, p.config.Secrets, secret.Secret.Equal) {
		return false, err
	}
	err = p.gossip.SetSecrets(secrets)
	if !p.config.HasCertificates() { // the port reloads the operator's certificates itself
		err = errors.Join(err, p.port.SetSecrets(secrets))
	}
	if err != nil {
		return false, err
	}
	p.config.Secrets = secrets
	return true, nil
}

// certificateExpiry returns when the operator's peer certificate expires. It returns the zero time for a certificate
// derived from the secret, and without peers.
func (p *peering) certificateExpiry() time.Time {
	if p == nil || p.credentials == nil || !p.config.HasCertificates() {
		return time.Time{}
	}
	return p.credentials.Expires()
}

// awaitsVote returns an error while this node is meant to be a voter and has not been promoted yet.
func (p *peering) awaitsVote() error {
	if p == nil {
		return nil
	}
	return p.members.AwaitsVote()
}

// readyFields returns the peer and gossip fields of the ready line.
func (p *peering) readyFields() string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf("peer=%s gossip=%s ", p.port.Address(), p.gossip.Address())
}

// listenAddress returns listen if it is set. Otherwise it returns the advertised address if that is an IP address or
// localhost, and all interfaces if it is a host name, which may not resolve yet.
func listenAddress(advertised, listen string) string {
	if listen != "" {
		return listen
	}
	host, port, err := net.SplitHostPort(advertised)
	if err == nil && net.ParseIP(host) == nil && host != "localhost" {
		return net.JoinHostPort("", port)
	}
	return advertised
}

// PeerListenAddresses returns the addresses on which a node listens for peers and for gossip.
func PeerListenAddresses(c *config.Peers) (peer, gossip string) {
	return listenAddress(c.PeerAddr, c.PeerListen), listenAddress(c.GossipAddr, c.GossipListen)
}

// advertisedAddress returns the configured address, with port 0 replaced by the port that the system picked.
func advertisedAddress(advertised string, listening net.Addr) string {
	host, port, err := net.SplitHostPort(advertised)
	if err != nil || port != "0" {
		return advertised
	}
	_, port, err = net.SplitHostPort(listening.String())
	if err != nil {
		return advertised
	}
	return net.JoinHostPort(host, port)
}

// portError adds to a listen error the flag that would fix the problem.
func portError(err error, what string) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w; choose another port with --%s-addr or --%s-listen", err, what, what)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w; choose a port above 1023 with --%s-addr or --%s-listen", err, what, what)
	}
	return fmt.Errorf("%w; choose a local address with --%s-listen", err, what)
}
