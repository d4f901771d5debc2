// Package localcluster runs a cluster on one machine, for `memory-graph cluster local`.
//
// Each node is a child process of this program with its own addresses and directory. A node that exits is
// restarted, and all of them stop with [Run]. The package knows a node only by its configuration file and ready line.
package localcluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
)

// Limits and defaults of a local cluster.
const (
	MaxNodes     = 9
	DefaultNodes = 3
	// ReadyTimeout is how long the nodes may take to form a cluster.
	ReadyTimeout        = 2 * time.Minute
	DefaultRestartDelay = 5 * time.Second
	// portStep separates the gRPC, peer and gossip ports of nodes that share a host.
	portStep = 10
)

// Options configure a local cluster.
type Options struct {
	Dir          string
	Nodes        int
	AnyPort      bool
	RestartAfter time.Duration
	// Program is how the user invoked this program, for the suggested commands.
	Program string
	// Stdout receives the ready line and reports of restarts.
	Stdout io.Writer
}

// A node is the name, directory and addresses of one node.
type node struct {
	name, dir                   string
	grpc, metrics, peer, gossip string
}

// Run runs the nodes until ctx is done.
func Run(ctx context.Context, opts Options) error {
	nodes, err := prepare(opts)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l := &supervisor{opts: opts, ready: make(chan string, len(nodes))}
	var running sync.WaitGroup
	failed := make(chan error, len(nodes))
	for _, n := range nodes {
		running.Go(func() {
			if err := l.keepRunning(ctx, n); err != nil {
				failed <- fmt.Errorf("%s: %w; its log is %s", n.name, err, n.logPath())
				stop()
			}
		})
	}
	err = l.awaitAll(ctx, nodes)
	if err == nil {
		l.print(nextSteps(opts, nodes))
		<-ctx.Done()
		l.print("stopping\n")
	}
	stop()
	running.Wait()
	select {
	case broken := <-failed:
		return broken
	default:
	}
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// prepare creates each node's directory and configuration file, and the cluster secret.
func prepare(opts Options) ([]*node, error) {
	dir, err := filepath.Abs(opts.Dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	secret := filepath.Join(dir, "cluster.secret")
	if err := ensureSecret(secret); err != nil {
		return nil, err
	}
	nodes, err := newNodes(opts.Nodes, opts.AnyPort)
	if err != nil {
		return nil, err
	}
	var join []string
	for _, n := range nodes {
		n.dir = filepath.Join(dir, n.name)
		join = append(join, n.gossip)
	}
	for _, n := range nodes {
		if err := os.MkdirAll(n.dir, 0o700); err != nil {
			return nil, err
		}
		if err := os.WriteFile(n.configPath(), []byte(n.configYAML(secret, join)), 0o600); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// ensureSecret creates the file of the cluster secret unless it exists.
func ensureSecret(path string) error {
	if _, err := config.ReadSecrets(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	secret, err := setting.NewSecret()
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(secret+"\n"), 0o600)
}

// newNodes picks the names and addresses of the nodes.
func newNodes(count int, anyPort bool) ([]*node, error) {
	var nodes []*node
	for i := range count {
		n := &node{name: "n" + strconv.Itoa(i+1)}
		host, ports := defaultAddresses(i)
		for k, address := range []*string{&n.grpc, &n.metrics, &n.peer, &n.gossip} {
			port := ports[k]
			if anyPort {
				port = 0
			}
			l, err := net.Listen("tcp4", net.JoinHostPort(host, strconv.Itoa(port)))
			if err != nil {
				return nil, fmt.Errorf("%s: %w; use --any-port to pick free ports", n.name, err)
			}
			defer l.Close() // hold every port until the last is chosen, so that they differ
			*address = l.Addr().String()
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// defaultAddresses returns the host of node number i, counted from 0, and its gRPC, metrics, peer and gossip ports. A
// node has its own loopback address if the machine has it, and otherwise its own ports on 127.0.0.1, as on macOS.
func defaultAddresses(i int) (host string, ports []int) {
	host = fmt.Sprintf("127.0.0.%d", i+1)
	shift := 0
	if !canListenOn(host) {
		host = config.DefaultHost
		shift = i
	}
	return host, []int{
		config.DefaultGRPCPort + shift*portStep,
		config.DefaultMetricsPort + shift,
		portNumber(config.DefaultPeerPort) + shift*portStep,
		portNumber(config.DefaultGossipPort) + shift*portStep,
	}
}

func canListenOn(host string) bool {
	l, err := net.Listen("tcp4", net.JoinHostPort(host, "0"))
	if err != nil {
		return false
	}
	return l.Close() == nil
}

// portNumber parses one of the default ports, which are constants.
func portNumber(digits string) int {
	n, err := strconv.Atoi(digits)
	if err != nil {
		panic(err)
	}
	return n
}

func (n *node) configPath() string { return filepath.Join(n.dir, "node.yaml") }
func (n *node) logPath() string    { return filepath.Join(n.dir, "log") }
func (n *node) pidPath() string    { return filepath.Join(n.dir, "pid") }

// configYAML returns the node's configuration file.
func (n *node) configYAML(secret string, join []string) string {
	var b strings.Builder
	set := func(key, value string) { fmt.Fprintf(&b, "%s: %s\n", key, value) }
	host, grpcPort, _ := net.SplitHostPort(n.grpc) // a listener's address always parses
	_, metricsPort, _ := net.SplitHostPort(n.metrics)
	set("node-id", n.name)
	set("data-dir", strconv.Quote(filepath.Join(n.dir, "data")))
	set("grpc-host", host)
	set("grpc-port", grpcPort)
	set("metrics-host", host)
	set("metrics-port", metricsPort)
	set("peer-addr", n.peer)
	set("gossip-addr", n.gossip)
	set("join", "["+strings.Join(join, ", ")+"]")
	set("bootstrap-expect", strconv.Itoa(len(join)))
	set("cluster-secret-file", strconv.Quote(secret))
	set("disk-reserve", strconv.Itoa(config.DevDiskReserve))
	return b.String()
}

// nextSteps returns the ready line, followed by commands to try.
func nextSteps(opts Options, nodes []*node) string {
	self, dir := render.ShellQuote(opts.Program), render.ShellQuote(opts.Dir)
	var all []string
	for _, n := range nodes {
		all = append(all, n.grpc)
	}
	addresses := strings.Join(all, ",")
	last := nodes[len(nodes)-1]
	text := fmt.Sprintf("ready grpc=%s data=%s\n\ntry, in another terminal:\n", addresses, render.QuoteValue(opts.Dir))
	for _, step := range [][2]string{
		{"show the leader", "cluster status --address " + nodes[0].grpc},
		{"write on one node", "session create --metadata user_id=ada --address " + nodes[0].grpc},
		{"read it on another", "session list --address " + last.grpc},
		{"follow events from any node", "events --follow --address " + addresses},
		{"write while you kill one", "session create --address " + addresses},
		{"transfer leadership", "cluster transfer-leader --address " + nodes[0].grpc},
		{"compare the state of all nodes", "cluster digest --address " + nodes[0].grpc},
	} {
		text += fmt.Sprintf("  %-41s %s %s\n", step[0]+":", self, step[1])
	}
	text += fmt.Sprintf("  %-41s kill -9 $(cat %s)   it restarts after %v\n",
		"kill a node:", filepath.Join(dir, nodes[0].name, "pid"), opts.RestartAfter)
	return text + fmt.Sprintf("the event streams and writes above fail over to another node automatically.\n"+
		"stop with ctrl-c; the data stays in %s.\n", render.Sanitize(opts.Dir))
}
