package doctor

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

const (
	// fsyncSamples are timed, unless they take longer than fsyncDuration.
	fsyncSamples  = 100
	fsyncDuration = 2 * time.Second
	// slowFsync is the 99th percentile above which the disk dominates write latency. Each commit syncs twice.
	slowFsync = 10 * time.Millisecond
	// nearlyFull is the share of a limit above which a running node gets a warning.
	nearlyFull = 0.9
)

func (d *doctor) descriptors(context.Context) []Finding {
	const raise = "raise the limit to 65536: LimitNOFILE in the systemd unit, or ulimit -n"
	limit, whose := process.OpenFileLimit(), "this shell"
	if n := int(d.node.metrics["process_max_fds"]); n > 0 {
		limit, whose = n, "the running node"
		if open := d.node.metrics["process_open_fds"]; open > nearlyFull*float64(n) {
			return one(found(Warn, "the running node has %.0f of %d files open", open, n).fix(raise))
		}
	}
	if limit == 0 {
		return one(found(Skipped, "this system reports no limit on open files"))
	}
	clients, err := server.MaxClientConnections(limit, d.Config.Peers.Enabled())
	if err != nil {
		return one(found(Fail, "%s may open only %d files, too few to start", whose, limit).fix(raise))
	}
	if wanted := d.Config.API(nil).MaxConnections; clients < wanted {
		return one(found(Warn, "%s may open %d files, enough for %d of the %d connections of --max-connections", whose, limit, clients, wanted).
			fix(raise + "; or lower --max-connections"))
	}
	return one(found(OK, "%s may open %d files", whose, limit))
}

func (d *doctor) memory(context.Context) []Finding {
	return one(checkMemory(d.Config.Memory(), config.CgroupMemoryLimit(), physicalMemory(), d.node.metrics["process_resident_memory_bytes"]))
}

// checkMemory compares the server's plan with the cgroup's limit and the machine's memory, in bytes; 0 means unknown.
func checkMemory(plan config.MemoryPlan, cgroup, physical int64, resident float64) Finding {
	const unlimitedUse = 1 << 30 // what a busy node without a limit may reach
	planned, size := int64(plan.Total), func(n int64) string { return render.Bytes(uint64(max(n, 0))) }
	switch {
	case cgroup > 0 && planned > cgroup:
		return found(Fail, "the server is sized for %s, but its cgroup allows %s", size(planned), size(cgroup)).
			fix("raise the cgroup's limit, or lower --memory")
	case physical > 0 && plan.Source == "--memory" && planned > physical:
		return found(Fail, "--memory is %s, but the machine has %s", size(planned), size(physical)).fix("lower --memory")
	case planned == 0 && physical > 0 && physical < unlimitedUse:
		return found(Warn, "without a limit the server may use more than the machine's %s", size(physical)).fix("set --memory")
	case planned == 0:
		return found(OK, "no limit; the store cache has %s, and --memory can enlarge it", size(int64(plan.Cache)))
	case resident > float64(planned):
		return found(Warn, "the running node uses %s, more than its %s", size(int64(resident)), size(planned)).
			fix("raise --memory, or lower --max-connections and --plugin-memory")
	}
	return found(OK, "%s from %s; the store cache has %s", size(planned), plan.Source, size(int64(plan.Cache)))
}

// data finds what would stop the node from opening its data directory, as far as the directory's identity shows it.
func (d *doctor) data(context.Context) []Finding {
	dir := identity.Folder(d.Config.DataDir)
	meta, err := identity.Load(dir)
	if errors.Is(err, identity.ErrNone) || errors.Is(err, fs.ErrNotExist) {
		return one(found(OK, "%s holds no node yet", dir))
	}
	if err != nil {
		return one(found(Fail, "%v", err).fix("run as the server's user and check --data-dir; if the directory is corrupt, replace the node"))
	}
	if err := identity.CheckKeys(dir, d.Config.Encryption.Keys); err != nil {
		return one(found(Fail, "%v", err).fix("add that key to --encryption-key-file"))
	}
	return one(found(OK, "%s holds node %s", dir, meta.NodeID))
}

// existingDir returns the data directory, or the nearest ancestor that exists.
func (d *doctor) existingDir() string {
	dir := d.Config.DataDir
	for {
		if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || dir == filepath.Dir(dir) {
			return dir
		}
		dir = filepath.Dir(dir)
	}
}

func (d *doctor) disk(context.Context) []Finding {
	const free = "free some space, grow the disk, or lower --disk-reserve"
	guard, err := reserve.New(reserve.Options{Folder: d.existingDir(), Bytes: d.Config.Node(nil, nil).DiskReserve})
	if err != nil {
		return one(found(Fail, "%v", err).fix("run as the server's user, and check --data-dir"))
	}
	s := guard.State()
	f := found(OK, "%s free in %s; writes stop below %s", render.Bytes(s.Free), s.Folder, render.Bytes(s.Reserve))
	if s.Free < s.Reserve {
		f.Status, f.Fix = Fail, free
	} else if s.Free/2 < s.Reserve {
		f.Status, f.Fix = Warn, free
	}
	return one(f)
}

func (d *doctor) fsync(ctx context.Context) []Finding {
	samples, err := timeFsyncs(ctx, d.existingDir())
	if err != nil {
		return one(found(Fail, "cannot write to the data directory: %v", err).
			fix("run as the server's user, and make --data-dir a directory that it owns"))
	}
	return one(checkFsync(samples))
}

func checkFsync(samples []time.Duration) Finding {
	slices.Sort(samples)
	median, p99 := samples[len(samples)/2], samples[(len(samples)*99+99)/100-1]
	f := found(OK, "median %v, p99 %v over %s of 4 KiB", median.Round(time.Microsecond), p99.Round(time.Microsecond),
		plural.Count(len(samples), "write"))
	if p99 > slowFsync {
		f.Status = Warn
		return f.fix("every write waits for the disk: use an SSD with a p99 below %v, and keep other writers off it", slowFsync)
	}
	return f
}

// timeFsyncs appends to a temporary file in dir, and returns at least one duration of a write and its sync.
func timeFsyncs(ctx context.Context, dir string) (samples []time.Duration, err error) {
	file, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return nil, err
	}
	// Where an open file can be removed, an interrupt leaves nothing behind.
	if os.Remove(file.Name()) != nil {
		defer func() { err = errors.Join(err, os.Remove(file.Name())) }()
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	block := make([]byte, 4<<10)
	end := time.Now().Add(fsyncDuration)
	wantsMore := func() bool { return len(samples) < fsyncSamples && time.Now().Before(end) && ctx.Err() == nil }
	for len(samples) == 0 || wantsMore() {
		start := time.Now()
		if _, err := file.Write(block); err != nil {
			return nil, err
		}
		if err := file.Sync(); err != nil {
			return nil, err
		}
		samples = append(samples, time.Since(start))
	}
	return samples, nil
}
