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

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
)

// Ports of a node for its peers.
const (
	DefaultPeerPort   = "50052"
	DefaultGossipPort = "50053"
)

// Variables with the secret of a cluster, and with a file of them.
const (
	ClusterSecretVariable     = "CLUSTER_SECRET"
	ClusterSecretFileVariable = "CLUSTER_SECRET_FILE"
)

// maxBootstrapExpect bounds the nodes that found a cluster together.
const maxBootstrapExpect = 9

// nodeNamePattern are the names that a node may have: labels of host names.
var nodeNamePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Peers is what the operator of a node with peers may set.
type Peers struct {
	NodeID                   string
	PeerAddr, PeerListen     string
	GossipAddr, GossipListen string
	Join                     []string
	BootstrapExpect          int
	ReadReplica              bool
	timing                   raftTiming
	SecretFile               string
	// certificates are the operator's own, for the port of peers; without them they are made of the secret.
	certificates peer.Files
	// Secrets are those of the file or the variable; the first signs. secretsError is why there are none.
	Secrets        []secret.Secret
	secretsFromEnv bool
	secretsError   error
}

func (c *Peers) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.NodeID, "node-id", "", "first part of the node's id when its folder is new: a-z, 0-9 and hyphens; the host's name if empty (NODE_ID)")
	f.StringVar(&c.PeerAddr, "peer-addr", "", "host:port under which peers reach this node, port "+DefaultPeerPort+" if left out; without one it has no peers (PEER_ADDR)")
	f.StringVar(&c.PeerListen, "peer-listen", "", "host:port to listen on for peers; if empty the --peer-addr, on every address when that is a name (PEER_LISTEN)")
	f.StringVar(&c.GossipAddr, "gossip-addr", "", "host:port of gossip, TCP and UDP; if empty the host of --peer-addr and port "+DefaultGossipPort+" (GOSSIP_ADDR)")
	f.StringVar(&c.GossipListen, "gossip-listen", "", "host:port to listen on for gossip; if empty the --gossip-addr, on every address when that is a name (GOSSIP_LISTEN)")
	f.StringSliceVar(&c.Join, "join", nil, "gossip addresses of other nodes, separated by commas, port "+DefaultGossipPort+" if left out; a name may have several addresses (JOIN)")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0, "how many nodes found a new cluster together; 0 for joining one that is there (BOOTSTRAP_EXPECT)")
	f.BoolVar(&c.ReadReplica, "read-replica", false, "have all data and serve reads, but never vote (READ_REPLICA)")
	f.Var(&c.timing, "raft-timing", "lan for nodes in one place, wan for nodes far apart: how soon a silent leader is replaced (RAFT_TIMING)")
	f.StringVar(&c.SecretFile, "cluster-secret-file", "", "file with the secrets of the cluster, one a line: the first is used, all are accepted ("+ClusterSecretFileVariable+", or "+ClusterSecretVariable+")")
	f.StringVar(&c.certificates.Certificate, "peer-cert", "", "PEM file with this node's own certificate for the port of peers; it is made of the secret of the cluster if empty (PEER_CERT_PATH)")
	f.StringVar(&c.certificates.Key, "peer-key", "", "PEM file with the key of --peer-cert (PEER_KEY_PATH)")
	f.StringVar(&c.certificates.Authorities, "peer-ca", "", "PEM file with the authorities whose nodes are let in (PEER_CA_CERT_PATH)")
	f.StringVar(&c.certificates.Role, "peer-role", peer.NodeRole, "URI in a certificate that makes it one of a node; one that ends in a slash is followed by any name (PEER_ROLE)")
	for _, file := range []string{"cluster-secret-file", "peer-cert", "peer-key", "peer-ca"} {
		_ = cmd.MarkFlagFilename(file)
	}
	_ = cmd.RegisterFlagCompletionFunc("raft-timing", cobra.FixedCompletions([]string{timingLAN, timingWAN}, cobra.ShellCompDirectiveNoFileComp))
}

// Enabled says whether the node has peers: whoever sets anything that is about them wants them.
func (c *Peers) Enabled() bool {
	return c.PeerAddr != "" || c.PeerListen != "" || c.GossipAddr != "" || c.GossipListen != "" || len(c.Join) > 0 ||
		c.BootstrapExpect != 0 || c.ReadReplica || c.SecretFile != "" || c.secretsFromEnv || c.HasCertificates()
}

// HasCertificates says whether the operator brings certificates for the port of peers.
func (c *Peers) HasCertificates() bool {
	f := c.certificates
	return f.Certificate != "" || f.Key != "" || f.Authorities != ""
}

// Credentials open the port of peers.
func (c *Peers) Credentials(nodeID string) (*peer.Credentials, error) {
	if c.HasCertificates() {
		return peer.FromFiles(c.certificates)
	}
	return peer.FromSecrets(nodeID, c.Secrets)
}

// checkCertificates: all of the three files are there and fit, or none is named.
func (c *Peers) checkCertificates() error {
	if !c.HasCertificates() {
		return nil
	}
	f := c.certificates
	for _, file := range []struct{ flag, path string }{{"peer-cert", f.Certificate}, {"peer-key", f.Key}, {"peer-ca", f.Authorities}} {
		if file.path == "" {
			return fmt.Errorf("--%s is missing: --peer-cert, --peer-key and --peer-ca go together", file.flag)
		}
	}
	_, err := peer.FromFiles(f)
	return err
}

// derive fills what follows from other settings, and says so.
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
	}{{&c.PeerAddr, DefaultPeerPort}, {&c.PeerListen, DefaultPeerPort}, {&c.GossipAddr, DefaultGossipPort}, {&c.GossipListen, DefaultGossipPort}} {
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

// hostLabel is the name of this host as a node may have it, or a name for one that cannot be named so.
func hostLabel() string {
	host, _ := os.Hostname() // a host without a name has the same node name as any
	label, _, _ := strings.Cut(strings.ToLower(host), ".")
	if !nodeNamePattern.MatchString(label) {
		return "node"
	}
	return label
}

// readSecrets takes in the secrets; validate reports what is wrong with them.
func (c *Peers) readSecrets(getenv func(string) string) {
	inline := getenv(ClusterSecretVariable)
	c.secretsFromEnv = inline != ""
	switch {
	case c.secretsFromEnv && c.SecretFile != "":
		c.secretsError = fmt.Errorf("%s and --cluster-secret-file (%s) are both set: keep one", ClusterSecretVariable, ClusterSecretFileVariable)
	case c.secretsFromEnv:
		if c.Secrets, c.secretsError = ParseSecrets(inline); c.secretsError != nil {
			c.secretsError = fmt.Errorf("%s: %w", ClusterSecretVariable, c.secretsError)
		}
	case c.SecretFile != "":
		c.Secrets, c.secretsError = ReadSecrets(c.SecretFile)
	}
}

// validate reports every problem at once. Without peers there is none but with the name.
func (c *Peers) validate(server *Config) error {
	var problems []error
	add := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	add(!nodeNamePattern.MatchString(c.NodeID), "--node-id %q is no name: want 1 to 63 of a-z, 0-9 and hyphens inside", c.NodeID)
	if !c.Enabled() {
		return errors.Join(problems...)
	}
	add(c.PeerAddr == "", "--peer-addr (PEER_ADDR) is missing: name the address under which the other nodes reach this one, as in --peer-addr 10.0.0.1:%s", DefaultPeerPort)
	add(c.BootstrapExpect < 0 || c.BootstrapExpect > maxBootstrapExpect, "--bootstrap-expect is %d, use 0 to %d", c.BootstrapExpect, maxBootstrapExpect)
	add(c.BootstrapExpect > 0 && c.ReadReplica, "--bootstrap-expect and --read-replica exclude each other: a read replica founds no cluster")
	for _, a := range []struct {
		flag, value, port string
		reached           bool
	}{
		{"peer-addr", c.PeerAddr, DefaultPeerPort, true}, {"peer-listen", c.PeerListen, DefaultPeerPort, false},
		{"gossip-addr", c.GossipAddr, DefaultGossipPort, true}, {"gossip-listen", c.GossipListen, DefaultGossipPort, false},
	} {
		if a.value != "" {
			problems = append(problems, checkAddress(a.flag, a.value, a.port, a.reached))
		}
	}
	for _, a := range c.Join {
		problems = append(problems, checkAddress("join", a, DefaultGossipPort, true))
	}
	problems = append(problems, c.checkSecrets(), c.checkCertificates(), c.checkReachable(), c.checkBootstrap(server))
	return errors.Join(problems...)
}

// checkSecrets: a node that has peers has a secret that all of them share.
func (c *Peers) checkSecrets() error {
	if c.secretsError != nil {
		return c.secretsError
	}
	if len(c.Secrets) > 0 {
		return nil
	}
	return fmt.Errorf("a node with peers needs the secret that all of them share: make one with `memory-graph cluster secret > cluster.secret` "+
		"(or `openssl rand -base64 48 > cluster.secret`), copy it to every node, and name it with --cluster-secret-file, %s or %s", ClusterSecretFileVariable, ClusterSecretVariable)
}

// checkReachable: others cannot reach an address that every machine has.
func (c *Peers) checkReachable() error {
	if !isLoopback(c.PeerAddr) {
		return nil
	}
	for _, a := range c.Join {
		if !isLoopback(a) {
			return fmt.Errorf("--peer-addr %s is on loopback, where %s cannot reach it: name the address of this machine", c.PeerAddr, a)
		}
	}
	return nil
}

// checkBootstrap: a new folder needs somebody to join, or nodes to found a cluster with.
func (c *Peers) checkBootstrap(server *Config) error {
	if c.BootstrapExpect != 0 || len(c.Join) > 0 {
		return nil
	}
	meta, err := identity.Load(identity.Folder(server.DataDir))
	isNew := errors.Is(err, identity.ErrNone) || errors.Is(err, fs.ErrNotExist) || err == nil && meta.Waits()
	if !isNew {
		return nil // it goes on as what it was, or says what is wrong with the folder
	}
	return errors.New("a new node with peers needs to know how to begin: --join with the gossip address of another node, " +
		"--bootstrap-expect with how many nodes found the cluster together (3), or both; --bootstrap-expect 1 begins a cluster that others join (give it --join, too, when they have: should it lose its disk, it would begin another one)")
}

// checkAddress says what is wrong with host:port. One that is to be reached names a machine.
func checkAddress(flag, value, port string, reached bool) error {
	host, digits, err := splitAddress(value, port)
	if err != nil {
		return fmt.Errorf("--%s %q: %w", flag, value, err)
	}
	if n, err := strconv.ParseUint(digits, 10, 16); err != nil || n == 0 && flag == "join" {
		return fmt.Errorf("--%s %q: the port must be 1 to 65535", flag, value)
	}
	if reached && (host == "" || IsUnspecified(host)) {
		return fmt.Errorf("--%s %q names no machine: give the name or address under which other nodes reach it; what to listen on has a flag of its own", flag, value)
	}
	return nil
}

// splitAddress reads host:port, or a host alone, which has the given port.
func splitAddress(address, port string) (host, digits string, err error) {
	switch {
	case address == "":
		return "", "", errors.New("is empty")
	case net.ParseIP(strings.Trim(address, "[]")) != nil:
		return strings.Trim(address, "[]"), port, nil
	case !strings.Contains(address, ":"):
		return address, port, nil
	}
	if host, digits, err = net.SplitHostPort(address); err != nil {
		return "", "", errors.New("want host:port")
	}
	return host, digits, nil
}

// isLoopback says whether only this machine reaches an address.
func isLoopback(address string) bool {
	host, _, err := splitAddress(address, DefaultPeerPort)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip != nil && ip.IsLoopback())
}

// Names of the timings of Raft.
const (
	timingLAN = "lan"
	timingWAN = "wan"
)

// raftTiming is the flag that says how far apart the nodes are; empty is lan.
type raftTiming string

func (t *raftTiming) Type() string { return "timing" }

func (t *raftTiming) String() string {
	if *t == "" {
		return timingLAN
	}
	return string(*t)
}

// Set takes lan or wan.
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
