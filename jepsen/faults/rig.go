package faults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/faultfs"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// startWithin bounds the bootstrap of a cluster, and healWithin its recovery from a fault.
	startWithin, healWithin = 5 * time.Minute, 5 * time.Minute
	// writeWithin is the longest that writes may be unavailable after a fault.
	writeWithin = 3 * time.Minute
	// pollInterval is the interval for conditions that must be polled.
	pollInterval = 50 * time.Millisecond
)

// Config describes the cluster and its load.
type Config struct {
	// Binary is the server, and Dir an empty directory for the nodes.
	Binary, Dir string
	// Disks lists directories on other disks, assigned to the nodes round-robin for their data until the rig is closed;
	// nil keeps the data in Dir.
	Disks []string
	// Seed determines the load.
	Seed uint64
	// The numbers of workers, and their pace.
	Writers, Readers, Watchers int
	Pace                       time.Duration
	// Caller creates the client that writers and readers use; nil for jepsen/internal/client.
	Caller func(addresses []string) (workload.Caller, error)
	// Open opens a custom load; nil for jepsen/internal/workload with the workers above. The rig closes it.
	Open func(context.Context, *Rig) (Load, error)
	// History records the faults, for the progress checker; it may be nil.
	History *history.Recorder
	// Needs are the capabilities that the planned faults require. If the machine lacks one, Start returns the error of
	// Missing.
	Needs Needs
	// Size is the number of nodes: 3 when 0, and at least 5 with FiveNodes.
	Size int
	// Next is the server of the next release, for faults that need it; built when empty.
	Next string
	// Hold is the minimum duration of a fault; 1 s when 0.
	Hold time.Duration
	// Vault starts a vault for archives. While the load runs, the vault fails and returns wrong answers.
	Vault bool
	// Secure turns on TLS, an API key and encryption at rest. It does not apply to a Caller.
	Secure bool
	// Args are extra arguments for every node.
	Args []string
	// Logf logs progress; it may be nil.
	Logf func(format string, args ...any)
}

// Rig is the test harness: a cluster under load.
type Rig struct {
	Cluster *cluster.Cluster
	Load    Load

	config  Config
	network cluster.Network
	// security is nil unless the configuration is Secure.
	security *cluster.Security
	// writing avoids nodes that do not answer, like a real client. reading keeps calling them.
	writing, reading *client.Client
	stop             func() error
	// vault is nil if there is none. stopVaultFaults is nil unless faults are being injected into it.
	vault           *cluster.Vault
	stopVaultFaults func() error
	// apart holds the directories created in Config.Disks.
	apart []string
	// small are the disks that can be filled.
	small []*os.File
	// disks are the disks that can lose power, by node number.
	disks map[int]*faultfs.Disk
	// lost counts the active faults that have cut each link.
	lost map[link]int
	// out holds the nodes that a fault currently keeps out of the cluster.
	out []*cluster.Node
	// proven counts the injections that were confirmed to take effect.
	proven int
}

// Start bootstraps a cluster and opens a load, but does not start it.
func Start(ctx context.Context, config Config) (*Rig, error) {
	if err := config.Needs.Missing(); err != nil {
		return nil, err
	}
	config.Size = cmp.Or(config.Size, 3)
	config.Hold = cmp.Or(config.Hold, time.Second)
	if config.Needs.Has(FiveNodes) {
		config.Size = max(config.Size, 5)
	}
	if config.Needs.Has(NextRelease) && config.Next == "" {
		next, err := cluster.NextBinary(ctx, config.Dir)
		if err != nil {
			return nil, err
		}
		config.Next = next
	}
	if config.Needs.Has(Compaction) {
		config.Args = append(cluster.Compacting(), config.Args...)
	}
	r := &Rig{config: config, network: cluster.Loopback{}, disks: make(map[int]*faultfs.Disk), lost: make(map[link]int)}
	if config.Secure {
		var err error
		if r.security, err = cluster.NewSecurity(config.Dir); err != nil {
			return nil, err
		}
	}
	if config.Needs.Has(Ways) {
		network, err := cluster.NewNamespaces(config.Size)
		if err != nil {
			return nil, err
		}
		r.network = network
	}
	if config.Vault {
		if err := r.openVault(ctx); err != nil {
			return nil, errors.Join(err, r.closeVault(), r.network.Close())
		}
	}
	c, err := cluster.NewCluster(cluster.Config{
		Binary: config.Binary, Dir: config.Dir, Size: config.Size, Network: r.network, Skewed: config.Needs.Has(Clocks), Disk: r.disk,
		Args: append([]string{"--log-level", "info", "--disk-reserve", "16MiB"}, r.config.Args...), Security: r.security,
	})
	if err != nil {
		return nil, errors.Join(err, r.closeVault(), r.closeDisks(), r.network.Close())
	}
	r.Cluster = c
	calls := client.Config{Addresses: c.Addresses, Dial: c.Dial, Attempt: 2 * time.Second, Deadline: 5 * time.Minute}
	r.reading = client.New(calls)
	calls.Attempt = time.Second
	calls.Shun = 3 * time.Second
	r.writing = client.New(calls)
	if err := r.bootstrap(ctx); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// disk sets up a node's data directory as the faults require: on a small disk, on one that can lose power, or both.
func (r *Rig) disk(node int, folder string) (_ string, err error) {
	if disks := r.config.Disks; len(disks) > 0 {
		if folder, err = os.MkdirTemp(disks[node%len(disks)], "node-"); err != nil {
			return "", err
		}
		r.apart = append(r.apart, folder)
	}
	if r.config.Needs.Has(SmallDisks) {
		small, err := smallDisk(folder)
		if err != nil {
			return "", err
		}
		r.small = append(r.small, small)
		folder = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), small.Fd())
	}
	if !r.config.Needs.Has(Power) {
		return folder, nil
	}
	disk, err := faultfs.Open(folder)
	if err != nil {
		return "", err
	}
	r.disks[node] = disk
	return disk.Path(), nil
}

func (r *Rig) closeDisks() error {
	var errs []error
	for _, disk := range r.disks {
		errs = append(errs, disk.Close())
	}
	for _, disk := range r.small {
		errs = append(errs, disk.Close())
	}
	for _, folder := range r.apart {
		errs = append(errs, os.RemoveAll(folder))
	}
	return errors.Join(errs...)
}

func (r *Rig) bootstrap(ctx context.Context) (err error) {
	begin := time.Now()
	within, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	if err := r.Cluster.Found(within); err != nil {
		return err
	}
	r.logf("founded after %v", time.Since(begin).Round(time.Millisecond))
	open := r.config.Open
	if open == nil {
		open = openWorkload
	}
	r.Load, err = open(ctx, r)
	return err
}

// openWorkload opens the default load.
func openWorkload(ctx context.Context, r *Rig) (Load, error) {
	var writing, reading workload.Caller = r.writing, r.reading
	if r.config.Caller != nil {
		caller, err := r.config.Caller(r.Cluster.Addresses())
		if err != nil {
			return nil, err
		}
		writing, reading = caller, caller
	}
	load, err := workload.Open(ctx, workload.Config{
		Writing: writing, Reading: reading, Watching: r.reading, Addresses: r.Cluster.Addresses, Seed: r.config.Seed,
		Writers: r.config.Writers, Readers: r.config.Readers, Watchers: r.config.Watchers, Pace: r.config.Pace,
		Calls: r.config.Caller == nil,
	})
	if err != nil {
		return nil, err
	}
	return load, nil
}

// To returns the graph service of one node, for calls without retries.
func (r *Rig) To(address string) (graphgrpc.MemoryGraphServiceClient, error) {
	return r.reading.To(address)
}

// Connect returns the connection to one node, for the other services.
func (r *Rig) Connect(address string) (grpc.ClientConnInterface, error) {
	return r.reading.Connect(address)
}

// Security returns the nodes' secrets, or nil unless the configuration is Secure.
func (r *Rig) Security() *cluster.Security { return r.security }

// StartClient starts a command in the clients' network, from which it reaches the nodes.
func (r *Rig) StartClient(cmd *exec.Cmd) error { return r.network.Start(cmd, cluster.Client) }

// Reopen closes the load and opens another, with a new history.
func (r *Rig) Reopen(ctx context.Context, into *history.Recorder, open func(context.Context, *Rig) (Load, error)) error {
	r.Load.Close()
	load, err := open(ctx, r)
	if err != nil {
		return err
	}
	r.Load = load
	r.config.History = into
	r.proven = 0
	return nil
}

// Work runs the load until the next Settle.
func (r *Rig) Work(ctx context.Context) {
	r.stop = r.Load.Start(ctx)
	if r.vault != nil {
		r.stopVaultFaults = r.startVaultFaults(ctx)
	}
}

// Settle stops the load, waits for the cluster to recover, and verifies the data on all nodes.
func (r *Rig) Settle(ctx context.Context) error {
	if err := r.Rest(ctx); err != nil {
		return err
	}
	return r.Load.Verify(ctx)
}

// Rest stops the load, waits for the cluster to recover, and compares the digests of all nodes.
func (r *Rig) Rest(ctx context.Context) error {
	if r.stop != nil {
		err := r.stop()
		r.stop = nil
		if err != nil {
			return err
		}
	}
	if err := r.healVault(ctx); err != nil {
		return err
	}
	if err := r.Whole(ctx); err != nil {
		return err
	}
	if err := r.removeCorruptStores(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	return r.Cluster.AwaitSameDigest(ctx)
}

// Close kills all processes. It stops a running load and ignores its failures, which Settle reports.
func (r *Rig) Close() error {
	if r.stop != nil {
		_ = r.stop()
	}
	if r.Load != nil {
		r.Load.Close()
	}
	for _, disk := range r.disks {
		disk.SyncSlowly(0) // a process cannot exit during a sync
	}
	errs := []error{r.writing.Close(), r.reading.Close(), r.Cluster.Kill()}
	errs = append(errs, r.closeVault(), r.closeDisks(), r.network.Close())
	return errors.Join(errs...)
}

// Proven returns the number of injections confirmed so far. One fault may make several.
func (r *Rig) Proven() int { return r.proven }

// Keep writes the nodes' logs into the rig's directory.
func (r *Rig) Keep() error { return r.Cluster.KeepLogs() }

func (r *Rig) logf(format string, args ...any) {
	if r.config.Logf != nil {
		r.config.Logf(format, args...)
	}
}

// gap waits for the first write after since, and returns how long that took.
func (r *Rig) gap(ctx context.Context, since time.Time) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, writeWithin)
	defer cancel()
	return r.Load.Gap(ctx, since)
}

// Whole waits until the cluster has healed.
func (r *Rig) Whole(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	begin := time.Now()
	err := r.Cluster.AwaitWhole(ctx)
	if took := time.Since(begin); took > time.Second {
		r.logf("whole after %v", took.Round(time.Millisecond))
	}
	return err
}

// leader waits until all healthy nodes agree on a leader.
func (r *Rig) leader(ctx context.Context) (*cluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	return r.Cluster.AwaitLeader(ctx, r.healthy()...)
}

// healthy returns the nodes that no fault keeps out of the cluster.
func (r *Rig) healthy() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(r.Cluster.Nodes), func(node *cluster.Node) bool { return slices.Contains(r.out, node) })
}

// longestGap returns the longest interval without an acknowledged write that overlaps the given period.
func (r *Rig) longestGap(ctx context.Context, from, to time.Time) (time.Duration, error) {
	if _, err := r.gap(ctx, to); err != nil {
		return 0, err
	}
	return r.Load.LongestGap(from, to), nil
}

// awaitOther waits until a different node leads. Without a majority there is no leader, so it returns at once.
func (r *Rig) awaitOther(ctx context.Context, node *cluster.Node) error {
	if !r.majority() {
		return nil
	}
	return r.poll(ctx, "another node leads than "+node.Name(), func(ctx context.Context) (bool, error) {
		now, err := r.leader(ctx)
		return now != node && err == nil, err
	})
}

// poll calls holds until it returns true without an error.
func (r *Rig) poll(ctx context.Context, claim string, holds func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	for {
		yes, err := holds(ctx)
		if yes && err == nil {
			return nil
		}
		if ended := workload.Pause(ctx, pollInterval); ended != nil {
			return fmt.Errorf("wait until %s: %w", claim, errors.Join(ended, err))
		}
	}
}

// ErrNoMount says why a test that fills disks cannot run on this machine.
var ErrNoMount = errors.New("a small file system can be mounted only by root, on Linux")

var errNone = errors.New("nothing wrong was seen")
