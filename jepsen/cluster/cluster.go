package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// Config describes the cluster to run.
type Config struct {
	// Binary is the path of the server.
	Binary string
	// Dir holds a directory for each node.
	Dir string
	// Size is the number of voters, which bootstrap the cluster together.
	Size int
	// Network is the network that the nodes run in; loopback when nil.
	Network Network
	// Args are appended to the arguments of every node.
	Args []string
	// Disk creates a disk that is backed by a node's directory, and returns its path; nil uses the directory itself.
	Disk func(node int, folder string) (string, error)
	// Skewed gives each node a wall clock that can be set (see ErrNoSkew).
	Skewed bool
	// Security turns on TLS, an API key and encryption at rest, for nodes, Dial and Command; nil for none.
	Security *Security
}

// Cluster is a set of nodes that bootstrap a cluster on their first start.
type Cluster struct {
	// Nodes are named n1, n2 and so on; their order never changes.
	Nodes []*Node

	config Config
	secret string
}

// NewCluster prepares the nodes without starting them.
func NewCluster(config Config) (*Cluster, error) {
	if config.Network == nil {
		config.Network = Loopback{}
	}
	c := &Cluster{config: config, secret: randomKey()}
	for i := range config.Size {
		at, err := config.Network.Place(i)
		if err != nil {
			return nil, err
		}
		m := &member{network: config.Network, number: i, at: at, skewed: config.Skewed, env: []string{"CLUSTER_SECRET=" + c.secret}}
		m.args = func() []string { return c.arguments(m) }
		folder := filepath.Join(config.Dir, name(i), "data")
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return nil, fmt.Errorf("folder of a node: %w", err)
		}
		if config.Disk != nil {
			if folder, err = config.Disk(i, folder); err != nil {
				return nil, fmt.Errorf("disk of a node: %w", err)
			}
		}
		c.Nodes = append(c.Nodes, New(Options{Binary: config.Binary, DataDir: folder, Args: config.Args, Security: config.Security, member: m}))
	}
	return c, nil
}

func name(i int) string { return fmt.Sprintf("n%d", i+1) }

// arguments returns the command-line arguments of one node, including the gossip addresses of all nodes.
func (c *Cluster) arguments(m *member) []string {
	var join []string
	for _, node := range c.Nodes {
		join = append(join, node.place().Gossip)
	}
	at := m.place()
	apiHost, apiPort, _ := strings.Cut(at.API, ":")
	_, metricsPort, _ := strings.Cut(at.Metrics, ":")
	return []string{
		"--node-id", name(m.number), "--grpc-host", apiHost, "--grpc-port", apiPort,
		"--metrics-host", apiHost, "--metrics-port", metricsPort, "--peer-addr", at.Peer, "--gossip-addr", at.Gossip,
		"--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(c.config.Size),
	}
}

func (m *member) place() Addresses {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.at
}

func (n *Node) place() Addresses { return n.options.member.place() }

// Name returns the name on the node's command line, which is the prefix of its id.
func (n *Node) Name() string { return name(n.options.member.number) }

// Number returns the node's index in Nodes.
func (n *Node) Number() int { return n.options.member.number }

// Addresses returns the addresses that the node listens on, or will listen on once started.
func (n *Node) Addresses() Addresses { return n.place() }

// Running reports whether the node has a process.
func (n *Node) Running() bool { return n.current() != nil }

// PID returns the id of the running process, or 0 if there is none.
func (n *Node) PID() int {
	if run := n.current(); run != nil {
		return run.cmd.Process.Pid
	}
	return 0
}

// Move assigns new addresses to a stopped node.
func (n *Node) Move() error {
	m := n.options.member
	if n.Running() {
		return fmt.Errorf("move: %w", ErrRunning)
	}
	at, err := m.network.Place(m.number)
	if err != nil {
		return fmt.Errorf("move: %w", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.at = at
	return nil
}

// Start starts all stopped nodes concurrently, and waits until all are ready.
func (c *Cluster) Start(ctx context.Context) error {
	var launched []*Node
	for _, node := range c.Nodes {
		if node.Running() {
			continue
		}
		if err := node.Launch(); err != nil {
			return fmt.Errorf("node %s: %w", node.Name(), err)
		}
		launched = append(launched, node)
	}
	for _, node := range launched {
		if err := node.AwaitReady(ctx); err != nil {
			return fmt.Errorf("node %s: %w", node.Name(), err)
		}
	}
	return nil
}

// Found bootstraps the cluster: it starts all nodes for the first time and waits until they have formed it.
func (c *Cluster) Found(ctx context.Context) error {
	if err := c.startSomewhere(ctx, func() error { return c.each((*Node).Wipe) }); err != nil {
		return err
	}
	return c.AwaitWhole(ctx)
}

// StartElsewhere starts all nodes at new addresses and waits until they are ready. None may be running.
func (c *Cluster) StartElsewhere(ctx context.Context) error {
	if err := c.each((*Node).Move); err != nil {
		return err
	}
	return c.startSomewhere(ctx, func() error { return nil })
}

// maxStartAttempts is how many sets of addresses are tried.
const maxStartAttempts = 4

// startSomewhere starts all nodes. If another process has taken a port since it was chosen, it chooses new ones.
func (c *Cluster) startSomewhere(ctx context.Context, prepare func() error) error {
	var last error
	for range maxStartAttempts {
		last = c.Start(ctx)
		if last == nil || !strings.Contains(last.Error(), "address already in use") {
			return last
		}
		if err := errors.Join(c.Kill(), c.each((*Node).Move), prepare()); err != nil {
			return errors.Join(last, err)
		}
	}
	return last
}

// each calls do for every node, and joins the errors.
func (c *Cluster) each(do func(*Node) error) error {
	var errs []error
	for _, node := range c.Nodes {
		errs = append(errs, do(node))
	}
	return errors.Join(errs...)
}

// Kill kills all nodes at once.
func (c *Cluster) Kill() error {
	return errors.Join(c.each((*Node).signalKill), c.each((*Node).Kill))
}

// Stop stops all nodes gracefully and concurrently.
func (c *Cluster) Stop(ctx context.Context) error {
	errs := make([]error, len(c.Nodes))
	var stopping sync.WaitGroup
	for i, node := range c.Nodes {
		stopping.Go(func() {
			if err := node.Stop(ctx); err != nil {
				errs[i] = fmt.Errorf("node %s: %w", node.Name(), err)
			}
		})
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// Addresses returns the API addresses of all nodes, running or not.
func (c *Cluster) Addresses() []string {
	var all []string
	for _, node := range c.Nodes {
		all = append(all, node.place().API)
	}
	return all
}

// Dial connects to an API address from the client's host, with gRPC's retries disabled.
func (c *Cluster) Dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	own := append(c.config.Security.dialOptions(), grpc.WithContextDialer(c.config.Network.Dial))
	return Dial(address, append(own, options...)...)
}

// Logs returns the output of all nodes, one after the other.
func (c *Cluster) Logs() string {
	var b strings.Builder
	for _, node := range c.Nodes {
		fmt.Fprintf(&b, "=== %s\n%s\n", node.Name(), node.Logs())
	}
	return b.String()
}

// LastLogs returns the last lines of each node's output.
func (c *Cluster) LastLogs(lines int) string {
	var b strings.Builder
	for _, node := range c.Nodes {
		all := strings.SplitAfter(node.Logs(), "\n")
		fmt.Fprintf(&b, "=== %s\n%s\n", node.Name(), strings.Join(all[max(0, len(all)-lines):], ""))
	}
	return b.String()
}

// KeepLogs saves each node's output beside its directory, for later inspection.
func (c *Cluster) KeepLogs() error {
	var errs []error
	for _, node := range c.Nodes {
		errs = append(errs, os.WriteFile(filepath.Join(c.config.Dir, node.Name(), "log"), []byte(node.Logs()), 0o600))
	}
	return errors.Join(errs...)
}

// pollInterval is the time between two checks of a condition.
const pollInterval = 50 * time.Millisecond

// await polls until the claim holds. Its error names the claim and the last observation.
func await(ctx context.Context, claim string, holds func(context.Context) (bool, error)) error {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		yes, err := holds(ctx)
		if yes {
			return nil
		}
		if stop := new(final); errors.As(err, &stop) {
			return stop.error
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w: %w", claim, ctx.Err(), cmp.Or(err, errNone))
		}
	}
}

// final is a permanent error, which ends the polling.
type final struct{ error }

var errNone = errors.New("nothing wrong was seen")
