package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var (
	// ErrNotRunning is returned by operations that need a running process.
	ErrNotRunning = errors.New("node is not running")
	// ErrRunning is returned by Start if the node is already running.
	ErrRunning = errors.New("node is running already")
	// ErrExited is returned by Start when the process ended before it was ready.
	ErrExited = errors.New("process ended before it was ready")
	// ErrDied is returned by AwaitWhole when a process has exited unexpectedly.
	ErrDied = errors.New("process ended by itself")
)

// Timeouts, long enough for a heavily loaded machine.
const (
	readyTimeout = 5 * time.Minute
	stopTimeout  = 3 * time.Minute
)

// TrailingLogs is the minimum number of log entries that a server keeps after a snapshot (docs/internals/decisions.md, D20).
const TrailingLogs = 1024

// Compacting returns arguments that make a server take a snapshot every few entries and keep the shortest possible log.
// A short test then sees many snapshots, and a compacted log.
func Compacting() []string {
	return []string{
		"--snapshot-threshold", "64", "--snapshot-interval", "50ms", "--trailing-logs", strconv.Itoa(TrailingLogs),
	}
}

// Options describe the server to run.
type Options struct {
	// Binary is the path of the server.
	Binary string
	// DataDir is its data directory. It survives Stop and Kill; Wipe empties it.
	DataDir string
	// InMemory runs a server that loses its data on restart.
	InMemory bool
	// Args are appended to the arguments of `memory-graph dev`.
	Args []string
	// Security turns on TLS, an API key and encryption at rest; nil for none.
	Security *Security

	// member is set for a node of a Cluster, which runs `memory-graph server`.
	member *member
}

// member holds the additional state of a node in a cluster.
type member struct {
	network Network
	number  int
	env     []string
	// skewed nodes have a wall clock that can be set.
	skewed bool

	mu sync.Mutex
	// at holds its listen addresses, which change when the node moves.
	at Addresses
	// args returns the arguments of each start, for the addresses that the nodes have at that time.
	args func() []string
}

// Node is one server that can be restarted on the same data directory, on new ports each time.
type Node struct {
	options Options

	mu   sync.Mutex
	run  *process
	past []string
	// clock is the running process's clock, if it can be set.
	clock *clock
}

// process is one incarnation of a node.
type process struct {
	cmd  *exec.Cmd
	out  *output
	done chan struct{}
	// err is what Wait returned; read it after done.
	err error
}

// New prepares a node without starting it.
func New(options Options) *Node {
	return &Node{options: options}
}

// Start starts the node and waits up to five minutes until it reports that it is ready.
func (n *Node) Start(ctx context.Context) error {
	if err := n.Launch(); err != nil {
		return err
	}
	return n.AwaitReady(ctx)
}

// Launch starts the process and returns at once; it may never become ready.
func (n *Node) Launch() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run != nil {
		return fmt.Errorf("start: %w", ErrRunning)
	}
	run, err := startProcess(exec.Command(n.options.Binary, n.arguments()...), n.startLocked)
	if err != nil {
		return fmt.Errorf("start %s: %w", n.options.Binary, err)
	}
	n.run = run
	return nil
}

// startProcess starts cmd with start, ties it to the life of the test and keeps its output.
func startProcess(cmd *exec.Cmd, start func(*exec.Cmd) error) (*process, error) {
	run := &process{cmd: cmd, out: newOutput(), done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = stream{to: run.out, announces: true}, stream{to: run.out}
	bind(cmd)
	if err := start(cmd); err != nil {
		return nil, err
	}
	go func() {
		run.err = cmd.Wait()
		close(run.done)
	}()
	return run, nil
}

// startLocked starts the process on the node's host.
func (n *Node) startLocked(cmd *exec.Cmd) (err error) {
	cmd.Env = append(os.Environ(), n.options.Security.env()...)
	m := n.options.member
	if m == nil {
		return cmd.Start()
	}
	if host, _, _ := net.SplitHostPort(m.place().API); n.options.Security == nil && !net.ParseIP(host).IsLoopback() {
		cmd.Env = append(cmd.Env, "API_KEY_REQUIRED=false") // an unsecured node in a network namespace
	}
	cmd.Env = append(cmd.Env, m.env...)
	if !m.skewed {
		return m.network.Start(cmd, m.number)
	}
	n.clock, err = startSkewed(cmd, func() error { return m.network.Start(cmd, m.number) })
	return err
}

// AwaitReady returns when the launched process is ready.
func (n *Node) AwaitReady(ctx context.Context) error {
	run := n.current()
	if run == nil {
		return fmt.Errorf("wait for the server: %w", ErrNotRunning)
	}
	return run.awaitReady(ctx, readyTimeout)
}

func (run *process) awaitReady(ctx context.Context, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	select {
	case <-run.out.ready:
		return nil
	case <-run.done:
		select {
		case <-run.out.ready: // it became ready before it exited
			return nil
		default:
			return fmt.Errorf("%w (%w):\n%s", ErrExited, cmp.Or(run.err, errExitedWithoutError), run.out)
		}
	case <-ctx.Done():
		return fmt.Errorf("server is not ready: %w:\n%s", ctx.Err(), run.out)
	}
}

var errExitedWithoutError = errors.New("exit code 0")

func (n *Node) arguments() []string {
	if m := n.options.member; m != nil {
		return append(append([]string{"server", "--data-dir", n.options.DataDir}, m.args()...), n.options.Args...)
	}
	args := []string{"dev", "--data-dir", n.options.DataDir, "--grpc-port", "0", "--metrics-port", "0", "--log-level", "warn"}
	if n.options.InMemory {
		args = append(args, "--in-memory")
	}
	return append(args, n.options.Args...)
}

func (n *Node) current() *process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.run
}

// Stop stops the process gracefully, and kills it after three minutes. Any exit code but 0 is an error.
func (n *Node) Stop(ctx context.Context) error {
	run := n.current()
	if run == nil {
		return nil
	}
	if err := run.cmd.Process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	select {
	case <-run.done:
	case <-ctx.Done():
		err := n.Kill()
		return fmt.Errorf("stop: still running: %w", errors.Join(ctx.Err(), err))
	}
	n.forget(run)
	if run.err != nil {
		return fmt.Errorf("stop: %w:\n%s", run.err, run.out)
	}
	return nil
}

// Kill kills the process, simulating a crash, and waits for it to exit. It does nothing if the node is stopped.
func (n *Node) Kill() error {
	run := n.current()
	if run == nil {
		return nil
	}
	if err := run.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill: %w", err)
	}
	<-run.done
	n.forget(run)
	return nil
}

// signalKill kills the process without waiting.
func (n *Node) signalKill() error {
	if run := n.current(); run != nil {
		if err := run.cmd.Process.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("kill: %w", err)
		}
	}
	return nil
}

// Exited returns a channel that is closed when the running process exits, or nil if there is none.
func (n *Node) Exited() <-chan struct{} {
	if run := n.current(); run != nil {
		return run.done
	}
	return nil
}

// checkAlive returns an error, with the last output, if the process has exited by itself.
func (n *Node) checkAlive() error {
	run := n.current()
	if run == nil {
		return nil
	}
	select {
	case <-run.done:
		return fmt.Errorf("%w (%w): %s", ErrDied, cmp.Or(run.err, errExitedWithoutError), run.out.reason())
	default:
		return nil
	}
}

func (n *Node) forget(run *process) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run != run {
		return
	}
	n.past = append(n.past, run.out.String())
	n.run = nil
	if n.clock != nil {
		_ = n.clock.close() // its process has exited
		n.clock = nil
	}
}

// Wipe deletes all data of a stopped node.
func (n *Node) Wipe() error {
	if n.current() != nil {
		return fmt.Errorf("wipe: %w", ErrRunning)
	}
	// The directory itself stays: it may be the root of a file system.
	found, err := os.ReadDir(n.options.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("wipe: %w", err)
	}
	for _, entry := range found {
		if err := os.RemoveAll(filepath.Join(n.options.DataDir, entry.Name())); err != nil {
			return fmt.Errorf("wipe: %w", err)
		}
	}
	return nil
}

// Address returns the node's gRPC address, or "" if it is not ready.
func (n *Node) Address() string { return n.announced("grpc") }

// MetricsAddress returns the node's HTTP address, or "" if it is not ready.
func (n *Node) MetricsAddress() string { return n.announced("metrics") }

func (n *Node) announced(key string) string {
	run := n.current()
	if run == nil {
		return ""
	}
	return run.out.address(key)
}

// DataDir returns the node's data directory.
func (n *Node) DataDir() string { return n.options.DataDir }

// Said returns the end of the output of the node's latest process, even if that has exited.
func (n *Node) Said() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.run != nil:
		return n.run.out.String()
	case len(n.past) > 0:
		return n.past[len(n.past)-1]
	}
	return ""
}

// Logs returns the end of the output of each of the node's processes, oldest first.
func (n *Node) Logs() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	lives := append([]string(nil), n.past...)
	if n.run != nil {
		lives = append(lives, n.run.out.String())
	}
	return strings.Join(lives, "\n--- restarted ---\n")
}

// Dial connects to the running node with gRPC's retries disabled, so that each call is sent once.
func (n *Node) Dial(options ...grpc.DialOption) (*grpc.ClientConn, error) {
	return Dial(n.Address(), append(n.options.Security.dialOptions(), options...)...)
}

// Dial connects to an address as Node.Dial does, in plaintext unless the options have credentials.
func Dial(address string, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	options = append([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
	}, options...)
	conn, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	return conn, nil
}
