package sim

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/peer/secret"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// Ports of a node.
const (
	peerPort = "50052"
	apiPort  = "50051"
)

// A machine hosts one node, which may crash, restart and be replaced.
type machine struct {
	run  *run
	name string
	disk *disk
	// ahead is the offset of its clock.
	ahead atomic.Int64

	// mu guards what follows.
	mu      sync.Mutex
	running *running
	// failed is the node's fatal error, after which its process would exit.
	failed error
}

// running is a node whose process runs, or was killed but has not stopped its goroutines yet.
type running struct {
	node   *cluster.Node
	server *rpc.Server
	// process is the node's handle on the network.
	process process
	serving sync.WaitGroup
	// applied is the highest applied index sampled from this node.
	applied uint64
}

func (m *machine) peerAddress() string { return m.name + ":" + peerPort }
func (m *machine) apiAddress() string  { return m.name + ":" + apiPort }

// now returns the running node, or nil.
func (m *machine) now() *running {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.running
}

// node returns the running cluster node, or nil.
func (m *machine) node() *cluster.Node {
	if r := m.now(); r != nil {
		return r.node
	}
	return nil
}

// id returns the node id stored on the disk.
func (m *machine) id() string {
	meta, err := m.disk.Identity()
	if err != nil {
		return ""
	}
	return meta.NodeID
}

// start boots the machine on its disk.
func (m *machine) start() error {
	r := &running{process: m.run.network.boot(m.name)}
	api, err := r.process.listen(apiPort)
	if err != nil {
		return err
	}
	logger := m.run.logger.Named(m.name)
	if r.node, err = cluster.Open(m.config(r, logger)); err != nil {
		return fmt.Errorf("start %s: %w", m.name, err)
	}
	c := rpc.DefaultConfig()
	c.Version = "sim"
	c.NodeID = r.node.Identity().NodeID
	c.Logger = logger.Named("api")
	c.Reflection = false
	if r.server, err = rpc.New(c, nodeapi.NewLog(r.node), r.node.Machine()); err != nil {
		return errors.Join(err, r.node.Close())
	}
	r.serving.Go(func() {
		if err := r.server.Serve(api); err != nil {
			logger.Debug("api ended", "error", err)
		}
	})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.running, m.failed = r, nil
	return nil
}

// config returns the node's configuration: that of the program on a LAN, but with frequent snapshots.
func (m *machine) config(r *running, logger hclog.Logger) cluster.Config {
	c := m.run.config
	return cluster.Config{
		InMemory: true, Disk: m.disk, Name: m.name, Version: "sim", Random: rand.Reader, Logger: logger,
		Clock:  func() time.Time { return time.Now().Add(time.Duration(m.ahead.Load())) },
		Timing: c.Timing, SnapshotInterval: c.SnapshotInterval, SnapshotThreshold: c.SnapshotEntries, TrailingLogs: trailingLogs,
		Peers: &cluster.PeersConfig{Open: func(id string) (cluster.Port, error) { return m.openPort(r, id, logger) }},
		Events: cluster.Events{
			Leader:    func(leading bool, term uint64) { m.run.watch.leads(m, leading, term) },
			Snapshot:  func(uint64, time.Duration) { m.run.watch.snapshots.Add(1) },
			Installed: func(uint64, time.Duration) { m.run.watch.installed.Add(1) },
			Rebuilt:   func(_ string, damage error) { m.run.anomaly("%s took a crash for damage: %v", m.name, damage) },
		},
		Fatal: func(err error) { m.fail(r, err) },
	}
}

func (m *machine) openPort(r *running, id string, logger hclog.Logger) (cluster.Port, error) {
	l, err := r.process.listen(peerPort)
	if err != nil {
		return nil, err
	}
	credentials, err := peer.FromSecrets(id, []secret.Secret{m.run.secret})
	if err != nil {
		return nil, err
	}
	return peer.Open(peer.Config{
		NodeID: id, Credentials: credentials, Listener: l, Advertise: m.peerAddress(), Logger: logger,
		Dial: r.process.dial,
	})
}

// fail is the node's callback for a fatal error, at which the real program would exit.
func (m *machine) fail(r *running, err error) {
	m.mu.Lock()
	current := m.running == r || m.running == nil
	if current {
		m.failed = err
	}
	m.mu.Unlock()
	if current {
		m.run.watch.failed(m, err)
	}
}

// crash kills the process. With power it simulates a power loss, so the peers get no resets. The disk keeps what was
// synced.
func (m *machine) crash(power bool) {
	m.mu.Lock()
	r := m.running
	m.running = nil
	m.mu.Unlock()
	if r == nil {
		return
	}
	m.run.network.kill(m.name, power)
	m.disk = m.disk.cut()
	m.run.reap(r, m.run.logger.Named(m.name+"-gone"))
}

// stop shuts the node down gracefully.
func (m *machine) stop(ctx context.Context) error {
	m.mu.Lock()
	r := m.running
	m.running = nil
	m.mu.Unlock()
	if r == nil {
		return nil
	}
	err := r.server.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil
	}
	err = errors.Join(err, r.node.Close())
	r.serving.Wait()
	m.run.network.kill(m.name, false)
	m.disk = m.disk.cut()
	return err
}

// reap closes a killed node in the background, because goroutines cannot be stopped from outside. The node can reach no
// peer, and its disk is never read again.
func (r *run) reap(dead *running, logger hclog.Logger) {
	r.background.Go(func() {
		_ = dead.server.Close()
		if err := dead.node.Close(); err != nil {
			logger.Debug("gone", "error", err)
		}
		dead.serving.Wait()
	})
}
