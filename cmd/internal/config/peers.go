package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// Default ports for traffic between nodes.
const (
	DefaultPeerPort   = "50052"
	DefaultGossipPort = "50053"
)

// Environment variables that hold the cluster secrets, and the path of a file of them.
const (
	ClusterSecretVariable     = "CLUSTER_SECRET"
	ClusterSecretFileVariable = "CLUSTER_SECRET_FILE"
)

// maxBootstrapExpect bounds the number of nodes that bootstrap a cluster together.
const maxBootstrapExpect = 9

// nodeNamePattern matches valid node names, which are DNS labels.
var nodeNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Peers holds the settings of a node that is part of a multi-node cluster.
type Peers struct {
	NodeID                   string
	PeerAddr, PeerListen     string
	GossipAddr, GossipListen string
	Join                     []string
	BootstrapExpect          int
	ReadReplica              bool
	DeadVoterDelay           time.Duration
	timing                   raftTiming
	SecretFile               string
	// certificates are the operator's TLS files for the peer port. Without them, certificates are derived from the
	// cluster secret.
	certificates peer.Files
	// Secrets come from the file or the variable. The first one signs and all are accepted. secretsError is the error
	// from reading them.
	Secrets        []secret.Secret
	secretsFromEnv bool
	secretsError   error
}

// AddFlags adds the flags for peers to cmd.
func (c *Peers) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.NodeID, "node-id", "",
		"prefix of the node id, used when the data directory is new: a-z, 0-9 and hyphens; "+
			"defaults to the host name (NODE_ID)")
	f.StringVar(&c.PeerAddr, "peer-addr", "",
		"host:port advertised to peers, default port "+DefaultPeerPort+"; without it the node has no peers "+
			"(PEER_ADDR)")
	f.StringVar(&c.PeerListen, "peer-listen", "",
		"host:port to listen on for peers; defaults to --peer-addr, or all interfaces if that is a host name "+
			"(PEER_LISTEN)")
	f.StringVar(&c.GossipAddr, "gossip-addr", "", "host:port advertised for gossip, TCP and UDP; "+
		"defaults to the host of --peer-addr and port "+DefaultGossipPort+" (GOSSIP_ADDR)")
	f.StringVar(&c.GossipListen, "gossip-listen", "",
		"host:port to listen on for gossip; defaults to --gossip-addr, or all interfaces if that is a host name "+
			"(GOSSIP_LISTEN)")
	f.StringSliceVar(&c.Join, "join", nil,
		"comma-separated gossip addresses of other nodes, default port "+DefaultGossipPort+"; "+
			"a name may resolve to several addresses (JOIN)")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0,
		"number of nodes that bootstrap a new cluster together, the same on each node; 0 joins an existing cluster (BOOTSTRAP_EXPECT)")
	f.BoolVar(&c.ReadReplica, "read-replica", false,
		"replicate all data and serve reads, but never vote (READ_REPLICA)")
	f.DurationVar(&c.DeadVoterDelay, "dead-voter-delay", membership.DefaultGrace,
		"how long a member must be down before the leader removes it, if three voters remain; at least 1s (DEAD_VOTER_DELAY)")
	f.Var(&c.timing, "raft-timing",
		"Raft timeouts: lan for nodes in one location, wan for distant nodes; "+
			"sets how soon an unresponsive leader is replaced (RAFT_TIMING)")
	f.StringVar(&c.SecretFile, "cluster-secret-file", "",
		"file with the cluster secrets, one per line: the first is used, all are accepted "+
			"("+ClusterSecretFileVariable+", or set the secrets in "+ClusterSecretVariable+")")
	f.StringVar(&c.certificates.Certificate, "peer-cert", "",
		"PEM certificate for the peer port; by default one is derived from the cluster secret (PEER_CERT_PATH)")
	f.StringVar(&c.certificates.Key, "peer-key", "", "PEM private key of --peer-cert (PEER_KEY_PATH)")
	f.StringVar(&c.certificates.Authorities, "peer-ca", "",
		"PEM file with the CAs that sign the certificates of peers (PEER_CA_CERT_PATH)")
	f.StringVar(&c.certificates.Role, "peer-role", peer.NodeRole,
		"URI that a peer's certificate must carry; if it ends in a slash, any node name may follow (PEER_ROLE)")
	for _, file := range []string{"cluster-secret-file", "peer-cert", "peer-key", "peer-ca"} {
		_ = cmd.MarkFlagFilename(file)
	}
	setting.SetChoices(cmd, "raft-timing", timingLAN, timingWAN)
}

// Enabled reports whether the node has peers. Any peer setting enables them, so that none is silently ignored.
func (c *Peers) Enabled() bool {
	hasAddress := c.PeerAddr != "" || c.PeerListen != "" || c.GossipAddr != "" || c.GossipListen != ""
	joinsCluster := len(c.Join) > 0 || c.BootstrapExpect != 0 || c.ReadReplica
	hasCredentials := c.SecretFile != "" || c.secretsFromEnv || c.HasCertificates()
	return hasAddress || joinsCluster || hasCredentials
}

// HasCertificates reports whether the operator supplies certificates for the peer port.
func (c *Peers) HasCertificates() bool {
	f := c.certificates
	return f.Certificate != "" || f.Key != "" || f.Authorities != ""
}

// CertificateFiles returns the operator's TLS files for the peer port.
func (c *Peers) CertificateFiles() peer.Files { return c.certificates }

// Credentials returns the TLS credentials of the peer port.
func (c *Peers) Credentials(nodeID string) (*peer.Credentials, error) {
	if c.HasCertificates() {
		return peer.FromFiles(c.certificates)
	}
	return peer.FromSecrets(nodeID, c.Secrets)
}

// checkCertificates requires either none of the three TLS files, or all three and valid.
func (c *Peers) checkCertificates() error {
	if !c.HasCertificates() {
		return nil
	}
	f := c.certificates
	for _, file := range []struct{ flag, path string }{
		{"peer-cert", f.Certificate}, {"peer-key", f.Key}, {"peer-ca", f.Authorities},
	} {
		if file.path == "" {
			return fmt.Errorf("--%s is missing: --peer-cert, --peer-key and --peer-ca must be set together", file.flag)
		}
	}
	_, err := peer.FromFiles(f)
	return err
}

// derive fills in the defaults that depend on other settings or on the host, and records their origin.
func (c *Peers) derive(from Origins) {
	if c.NodeID == "" {
		c.NodeID, from["node-id"] = hostLabel(), "default, from the name of this host"
	}
	if !c.Enabled() {
		return
	}
	if c.GossipAddr == "" && c.PeerAddr != "" {
		if host, _, err := splitAddress(c.PeerAddr, DefaultPeerPort); err == nil {
			c.GossipAddr, from["gossip-addr"] = net.JoinHostPort(host, DefaultGossipPort), "default, from peer-addr"
		}
	}
	for _, a := range []struct {
		value *string
		port  string
	}{
		{&c.PeerAddr, DefaultPeerPort}, {&c.PeerListen, DefaultPeerPort},
		{&c.GossipAddr, DefaultGossipPort}, {&c.GossipListen, DefaultGossipPort},
	} {
		if host, port, err := splitAddress(*a.value, a.port); err == nil {
			*a.value = net.JoinHostPort(host, port)
		}
	}
	for i, a := range c.Join {
		if host, port, err := splitAddress(a, DefaultGossipPort); err == nil {
			c.Join[i] = net.JoinHostPort(host, port)
		}
	}
}

// hostLabel returns the first label of the host name, or "node" if that is not a valid node name.
func hostLabel() string {
	host, _ := os.Hostname() // an error leaves host empty, which selects the fallback
	label, _, _ := strings.Cut(strings.ToLower(host), ".")
	if !nodeNamePattern.MatchString(label) {
		return "node"
	}
	return label
}

// readSecrets reads the cluster secrets. It keeps any error for validate to report.
func (c *Peers) readSecrets(getenv func(string) string) {
	inline := getenv(ClusterSecretVariable)
	c.secretsFromEnv = inline != ""
	switch {
	case c.secretsFromEnv && c.SecretFile != "":
		c.secretsError = fmt.Errorf("%s and --cluster-secret-file (%s) are both set: use only one",
			ClusterSecretVariable, ClusterSecretFileVariable)
	case c.secretsFromEnv:
		c.Secrets, c.secretsError = ParseSecrets(inline)
		if c.secretsError != nil {
			c.secretsError = fmt.Errorf("%s: %w", ClusterSecretVariable, c.secretsError)
		}
	case c.SecretFile != "":
		c.Secrets, c.secretsError = ReadSecrets(c.SecretFile)
	}
}

// validate reports every problem at once. Without peers it checks only the node name.
func (c *Peers) validate(server *Config) error {
	var problems problemList
	problems.addIf(!nodeNamePattern.MatchString(c.NodeID),
		"--node-id %q is not a valid name: use 1 to 63 characters from a-z, 0-9 and inner hyphens", c.NodeID)
	if !c.Enabled() {
		return errors.Join(problems...)
	}
	problems.addIf(c.PeerAddr == "", "--peer-addr (PEER_ADDR) is missing: set the address at which other nodes reach this node, "+
		"such as --peer-addr 10.0.0.1:%s", DefaultPeerPort)
	problems.addIf(c.BootstrapExpect < 0 || c.BootstrapExpect > maxBootstrapExpect,
		"--bootstrap-expect is %d, use 0 to %d", c.BootstrapExpect, maxBootstrapExpect)
	problems.addIf(c.DeadVoterDelay < time.Second, "--dead-voter-delay is %v, use at least 1s", c.DeadVoterDelay)
	problems.addIf(c.BootstrapExpect > 0 && c.ReadReplica,
		"--bootstrap-expect and --read-replica are mutually exclusive: a read replica cannot bootstrap a cluster")
	for _, a := range []struct {
		flag, value, port string
		advertised        bool
	}{
		{"peer-addr", c.PeerAddr, DefaultPeerPort, true}, {"peer-listen", c.PeerListen, DefaultPeerPort, false},
		{"gossip-addr", c.GossipAddr, DefaultGossipPort, true}, {"gossip-listen", c.GossipListen, DefaultGossipPort, false},
	} {
		if a.value != "" {
			problems = append(problems, checkAddress(a.flag, a.value, a.port, a.advertised))
		}
	}
	for _, a := range c.Join {
		problems = append(problems, checkAddress("join", a, DefaultGossipPort, true))
	}
	problems = append(problems, c.checkSecrets(), c.checkCertificates(), c.checkReachable(), c.checkBootstrap(server))
	return errors.Join(problems...)
}

// checkSecrets requires a cluster secret.
func (c *Peers) checkSecrets() error {
	if c.secretsError != nil {
		return c.secretsError
	}
	if len(c.Secrets) > 0 {
		return nil
	}
	return fmt.Errorf("a node with peers needs the cluster secret: "+
		"create one with `memory-graph cluster secret > cluster.secret` "+
		"(or `openssl rand -base64 48 > cluster.secret`), copy it to every node, "+
		"and pass it with --cluster-secret-file, %s or %s", ClusterSecretFileVariable, ClusterSecretVariable)
}

// checkReachable refuses a loopback peer address when a node to join is on another host.
func (c *Peers) checkReachable() error {
	if !isLoopback(c.PeerAddr) {
		return nil
	}
	for _, a := range c.Join {
		if !isLoopback(a) {
			return fmt.Errorf("--peer-addr %s is on loopback, where %s cannot reach it: use a routable address",
				c.PeerAddr, a)
		}
	}
	return nil
}

// checkBootstrap requires --join or --bootstrap-expect when the data directory is new.
func (c *Peers) checkBootstrap(server *Config) error {
	if c.BootstrapExpect != 0 || len(c.Join) > 0 {
		return nil
	}
	meta, err := identity.Load(identity.Folder(server.DataDir))
	hasNoIdentity := errors.Is(err, identity.ErrNone) || errors.Is(err, fs.ErrNotExist)
	awaitsCluster := err == nil && meta.Waits()
	isNew := hasNoIdentity || awaitsCluster
	if !isNew {
		return nil // the node restarts from its data, or cluster.Open reports what is wrong with the directory
	}
	return errors.New("a new node with peers must join or bootstrap a cluster: " +
		"set --join to the gossip address of another node, " +
		"--bootstrap-expect to the number of nodes that bootstrap the cluster together (such as 3), or both; " +
		"--bootstrap-expect 1 bootstraps a cluster that others join " +
		"(add --join once they have: otherwise, after losing its disk, the node would bootstrap a second cluster)")
}

// checkAddress validates host:port. An address that other nodes dial (advertised) must not be a wildcard.
func checkAddress(flag, value, port string, advertised bool) error {
	host, digits, err := splitAddress(value, port)
	if err != nil {
		return fmt.Errorf("--%s %q: %w", flag, value, err)
	}
	if n, err := strconv.ParseUint(digits, 10, 16); err != nil || n == 0 && flag == "join" {
		return fmt.Errorf("--%s %q: the port must be 1 to 65535", flag, value)
	}
	if advertised && (host == "" || IsUnspecified(host)) {
		return fmt.Errorf("--%s %q has no specific host: use a name or address that other nodes can dial; "+
			"to listen on all interfaces use --peer-listen or --gossip-listen", flag, value)
	}
	return nil
}

// splitAddress parses host:port, or a bare host, which gets the given default port.
func splitAddress(address, port string) (host, digits string, err error) {
	switch {
	case address == "":
		return "", "", errors.New("is empty")
	case net.ParseIP(strings.Trim(address, "[]")) != nil:
		return strings.Trim(address, "[]"), port, nil
	case !strings.Contains(address, ":"):
		return address, port, nil
	}
	if host, digits, err = net.SplitHostPort(address); err == nil {
		return host, digits, nil
	}
	// A template such as $(POD_IP):50053 leaves an IPv6 address without brackets. The whole is not an address (see
	// above), so the last group can only be a port.
	if i := strings.LastIndexByte(address, ':'); net.ParseIP(address[:i]) != nil {
		return address[:i], address[i+1:], nil
	}
	return "", "", errors.New("want host:port, or [address]:port for IPv6")
}

// isLoopback reports whether the host of an address is localhost or a loopback IP.
func isLoopback(address string) bool {
	host, _, err := splitAddress(address, DefaultPeerPort)
	return err == nil && IsLoopbackHost(host)
}

// Values of --raft-timing.
const (
	timingLAN = "lan"
	timingWAN = "wan"
)

// raftTiming is the flag value that selects the Raft timeouts. Empty means lan.
type raftTiming string

func (t *raftTiming) Type() string { return "timing" }

func (t *raftTiming) String() string {
	if *t == "" {
		return timingLAN
	}
	return string(*t)
}

// Set accepts lan or wan.
func (t *raftTiming) Set(v string) error {
	if v != timingLAN && v != timingWAN {
		return fmt.Errorf("%q is unknown: use %s or %s", v, timingLAN, timingWAN)
	}
	*t = raftTiming(v)
	return nil
}

func (t raftTiming) timing() cluster.Timing {
	if t == timingWAN {
		return cluster.WAN()
	}
	return cluster.LAN()
}
