package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Config configures a run.
type Config struct {
	// Binary is the server.
	Binary string
	// Folder is the root of a dedicated file system. It holds the data and a filler file.
	Folder string
	// Reserve is how many bytes the server keeps free. With 0, the file system itself rejects writes.
	Reserve uint64
	// Seed determines the load and the timing.
	Seed uint64
	// Rounds is how often the disk is filled, Writers the number of concurrent writers.
	Rounds, Writers int
	// Args are appended to the server's arguments.
	Args []string
	// Free returns the free space in Folder.
	Free func() (uint64, error)
}

// Report counts what a run did.
type Report struct {
	Acknowledged, Refused      int
	Filled, KilledFull, Killed int
	// Ended counts the times that the server exited because its store ran out of space.
	Ended int
}

const (
	mib = 1 << 20
	// The bounds of the free space that is left for the writers of a round.
	leastLeft, mostLeft = 2 * mib, 12 * mib
	// How long a change may take to become visible.
	stateTimeout = 5 * time.Minute
	pollInterval = 50 * time.Millisecond
)

type run struct {
	config  Config
	random  *rand.Rand
	node    *cluster.Node
	conn    *grpc.ClientConn
	client  graphgrpc.MemoryGraphServiceClient
	writers []*oracle.Writer
	refused atomic.Int64
	report  Report
}

// Run fills the disk until the rounds are over. Its error names the seed and what was wrong.
func Run(ctx context.Context, config Config) (Report, error) {
	args := append(slices.Clone(config.Args), "--disk-reserve", fmt.Sprint(config.Reserve))
	r := &run{
		config: config, random: rand.New(rand.NewPCG(config.Seed, 1)),
		node: cluster.New(cluster.Options{Binary: config.Binary, DataDir: filepath.Join(config.Folder, "data"), Args: args}),
	}
	r.writers = oracle.NewWriters(config.Seed, config.Writers, oracle.Bulk)
	err := r.all(ctx)
	for _, w := range r.writers {
		r.report.Acknowledged += w.Acknowledged
	}
	r.report.Refused = int(r.refused.Load())
	if err != nil {
		err = fmt.Errorf("seed %d, filled %d times: %w\nserver printed:\n%s", config.Seed, r.report.Filled, err, r.node.Logs())
	}
	return r.report, errors.Join(err, r.hangUp(), r.node.Kill())
}

func (r *run) all(ctx context.Context) error {
	if err := r.start(ctx); err != nil {
		return err
	}
	for i := range r.config.Rounds {
		if err := r.round(ctx); err != nil {
			return fmt.Errorf("round %d: %w", i, err)
		}
	}
	if err := r.hangUp(); err != nil {
		return err
	}
	if err := r.node.Stop(ctx); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.verify(ctx); err != nil {
		return fmt.Errorf("after a graceful restart: %w", err)
	}
	return errors.Join(r.hangUp(), r.node.Stop(ctx))
}

// round fills the disk, checks the server, possibly kills it, frees space and resumes writing.
func (r *run) round(ctx context.Context) error {
	left := leastLeft + r.random.Uint64N(mostLeft-leastLeft)
	if err := r.fill(r.config.Reserve + left); err != nil {
		return err
	}
	r.report.Filled++
	if err := r.writeUntilRefused(ctx); err != nil {
		return err
	}
	if err := r.unlessEnded(ctx, r.whileFull); err != nil {
		return fmt.Errorf("on the full disk: %w", err)
	}
	if err := os.Remove(r.filler()); err != nil {
		return err
	}
	if err := r.unlessEnded(ctx, r.recover); err != nil {
		return fmt.Errorf("with room again: %w", err)
	}
	if r.conn == nil { // the server exited late
		if err := r.recover(ctx); err != nil {
			return fmt.Errorf("started with room again: %w", err)
		}
	}
	return r.perhapsKill(ctx)
}

// unlessEnded runs do, and tolerates its failure if the server has exited for lack of space. A server without a reserve
// may do so at any time, because its store writes in the background.
func (r *run) unlessEnded(ctx context.Context, do func(context.Context) error) error {
	err := do(ctx)
	if err == nil || r.conn == nil {
		return err
	}
	if ended, why := r.hasEnded(ctx); ended || why != nil {
		return why
	}
	return err
}

// whileFull checks that reads still work and that the full disk is reported. Only a server without a reserve may exit
// instead. One with a reserve is killed half of the time, and must start on the full disk.
func (r *run) whileFull(ctx context.Context) error {
	if ended, err := r.hasEnded(ctx); ended || err != nil {
		return err
	}
	if err := r.shows(ctx, true); err != nil {
		return err
	}
	if err := r.verify(ctx); err != nil {
		return err
	}
	if r.config.Reserve == 0 {
		return nil
	}
	if r.random.IntN(2) == 0 {
		return nil
	}
	r.report.KilledFull++
	if err := r.crash(); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	if err := r.refill(); err != nil {
		return err
	}
	if err := r.shows(ctx, true); err != nil {
		return err
	}
	return r.verify(ctx)
}

// hasEnded waits briefly for a server that is exiting for lack of space, and checks that it reports the cause.
func (r *run) hasEnded(ctx context.Context) (bool, error) {
	if r.config.Reserve > 0 || !r.goingDown(ctx) {
		return false, nil
	}
	select {
	case <-r.node.Exited():
	case <-time.After(stateTimeout):
		return false, errors.New("server is going down and does not end")
	case <-ctx.Done():
		return false, ctx.Err()
	}
	logs := r.node.Logs()
	r.report.Ended++
	if !strings.Contains(logs, "no space left on device") || !strings.Contains(logs, r.node.DataDir()) {
		return true, errors.New("server ended on a full disk and did not say so")
	}
	return true, errors.Join(r.hangUp(), r.node.Kill())
}

// goingDown reports whether the health check fails. A failing server reports that at once, before it exits.
func (r *run) goingDown(ctx context.Context) bool {
	code, _, err := receive.Page(ctx, r.node.MetricsAddress(), "/health")
	return err != nil || code != http.StatusOK
}

// writeUntilError runs each writer until a write of its own fails, calls meanwhile, and returns the writers' errors.
func (r *run) writeUntilError(ctx context.Context, meanwhile func()) []error {
	errs := make([]error, len(r.writers))
	var writing sync.WaitGroup
	for i, w := range r.writers {
		writing.Go(func() {
			for errs[i] == nil {
				errs[i] = r.write(ctx, w)
			}
		})
	}
	meanwhile()
	writing.Wait()
	return errs
}

// writeUntilRefused runs all writers until each is refused, or the server has exited.
func (r *run) writeUntilRefused(ctx context.Context) error {
	for i, err := range r.writeUntilError(ctx, func() {}) {
		if !errors.Is(err, errRefused) && (r.config.Reserve > 0 || !oracle.Indeterminate(err)) {
			return fmt.Errorf("writer %d: %w", i, err)
		}
	}
	return nil
}

// recover waits until writes are accepted, and resolves the indeterminate ones.
func (r *run) recover(ctx context.Context) error {
	if r.conn == nil {
		if err := r.start(ctx); err != nil {
			return err
		}
	}
	if err := r.shows(ctx, false); err != nil {
		return err
	}
	for _, w := range r.writers {
		if err := r.write(ctx, w); err != nil {
			return err
		}
	}
	return r.verify(ctx)
}

// perhapsKill runs the writers briefly and kills the server under that load, in half of the rounds.
func (r *run) perhapsKill(ctx context.Context) error {
	if r.random.IntN(2) == 0 {
		return nil
	}
	r.report.Killed++
	moment := time.After(time.Duration(50+r.random.IntN(400)) * time.Millisecond)
	var killed error
	errs := r.writeUntilError(ctx, func() {
		<-moment
		killed = r.node.Kill()
	})
	for i := range errs {
		if !oracle.Indeterminate(errs[i]) && !errors.Is(errs[i], errRefused) {
			return fmt.Errorf("writer %d when the server was killed: %w", i, errs[i])
		}
	}
	if err := errors.Join(killed, r.hangUp()); err != nil {
		return err
	}
	if err := r.start(ctx); err != nil {
		return err
	}
	return r.recover(ctx)
}

func (r *run) verify(ctx context.Context) error {
	return oracle.Verifier{Graph: r.client, Writers: r.writers}.Records(ctx)
}

// shows waits until health and metrics report the expected state: refusing writes, or accepting them.
func (r *run) shows(ctx context.Context, refusing bool) error {
	deadline := time.Now().Add(stateTimeout)
	for {
		code, health, err := receive.Page(ctx, r.node.MetricsAddress(), "/health")
		if err != nil {
			return err
		}
		_, metrics, err := receive.Page(ctx, r.node.MetricsAddress(), "/metrics")
		if err != nil {
			return err
		}
		gauge := "memory_graph_disk_refusing 0\n"
		if refusing {
			gauge = "memory_graph_disk_refusing 1\n"
		}
		if code == http.StatusOK && strings.Contains(health, r.node.DataDir()) == refusing && strings.Contains(metrics, gauge) {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("want refusing %t to show, health is %d %s", refusing, code, health)
		}
		if err := workload.Pause(ctx, pollInterval); err != nil {
			return err
		}
	}
}

func (r *run) start(ctx context.Context) (err error) {
	if err := r.node.Start(ctx); err != nil {
		return err
	}
	if r.conn, err = r.node.Dial(); err != nil {
		return err
	}
	r.client = rawcall.NewClient(r.conn)
	return nil
}

func (r *run) crash() error { return errors.Join(r.node.Kill(), r.hangUp()) }

func (r *run) hangUp() error {
	if r.conn == nil {
		return nil
	}
	err := r.conn.Close()
	r.conn = nil
	return err
}

func (r *run) filler() string { return filepath.Join(r.config.Folder, "filler") }

// fill writes a filler file that leaves the given number of bytes free.
func (r *run) fill(left uint64) error {
	free, err := r.config.Free()
	if err != nil {
		return err
	}
	if free < left {
		return fmt.Errorf("only %d bytes are free before anything is filled, want %d: the file system is too small", free, left)
	}
	f, err := os.OpenFile(r.filler(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, zeros{}, int64(free-left))
	return errors.Join(err, f.Close())
}

// refill fills the disk again if a restart has freed the reserve, as it may by deleting the files of an unfinished flush.
func (r *run) refill() error {
	free, err := r.config.Free()
	if err != nil || free < r.config.Reserve {
		return err
	}
	return r.fill(r.config.Reserve / 4 * 3)
}

// zeros is an endless reader of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}
