//go:build unix

package clitest

import (
	"bytes"
	"encoding/hex"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/net/http2/hpack"

	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A recordingProxy forwards TCP connections and keeps the bytes of each direction of each.
type recordingProxy struct {
	address string

	mu      sync.Mutex
	streams []*watchedBuffer
}

// newRecordingProxy must be called before the processes at both ends start, so that they end before it does.
func newRecordingProxy(t *testing.T, target string) *recordingProxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	p := &recordingProxy{address: listener.Addr().String()}
	var running sync.WaitGroup
	pipe := func(to, from net.Conn) {
		record := newWatchedBuffer()
		close(record.ready) // it has no ready line to look for
		p.mu.Lock()
		p.streams = append(p.streams, record)
		p.mu.Unlock()
		_, _ = io.Copy(io.MultiWriter(record, to), from)
		_, _ = to.Close(), from.Close()
	}
	running.Go(func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			if out, err := net.Dial("tcp", target); err != nil {
				_ = in.Close()
			} else {
				running.Go(func() { pipe(out, in) })
				running.Go(func() { pipe(in, out) })
			}
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		running.Wait()
	})
	return p
}

func (p *recordingProxy) captured() (all string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, stream := range p.streams {
		all += stream.String()
	}
	return all
}

// A watchedCluster is a cluster of processes whose files, logs, metrics and API and peer traffic can be searched.
type watchedCluster struct {
	t      *testing.T
	binary string
	// dir holds everything that servers and commands write. secrets holds their keys.
	dir, secrets           string
	nodes                  []*watchedNode
	serverArgs, clientArgs []string
}

type watchedNode struct {
	name      string
	at        server.Addresses
	api, peer *recordingProxy
	log       *watchedBuffer
	process   *exec.Cmd
}

func newWatchedCluster(t *testing.T, binary string, size int) *watchedCluster {
	c := &watchedCluster{t: t, binary: binary, dir: t.TempDir(), secrets: t.TempDir()}
	for _, name := range []string{"tmp", "vault", "scheduled"} {
		noError(t, os.Mkdir(c.path(name), 0o700))
	}
	var join []string
	for i := range size {
		at, err := server.Loopback{}.Place(i)
		noError(t, err)
		c.nodes = append(c.nodes, &watchedNode{
			name: "n" + strconv.Itoa(i+1), at: at, log: newWatchedBuffer(),
			api: newRecordingProxy(t, at.API), peer: newRecordingProxy(t, at.Peer),
		})
		join = append(join, at.Gossip)
	}
	c.serverArgs = []string{
		"--join", strings.Join(join, ","), "--bootstrap-expect", strconv.Itoa(size), "--disk-reserve", "0",
		"--cluster-secret-file", c.secret("cluster", c.offline("cluster", "secret")), "--log-level", "trace",
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			if n.process != nil {
				_, _ = n.process.Process.Kill(), n.process.Wait()
			}
			if log := n.log.String(); t.Failed() {
				t.Logf("%s:\n%s", n.name, log[max(0, len(log)-4000):])
			}
		}
	})
	return c
}

func (c *watchedCluster) path(name string) string { return filepath.Join(c.dir, name) }

// secret writes a file that is not searched, and returns its path.
func (c *watchedCluster) secret(name, text string) string {
	path := filepath.Join(c.secrets, name)
	noError(c.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// launch starts a node without waiting for it.
func (c *watchedCluster) launch(n *watchedNode, args ...string) {
	host, port, _ := net.SplitHostPort(n.at.API)
	_, metricsPort, _ := net.SplitHostPort(n.at.Metrics)
	n.process = exec.Command(c.binary, slices.Concat([]string{
		"server", "--node-id", n.name, "--data-dir", c.path(n.name), "--grpc-host", host, "--grpc-port", port,
		"--metrics-host", host, "--metrics-port", metricsPort, "--gossip-addr", n.at.Gossip,
		"--peer-addr", n.peer.address, "--peer-listen", n.at.Peer,
	}, c.serverArgs, args)...)
	n.process.Env = append(os.Environ(), "TMPDIR="+c.path("tmp"))
	n.process.Stdout, n.process.Stderr = n.log, n.log
	noError(c.t, n.process.Start())
}

// awaitStart waits until a node has printed its ready line so many times.
func (c *watchedCluster) awaitStart(n *watchedNode, starts int) {
	c.t.Helper()
	eventually(c.t, n.name+" is ready", func() bool {
		log := "\n" + n.log.String()
		if strings.Contains(log, "\nmemory-graph: ") {
			c.t.Fatalf("%s has exited", n.name)
		}
		return strings.Count(log, "\nready ") >= starts
	})
}

func (c *watchedCluster) start() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.launch(n)
	}
	for _, n := range c.nodes {
		c.awaitStart(n, 1)
	}
}

func (c *watchedCluster) stop(nodes ...*watchedNode) {
	c.t.Helper()
	for _, n := range nodes {
		noError(c.t, n.process.Process.Signal(syscall.SIGTERM))
	}
	for _, n := range nodes {
		noError(c.t, n.process.Wait())
		n.process = nil
	}
}

// try runs a client command against a node, through its proxy.
func (c *watchedCluster) try(n *watchedNode, stdin string, args ...string) result {
	return execute(c.t, stdin, slices.Concat(args, c.clientArgs, []string{"--address", n.api.address, "--timeout", "2m"})...)
}

func (c *watchedCluster) run(n *watchedNode, stdin string, args ...string) string {
	c.t.Helper()
	return c.succeeded(args, c.try(n, stdin, args...))
}

func (c *watchedCluster) offline(args ...string) string {
	c.t.Helper()
	return c.succeeded(args, execute(c.t, "", args...))
}

func (c *watchedCluster) succeeded(args []string, r result) string {
	c.t.Helper()
	if r.code != exitOK {
		c.t.Fatalf("%q: exit code %d\n%s%s", args, r.code, r.out, r.err)
	}
	return r.out
}

// places returns everything that is searched, by name: each file, and each node's log and traffic.
func (c *watchedCluster) places() map[string]string {
	places := map[string]string{}
	noError(c.t, fs.WalkDir(os.DirFS(c.dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			var content []byte
			content, err = os.ReadFile(c.path(name))
			places[name] = name + string(bytes.TrimRight(content, "\x00"))
		}
		if os.IsNotExist(err) { // a running server has removed it
			return nil
		}
		return err
	}))
	for _, n := range c.nodes {
		places["log of "+n.name] = n.log.String()
		places["API traffic of "+n.name], places["peer traffic of "+n.name] = n.api.captured(), n.peer.captured()
	}
	return places
}

// holding returns the names of the places that hold a canary: as it is, in hexadecimal, or as HTTP/2 sends a header.
func holding(places map[string]string, canary string) (names []string) {
	header := hpack.AppendHuffmanString(nil, "Bearer "+canary)
	forms := []string{canary, hex.EncodeToString([]byte(canary)), string(header)}
	for name, content := range places {
		if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(content, form) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
