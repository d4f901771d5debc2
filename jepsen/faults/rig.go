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

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faultfs"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// startWithin bounds the founding of a cluster, healWithin how long it may take until it is whole again after a fault.
	startWithin, healWithin = 5 * time.Minute, 5 * time.Minute
	// writeWithin is how soon after a fault somebody must be able to write, at the very most.
	writeWithin = 3 * time.Minute
	// askAgain is how often what has no event is asked for.
	askAgain = 50 * time.Millisecond
)

// Config says what to hurt, and under which load.
type Config struct {
	// Binary is the server, Dir an empty folder for the nodes.
	Binary, Dir string
	// Disks are folders on other disks, which the nodes take in turn for their data until the rig is closed; nil leaves the data in Dir.
	Disks []string
	// Seed decides on the load.
	Seed uint64
	// Load are the workers.
	Writers, Readers, Watchers int
	Pace                       time.Duration
	// Caller makes the client of writers and readers, for those addresses; nil for jepsen/client.
	Caller func(addresses []string) (workload.Caller, error)
	// Open opens another load than that; nil for jepsen/workload with the workers above. The rig closes it.
	Open func(context.Context, *Rig) (Load, error)
	// History is told what is done to the cluster, as the checker of progress reads it; nil for none.
	History *history.Recorder
	// Needs are those of the faults that will be done. Where the machine cannot give them, Start says what Missing says.
	Needs Needs
	// Size is how many nodes there are: 3 when 0, 5 at least when a fault needs them.
	Size int
	// Next is the server of the next release, for faults that need it; built when empty.
	Next string
	// Hold is how long a fault is in force at least; 1 s when 0.
	Hold time.Duration
	// Vault says that there is a vault for archives beside the cluster. It fails and lies while the load works.
	Vault bool
	// Secure turns on TLS, an API key and encryption at rest. It does not apply to a Caller.
	Secure bool
	// Args are more arguments of every node.
	Args []string
	// Logf tells what happens; it may be nil.
	Logf func(format string, args ...any)
}

// Rig is a cluster under load.
type Rig struct {
	Cluster *cluster.Cluster
	Load    Load

	config  Config
	network cluster.Network
	// security is nil unless the configuration is Secure.
	security *cluster.Security
	// writing leaves nodes alone that do not answer, as clients do that want to get on; reading asks them all the same.
	writing, reading *client.Client
	stop             func() error
	// vault is nil when there is none; calm ends its moods, nil when it has none.
	vault *cluster.Vault
	calm  func() error
	// apart are the folders that were made on the disks of the config.
	apart []string
	// small are the disks that can be filled.
	small []*os.File
	// disks are those that can lose power, by the numbers of their nodes.
	disks map[int]*faultfs.Disk
	// lost says how many faults have cut a way.
	lost map[way]int
	// out are the nodes that take no part now.
	out []*cluster.Node
	// proven counts the harms that were in force.
	proven int
}

// Start founds a cluster and opens a load, which does not work yet.
func Start(ctx context.Context, config Config) (*Rig, error) {
	if err := config.Needs.Missing(); err != nil {
		return nil, err
	}
	config.Size, config.Hold = cmp.Or(config.Size, 3), cmp.Or(config.Hold, time.Second)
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
	r := &Rig{config: config, network: cluster.Loopback{}, disks: make(map[int]*faultfs.Disk), lost: make(map[way]int)}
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
	calls.Attempt, calls.Shun = time.Second, 3*time.Second
	r.writing = client.New(calls)
	if err := r.found(ctx); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

// disk makes the disk of a node's folder that is needed: a small one, one that can lose power, or both.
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

func (r *Rig) found(ctx context.Context) (err error) {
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

// openWorkload opens the load that a rig has when nobody asks for another.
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

// To is the service at one node, for calls that are sent once.
func (r *Rig) To(address string) (graphgrpc.MemoryGraphServiceClient, error) {
	return r.reading.To(address)
}

// Connect is the connection to one node, for the services beside that.
func (r *Rig) Connect(address string) (grpc.ClientConnInterface, error) {
	return r.reading.Connect(address)
}

// Security returns the nodes' secrets, or nil unless the configuration is Secure.
func (r *Rig) Security() *cluster.Security { return r.security }

// StartClient starts a command in the clients' network, from which it reaches the nodes.
func (r *Rig) StartClient(cmd *exec.Cmd) error { return r.network.Start(cmd, cluster.Client) }

// Reopen closes the load and opens another, which has a history of its own.
func (r *Rig) Reopen(ctx context.Context, into *history.Recorder, open func(context.Context, *Rig) (Load, error)) error {
	r.Load.Close()
	load, err := open(ctx, r)
	if err != nil {
		return err
	}
	r.Load, r.config.History, r.proven = load, into, 0
	return nil
}

// Work lets the load work until the next Settle.
func (r *Rig) Work(ctx context.Context) {
	r.stop = r.Load.Start(ctx)
	if r.vault != nil {
		r.calm = r.upsetVault(ctx)
	}
}

// Settle ends the load, waits until the cluster is whole, and compares everything on all nodes.
func (r *Rig) Settle(ctx context.Context) error {
	if err := r.Rest(ctx); err != nil {
		return err
	}
	return r.Load.Verify(ctx)
}

// Rest ends the load, waits until the cluster is whole, and compares the digests of all nodes.
func (r *Rig) Rest(ctx context.Context) error {
	if r.stop != nil {
		err := r.stop()
		r.stop = nil
		if err != nil {
			return err
		}
	}
	if err := r.settleVault(ctx); err != nil {
		return err
	}
	if err := r.Whole(ctx); err != nil {
		return err
	}
	if err := r.tidy(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	return r.Cluster.AwaitSameDigest(ctx)
}

// Close kills what is left. A load that works still is ended; what it has to say is for Settle.
func (r *Rig) Close() error {
	if r.stop != nil {
		_ = r.stop()
	}
	if r.Load != nil {
		r.Load.Close()
	}
	errs := []error{r.writing.Close(), r.reading.Close(), r.Cluster.Kill()}
	errs = append(errs, r.closeVault(), r.closeDisks(), r.network.Close())
	return errors.Join(errs...)
}

// Proven is how many harms were in force so far. A fault may be several.
func (r *Rig) Proven() int { return r.proven }

// Keep writes what the nodes printed into the rig's folder.
func (r *Rig) Keep() error { return r.Cluster.KeepLogs() }

func (r *Rig) logf(format string, args ...any) {
	if r.config.Logf != nil {
		r.config.Logf(format, args...)
	}
}

// gap waits for the first write after the moment and says how long that took.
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

// leader waits for one that all nodes agree on which take part.
func (r *Rig) leader(ctx context.Context) (*cluster.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	return r.Cluster.AwaitLeader(ctx, r.well()...)
}

// well are the nodes that take part.
func (r *Rig) well() []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(r.Cluster.Nodes), func(node *cluster.Node) bool { return slices.Contains(r.out, node) })
}

// longestGap is the longest time without an acknowledged write that touches the time between two moments.
func (r *Rig) longestGap(ctx context.Context, from, to time.Time) (time.Duration, error) {
	if _, err := r.gap(ctx, to); err != nil {
		return 0, err
	}
	return r.Load.LongestGap(from, to), nil
}

// awaitOther waits until a node no longer leads. Without a majority nobody does.
func (r *Rig) awaitOther(ctx context.Context, node *cluster.Node) error {
	if !r.majority() {
		return nil
	}
	return r.ask(ctx, "another node leads than "+node.Name(), func(ctx context.Context) (bool, error) {
		now, err := r.leader(ctx)
		return now != node && err == nil, err
	})
}

// ask asks until the claim holds.
func (r *Rig) ask(ctx context.Context, claim string, holds func(context.Context) (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	for {
		yes, err := holds(ctx)
		if yes && err == nil {
			return nil
		}
		if ended := workload.Pause(ctx, askAgain); ended != nil {
			return fmt.Errorf("wait until %s: %w", claim, errors.Join(ended, err))
		}
	}
}

// ErrNoMount says why a test that fills disks cannot run on this machine.
var ErrNoMount = errors.New("a small file system can be mounted only by root, on Linux")

var errNone = errors.New("nothing wrong was seen")
