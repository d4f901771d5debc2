package depot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// ErrFaulty is wrapped by the error of Config.Verify if the backup is invalid. Any other error says nothing about the
// backup.
var ErrFaulty = errors.New("the backup failed verification")

const (
	// firstPause is the delay after a failure. It doubles with each further failure, up to the interval.
	firstPause = time.Minute
	// faultyShare divides the interval to give the minimum delay after an invalid backup, because each such backup
	// stays in the repository until a good one follows.
	faultyShare = 4
	// staleAfter is the age at which an incomplete upload is removed. It exceeds the duration of any backup, because
	// another leader may still be uploading.
	staleAfter = 48 * time.Hour
)

// A State is the graph as of one revision.
type State struct {
	// Lineage is 8 hexadecimal digits.
	Lineage  string
	Revision uint64
	// Write writes a full backup of it.
	Write func(io.Writer) error
	Close func()
}

// Config configures a Keeper.
type Config struct {
	Depot *Depot
	// Freeze returns a snapshot of the current graph.
	Freeze func(context.Context) (State, error)
	// Verify reads a backup to its end and returns a one-line description of it.
	Verify func(context.Context, io.Reader) (string, error)
	// Interval is the age of the newest backup at which the next one is due.
	Interval time.Duration
	// Keep is how many backups are kept, and KeepAge for how long; 0 means no limit.
	Keep    int
	KeepAge time.Duration
	Logger  hclog.Logger
	// Verified is called with the newest good backup, and Failed with each failure. Both are required.
	Verified func(Backup)
	Failed   func()
	// OnResult receives the result of each scheduled attempt. It may be nil.
	OnResult func(error)
}

// A Keeper schedules backups, so that there is always a verified one that is younger than the interval.
//
// It counts, compares and deletes only the backups of its own graph's lineage. A cluster that was bootstrapped again,
// perhaps by mistake, therefore deletes no backup of the earlier graph.
type Keeper struct{ config Config }

// New returns a Keeper, which does nothing until Run.
func New(c Config) *Keeper { return &Keeper{c} }

// Run takes backups on schedule until ctx is done.
func (k *Keeper) Run(ctx context.Context) {
	var untilDue time.Duration
	jobs.Loop{
		Step: func(ctx context.Context) (more bool, err error) {
			untilDue, err = panics.Call(func() (time.Duration, error) { return k.round(ctx) })
			if err != nil && ctx.Err() == nil {
				k.config.Failed()
			}
			return false, err
		},
		Backoff: min(firstPause, k.config.Interval), MaxBackoff: k.config.Interval,
		Reschedule: func(planned time.Duration, err error) time.Duration {
			switch {
			case err == nil:
				return untilDue
			case errors.Is(err, ErrFaulty):
				return max(planned, k.config.Interval/faultyShare)
			}
			return planned
		},
		OnResult: k.config.OnResult, Logger: k.config.Logger, Level: hclog.Error, Message: "scheduled backup failed",
	}.Run(ctx)
}

// round takes a backup if one is due, and returns the time until the next one.
func (k *Keeper) round(ctx context.Context) (wait time.Duration, err error) {
	newest, err := k.newest(ctx)
	if err != nil {
		return 0, err
	}
	if newest.Verdict == Unverified {
		if err := k.verify(ctx, newest.Name); err != nil {
			return 0, err
		}
	}
	if err := k.prune(ctx, newest.Name); err != nil {
		return 0, err
	}
	if err := k.config.Depot.files.tidy(ctx, time.Now().Add(-staleAfter)); err != nil {
		k.config.Logger.Warn("could not remove incomplete backups", "error", err)
	}
	return min(k.config.Interval, max(0, time.Until(newest.Taken.Add(k.config.Interval)))), nil
}

// newest returns a sufficiently recent backup, and creates one if there is none. It also accepts an unverified one,
// left by a previous leader or a failed verification attempt.
func (k *Keeper) newest(ctx context.Context) (Backup, error) {
	state, err := k.config.Freeze(ctx)
	if err != nil {
		return Backup{}, fmt.Errorf("read the graph: %w", err)
	}
	defer state.Close()
	all, err := k.own(ctx, state.Lineage)
	if err != nil {
		return Backup{}, err
	}
	if n := len(all); n > 0 && all[n-1].Verdict != Faulty && time.Since(all[n-1].Taken) < k.config.Interval {
		return all[n-1], nil
	}
	taken := time.Now().Truncate(time.Second)
	b := Backup{Name: nameOf(taken, state.Lineage, state.Revision), Taken: taken, Lineage: state.Lineage, Revision: state.Revision, Verdict: Unverified}
	return b, k.config.Depot.write(ctx, b.Name, state.Write)
}

// own returns the backups of a lineage, oldest first. It omits those dated far in the future, which would postpone all
// backups until then.
func (k *Keeper) own(ctx context.Context, lineage string) ([]Backup, error) {
	all, err := k.config.Depot.List(ctx)
	latest := time.Now().Add(k.config.Interval)
	return slices.DeleteFunc(all, func(b Backup) bool { return b.Lineage != lineage || b.Taken.After(latest) }), err
}

// verify reads a backup back in a separate request.
func (k *Keeper) verify(ctx context.Context, name string) (err error) {
	in, err := k.config.Depot.Read(ctx, name)
	if err != nil {
		return err
	}
	what, err := k.config.Verify(ctx, in)
	err = errors.Join(err, in.Close())
	switch {
	case errors.Is(err, ErrFaulty):
		return errors.Join(fmt.Errorf("verify backup %s: %w", name, err), k.config.Depot.mark(ctx, name, faultyMark, err.Error()))
	case err != nil:
		return fmt.Errorf("verify backup %s: %w", name, err)
	}
	k.config.Logger.Info("backup completed", "backup", name, "verified", what)
	return k.config.Depot.mark(ctx, name, goodMark, what)
}

// prune deletes backups that are too many or too old, now that the newest one is known to be good.
func (k *Keeper) prune(ctx context.Context, newest string) error {
	known, _ := parseName(newest)
	all, err := k.own(ctx, known.Lineage)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all, func(b Backup) bool { return b.Name == newest && b.Verdict == Good }) {
		return fmt.Errorf("verified backup %s is missing: older backups are not deleted", newest)
	}
	newer := 0
	for _, b := range slices.Backward(all) {
		switch {
		case b.Name == newest:
			k.config.Verified(b)
			newer++
			continue
		case b.Verdict == Faulty: // a better backup exists
		case k.config.Keep > 0 && newer >= k.config.Keep, k.config.KeepAge > 0 && time.Since(b.Taken) > k.config.KeepAge:
		default:
			newer++
			continue
		}
		if err := k.config.Depot.remove(ctx, b.Name); err != nil {
			return err
		}
		k.config.Logger.Info("deleted an old backup", "backup", b.Name)
	}
	return nil
}
