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
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// secretsPollInterval is how often the file of secrets is looked at.
const secretsPollInterval = 2 * time.Second

// peering is what a node with peers has besides: its port, gossip, and who looks after the members.
type peering struct {
	config *config.Peers
	logger hclog.Logger
	// admin is filled in by whoever has the node.
	admin   *nodeapi.Admin
	jobs    *leaderJobs
	plugins *pluginRuntime
	members *cluster.Members
	counts  *telemetry.NodeEvents
	port    *peer.Port
	gossip  *gossip.Gossip
	// credentials are what this node shows to peers.
	credentials *peer.Credentials

	stop     context.CancelFunc
	watching sync.WaitGroup
}

// newPeering prepares what a node with peers needs; it is nil for a node without. No port for peers is open yet, but that for
// clients is when only that tells where it is.
func newPeering(c *config.Config, logger hclog.Logger, ports *listeners, counts *telemetry.NodeEvents) (*peering, error) {
	if !c.Peers.Enabled() {
		return nil, nil
	}
	if c.GRPCPort == 0 {
		if err := ports.open(); err != nil {
			return nil, err
		}
	}
	members, err := cluster.NewMembers(cluster.MembersConfig{
		Expect: c.Peers.BootstrapExpect, Joins: len(c.Peers.Join) > 0, ReadReplica: c.Peers.ReadReplica, APIAddress: apiAddress(c, ports),
		Events: membership.Events{Changed: func(kind membership.ChangeKind, _ membership.NodeID, err error) {
			counts.MemberChange(kind.String(), err)
		}},
	})
	if err != nil {
		return nil, err
	}
	return &peering{config: &c.Peers, logger: logger, members: members, counts: counts}, nil
}

// apiAddress is where clients reach this node: where it listens or, where that is every address, at the host that peers reach.
func apiAddress(c *config.Config, ports *listeners) string {
	host, port := c.GRPCHost, strconv.Itoa(c.GRPCPort)
	if ports.api != nil {
		if _, chosen, err := net.SplitHostPort(ports.api.Addr().String()); err == nil {
			port = chosen
		}
	}
	if reached, _, err := net.SplitHostPort(c.Peers.PeerAddr); err == nil && config.IsUnspecified(host) {
		host = reached
	}
	return net.JoinHostPort(host, port)
}

// configure adds the peers to what the node is told. Members ask each other for what admin does here.
func (p *peering) configure(c cluster.Config, admin *nodeapi.Admin, jobs *leaderJobs, plugins *pluginRuntime) cluster.Config {
	if p != nil {
		p.admin, p.jobs, p.plugins = admin, jobs, plugins
		c.Peers = &cluster.PeersConfig{Open: p.openPort, Register: p.register, ReadReplica: p.config.ReadReplica}
	}
	return c
}

// openPort opens the port for peers, once the node knows its id.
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
		NodeID: nodeID, Credentials: credentials, Listener: listener, Advertise: advertisedAddress(p.config.PeerAddr, listener.Addr()), Logger: p.logger,
		Events: peer.Events{Refused: func(error) { p.counts.PeerRefused() }, Reloaded: p.counts.Certificates},
	})
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return p.port, nil
}

// register adds what members ask each other for to the port.
func (p *peering) register(node *cluster.Node, to grpc.ServiceRegistrar) {
	p.members.Register(node, to)
	p.admin.SetNode(node)
	p.jobs.open(node)
	graphgrpc.RegisterClusterServiceServer(to, rpc.PeerClusterService(p.admin.Local()))
	if p.plugins.open(node) == nil { // whoever opens the node asks again, and fails
		p.plugins.fleet.Register(to)
	}
}

// checkMembership refuses to run a member of a cluster of several without a way to the others: it would wait for them for ever.
func (p *peering) checkMembership(node *cluster.Node) error {
	c, err := node.Configuration()
	if err != nil || p != nil || len(c.Servers) < 2 {
		return err
	}
	return fmt.Errorf("the data folder is that of %s, one of %d members of a cluster: start it with memory-graph server, --peer-addr and the secret of the cluster; "+
		"if most of the others are lost for good, see memory-graph cluster recover --help", node.Identity().NodeID, len(c.Servers))
}

// start begins to gossip and to look after the members.
func (p *peering) start(node *cluster.Node) error {
	if p == nil {
		return nil
	}
	if c, err := node.Configuration(); err == nil && len(c.Servers) > 1 && len(p.config.Join) == 0 && p.config.BootstrapExpect > 0 {
		p.logger.Warn("this node names nobody in --join: should it lose its disk, it would begin a second cluster; name the other members", "members", len(c.Servers))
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
	p.watching.Go(func() { p.watchSecrets(ctx) })
	return nil
}

// close ends all but the port, which is the node's. Members hear that this node goes.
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
		p.logger.Info("not every other node has heard that this one goes; they find out", "error", err)
	}
	return p.gossip.Close()
}

// watchSecrets reads the file of secrets again when it changes, and when the process is told to (SIGHUP). What cannot be used
// changes nothing.
func (p *peering) watchSecrets(ctx context.Context) {
	hangup, release := notifySIGHUP()
	defer release()
	tick := time.NewTicker(secretsPollInterval)
	defer tick.Stop()
	told := ""
	for {
		asked := false
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-hangup:
			asked = true
		}
		switch changed, err := p.reloadSecrets(); {
		case err != nil && (asked || err.Error() != told):
			told = err.Error()
			p.counts.Secrets(err)
			p.logger.Warn("the secrets of the cluster stay as they are", "error", err)
		case changed:
			told = ""
			p.counts.Secrets(nil)
			p.logger.Info("secrets of the cluster were read again", "accepted", len(p.config.Secrets))
		case asked:
			p.logger.Info("the secrets of the cluster have not changed")
		}
	}
}

// reloadSecrets takes the file's secrets into use when they are others.
func (p *peering) reloadSecrets() (changed bool, err error) {
	if p.config.SecretFile == "" {
		return false, nil
	}
	secrets, err := config.ReadSecrets(p.config.SecretFile)
	if err != nil || slices.EqualFunc(secrets, p.config.Secrets, secret.Secret.Equal) {
		return false, err
	}
	err = p.gossip.SetSecrets(secrets)
	if !p.config.HasCertificates() { // those are read again by the port itself
		err = errors.Join(err, p.port.SetSecrets(secrets))
	}
	if err != nil {
		return false, err
	}
	p.config.Secrets = secrets
	return true, nil
}

// certificateExpiry is when the certificate that this node shows to peers ends; zero for one made of a secret, and without peers.
func (p *peering) certificateExpiry() time.Time {
	if p == nil || p.credentials == nil || !p.config.HasCertificates() {
		return time.Time{}
	}
	return p.credentials.Expires()
}

// awaitsVote says that this node is to vote and does not yet.
func (p *peering) awaitsVote() error {
	if p == nil {
		return nil
	}
	return p.members.AwaitsVote()
}

// readyFields is what the ready line tells of the peers.
func (p *peering) readyFields() string {
	if p == nil {
		return ""
	}
	return fmt.Sprintf("peer=%s gossip=%s ", p.port.Address(), p.gossip.Address())
}

// listenAddress is what to listen on for an address under which a node is reached: on it, when it is one of a machine; on every
// address, when it is a name, which may not be known yet.
func listenAddress(reached, listen string) string {
	if listen != "" {
		return listen
	}
	host, port, err := net.SplitHostPort(reached)
	if err == nil && net.ParseIP(host) == nil && host != "localhost" {
		return net.JoinHostPort("", port)
	}
	return reached
}

// advertisedAddress is the address to tell others: as configured, but for a port that the system has chosen.
func advertisedAddress(reached string, listening net.Addr) string {
	host, port, err := net.SplitHostPort(reached)
	if err != nil || port != "0" {
		return reached
	}
	_, port, err = net.SplitHostPort(listening.String())
	if err != nil {
		return reached
	}
	return net.JoinHostPort(host, port)
}

// portError says which flag would help.
func portError(err error, what string) error {
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w; choose another port with --%s-addr or --%s-listen", err, what, what)
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("%w; choose a port above 1023 with --%s-addr or --%s-listen", err, what, what)
	}
	return fmt.Errorf("%w; name an address of this machine with --%s-listen", err, what)
}
