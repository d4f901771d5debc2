package crash

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// ImportConfig configures a test that kills a server during imports.
type ImportConfig struct {
	// Binary is the server and its client. Folder holds one data directory per round.
	Binary, Folder string
	// Paths are the files to import.
	Paths []string
	// Seed determines the concurrent load and the crash times.
	Seed uint64
	// Rounds is the number of imports, each of which is killed at least once. If no crash has interrupted an import by
	// then, up to four times as many are run. Writers is the number of concurrent writers.
	Rounds, Writers int
	// Logf logs progress; it may be nil.
	Logf func(format string, args ...any)
}

// ImportReport counts what a run of imports did.
type ImportReport struct {
	Rounds, Crashes int
	// Partial counts the crashes that left a partial import.
	Partial int
	// Records counts the records of one import. Seen counts those whose events a subscriber received before a crash,
	// over all rounds.
	Records, Seen int
	// The concurrent single writes that were acknowledged, and those whose outcome was at first unknown.
	Acknowledged, Unknown int
	Checks                int
}

var (
	errImport = errors.New("import did not come to what it should")
	errCheck  = errors.New("check of the folder")
)

// maxCrashes is the most times that one import is killed.
const maxCrashes = 3

// snapshotting returns arguments that make a server flush its store every few entries, and keep its whole log for
// replay.
func snapshotting() []string {
	return []string{"--snapshot-threshold", "4", "--snapshot-interval", "20ms"}
}

// importRun is the state of a run.
type importRun struct {
	config ImportConfig
	random *rand.Rand
	report ImportReport
	// reference is the result of an import without a crash, and took is its duration.
	reference records
	took      time.Duration
}

// RunImports kills servers during imports until the rounds are over. Its error names the seed, the round and what is wrong.
func RunImports(ctx context.Context, config ImportConfig) (ImportReport, error) {
	r := &importRun{config: config, random: rand.New(rand.NewPCG(config.Seed, 1))}
	if err := r.importReference(ctx); err != nil {
		return r.report, fmt.Errorf("import without a crash: %w", err)
	}
	inTheMiddle := func() bool { return r.report.Partial > 0 && r.report.Seen > 0 }
	for r.report.Rounds < config.Rounds || !inTheMiddle() && r.report.Rounds < 4*config.Rounds {
		if inTheMiddle() && budget.Spent(ctx) {
			break
		}
		r.report.Rounds++
		if err := r.round(ctx); err != nil {
			return r.report, fmt.Errorf("seed %d, round %d: %w", config.Seed, r.report.Rounds, err)
		}
	}
	return r.report, nil
}

func (r *importRun) folder(name string) string { return filepath.Join(r.config.Folder, name) }

// importReference imports once without a crash, and keeps the result as the reference.
func (r *importRun) importReference(ctx context.Context) (err error) {
	life := r.newLife("reference", nil)
	defer func() { err = errors.Join(err, life.end()) }()
	if err := life.node.Start(ctx); err != nil {
		return err
	}
	began := time.Now()
	if err := r.imports(ctx, life.node.Address()); err != nil {
		return err
	}
	r.took = time.Since(began)
	if r.reference, err = life.read(ctx); err != nil {
		return err
	}
	r.report.Records = len(r.reference)
	if err := life.node.Stop(ctx); err != nil {
		return err
	}
	return r.check(ctx, life.node.DataDir())
}

// imports runs the import command until it exits.
func (r *importRun) imports(ctx context.Context, address string) error {
	args := append([]string{"import", "--address", address}, r.config.Paths...)
	out, err := exec.CommandContext(ctx, r.config.Binary, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("memory-graph %q: %w\n%s", args, err, out)
	}
	return nil
}

// check runs `memory-graph check --replay` on a data directory that is not in use.
func (r *importRun) check(ctx context.Context, folder string) error {
	r.report.Checks++
	out, err := exec.CommandContext(ctx, r.config.Binary, "check", "--data-dir", folder, "--replay", "-o", "json", "--scratch", r.config.Folder).Output()
	var result struct {
		Total          int             `json:"total_findings"`
		Findings       json.RawMessage `json:"findings"`
		Replay         string          `json:"replay"`
		Digest         string          `json:"digest"`
		ReplayedDigest string          `json:"replayed_digest"`
		Applied        uint64          `json:"applied"`
		Replayed       uint64          `json:"replayed"`
	}
	parsing := json.Unmarshal(out, &result)
	isClean := result.Total == 0 && result.Replay == "the same state"
	if err != nil || parsing != nil || !isClean {
		return fmt.Errorf("%w %s: %w\n%s", errCheck, folder, errors.Join(err, parsing, errReplay(result.Replay)), out)
	}
	if result.Applied == result.Replayed && result.Digest != result.ReplayedDigest {
		return fmt.Errorf("%w %s: digest %s, replayed %s", errCheck, folder, result.Digest, result.ReplayedDigest)
	}
	return nil
}

func errReplay(outcome string) error { return fmt.Errorf("replay gives %q", outcome) }

// round imports into an empty data directory with crashes, verifies the data after each, and completes the import.
func (r *importRun) round(ctx context.Context) (err error) {
	writers := oracle.NewWriters(r.config.Seed+uint64(r.report.Rounds)<<8, r.config.Writers, oracle.GraphAndCalls)
	life := r.newLife(fmt.Sprint("round-", r.report.Rounds), writers)
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w\nserver printed:\n%s", err, life.node.Logs())
		}
		for _, w := range writers {
			r.report.Acknowledged += w.Acknowledged
		}
		r.report.Unknown += life.unknown
		err = errors.Join(err, life.end())
	}()
	for range 1 + r.random.IntN(maxCrashes) {
		if err := r.crash(ctx, life); err != nil {
			return err
		}
	}
	return r.complete(ctx, life)
}

// crash starts the server, an import, the writers and a subscriber. It kills the server at a random time, and verifies
// the data.
func (r *importRun) crash(ctx context.Context, l *life) error {
	if err := l.node.Start(ctx); err != nil {
		return err
	}
	address := l.node.Address()
	var importing sync.WaitGroup
	err := l.killUnderLoad(ctx, func() {
		imported := make(chan struct{})
		importing.Go(func() {
			defer close(imported)
			_ = r.imports(ctx, address) // it fails when the server is killed
		})
		r.awaitCrashTime(ctx, l, imported)
		r.report.Crashes++
	})
	importing.Wait()
	if err != nil {
		return err
	}
	if err := r.check(ctx, l.node.DataDir()); err != nil {
		return fmt.Errorf("right after the crash: %w", err)
	}
	return r.inspect(ctx, l)
}

// awaitCrashTime waits until the server should be killed. One crash in four comes at a random time. The others wait
// until the subscriber has received part of the import, so that they interrupt it however fast it runs.
func (r *importRun) awaitCrashTime(ctx context.Context, l *life, imported <-chan struct{}) {
	if r.random.IntN(4) == 0 {
		_ = workload.Pause(ctx, time.Duration(r.random.Int64N(int64(r.took)*5/4+1)))
		return
	}
	// Context entries and system messages have no events, so only half of the missing records are counted on.
	enough := l.watcher.imported.Load() + 1 + r.random.Int64N(int64(max(1, (len(r.reference)-len(l.had))/2)))
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for l.watcher.imported.Load() < enough {
		select {
		case <-tick.C:
		case <-imported:
			return
		case <-ctx.Done():
			return
		}
	}
}

// inspect restarts the killed server and compares its data with the delivered events and the acknowledged writes.
func (r *importRun) inspect(ctx context.Context, l *life) error {
	if err := l.node.Start(ctx); err != nil {
		return err
	}
	got, err := l.verify(ctx, r)
	if err != nil {
		return fmt.Errorf("after a crash: %w", err)
	}
	if len(got) > 0 && len(got) < len(r.reference) {
		r.report.Partial++
	}
	seen, err := l.checkDelivered(got)
	r.report.Seen += seen
	if err != nil {
		return err
	}
	if err := l.kept(got); err != nil {
		return err
	}
	r.logf("round %d: %d of %d records after crash %d, %d were told",
		r.report.Rounds, len(got), len(r.reference), r.report.Crashes, seen)
	return l.node.Kill()
}

// complete repeats the import without a crash. The result must equal the reference, and a further import must add
// nothing.
func (r *importRun) complete(ctx context.Context, l *life) error {
	if err := l.node.Start(ctx); err != nil {
		return err
	}
	for range 2 {
		if err := r.imports(ctx, l.node.Address()); err != nil {
			return err
		}
		got, err := l.verify(ctx, r)
		if err == nil {
			err = l.kept(got)
		}
		if err != nil {
			return fmt.Errorf("after the import was completed: %w", err)
		}
		for name, want := range r.reference {
			if got[name].description != want.description {
				return fmt.Errorf("%w: %s is missing or unfinished after it was completed", errImport, name)
			}
		}
	}
	if err := l.node.Stop(ctx); err != nil {
		return err
	}
	return r.check(ctx, l.node.DataDir())
}

func (r *importRun) logf(format string, args ...any) {
	if r.config.Logf != nil {
		r.config.Logf(format, args...)
	}
}

func (r *importRun) newLife(name string, writers []*oracle.Writer) *life {
	return &life{
		node:    cluster.New(cluster.Options{Binary: r.config.Binary, DataDir: r.folder(name), Args: snapshotting()}),
		writers: writers, had: records{},
	}
}
