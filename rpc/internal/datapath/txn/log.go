package txn

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// Log is the replicated log, as the server needs it.
type Log interface {
	// Propose appends an encoded command to the log and waits until this node has applied it. A command that breaks a
	// rule is a result, not an error. An error, preferably a *LogError, means that no result is known. Proposing a
	// command again is safe: its request id makes it take effect once.
	Propose(ctx context.Context, command []byte) (fsm.Result, error)
	// Barrier is the read index. With a staleness of 0 it waits until this node has applied every write that was
	// acknowledged, on any node, before the call. Otherwise it waits for those acknowledged more than staleness ago.
	Barrier(ctx context.Context, staleness time.Duration) error
	// Ready returns nil if this node can serve in its role, and otherwise the reason.
	Ready() error
}

// LogKind classifies why the log returned no result.
type LogKind int

// The kinds.
const (
	// NoLeader means that there is no leader, or that leadership was lost. Retry.
	NoLeader LogKind = iota + 1
	// Overloaded means that too many proposals are queued. Retry later.
	Overloaded
	// DiskReserve means that the node is out of disk space and refuses writes.
	DiskReserve
	// Stopping means that this node is shutting down.
	Stopping
	// Quarantined means that the state of this node has diverged from the others. Retry on another node.
	Quarantined
	// Removed means that this node is no longer a member of its cluster. Retry on another node.
	Removed
	// Interrupted means that the caller's context ended. Err wraps the context's error.
	Interrupted
	// ClusterMismatch means that this node was restored as a new cluster but is configured to join another one.
	ClusterMismatch
)

// LogError says why the log returned no result.
type LogError struct {
	Kind LogKind
	// NotProposed marks a definite failure: the command is not in the log and never will be. If it is false, the
	// outcome is indeterminate and the command may still take effect.
	NotProposed bool
	// RetryAfter is the delay before a retry. 0 selects the default for the kind.
	RetryAfter time.Duration
	Err        error
}

func (e *LogError) Error() string { return e.Err.Error() }

func (e *LogError) Unwrap() error { return e.Err }

// shortLeaderWait is how long a call waits for a leader on a node that has already lost leader contact. An election may
// be about to finish.
const shortLeaderWait = time.Second

// leaderRetryDelay prevents a busy loop when the log returns NoLeader immediately.
const leaderRetryDelay = 20 * time.Millisecond

// RetryUntilLeader runs op, a request to the log, and retries it while there is no leader. It returns NoLeader only
// after Config.LeaderTimeout without one. A slow log is not an error: while there is a leader, only ctx limits the
// wait. The error has NotProposed set only if every attempt had.
func (e *Engine) RetryUntilLeader(ctx context.Context, op func(context.Context) error) error {
	defer admission.Yield(ctx)()
	notProposed := true
	noLeaderSince := time.Now()
	if e.HasLeaderContact != nil && e.HasLeaderContact().Err() != nil {
		noLeaderSince = noLeaderSince.Add(shortLeaderWait - e.LeaderTimeout) // the node has already waited that long
	}
	isSlow := false
	for {
		attempt, cancel := context.WithDeadline(ctx, noLeaderSince.Add(e.LeaderTimeout))
		start := time.Now()
		err := op(attempt)
		if err == nil {
			admission.ObserveRoundTrip(ctx, time.Since(start))
		}
		timedOut := attempt.Err() != nil
		cancel()
		log, isLogError := errors.AsType[*LogError](err)
		if !isLogError {
			return err
		}
		notProposed = notProposed && log.NotProposed
		// The leader may report that the deadline has passed before it passes on this node.
		timedOut = timedOut || log.Kind == Interrupted && log.NotProposed
		slowAttemptInLog := isSlow && !notProposed
		switch {
		case ctx.Err() != nil && log.Kind == Interrupted && errors.Is(log.Err, ctx.Err()):
			return &LogError{Kind: Interrupted, NotProposed: notProposed, Err: log.Err}
		case ctx.Err() != nil: // keep the log's error: it says what the call was waiting for
			return &LogError{Kind: Interrupted, NotProposed: notProposed, Err: fmt.Errorf("%w: %w", ctx.Err(), err)}
		case timedOut && log.Kind == Interrupted && e.Log.Ready() == nil:
			noLeaderSince = time.Now()
			isSlow = true
		case timedOut && (log.Kind == NoLeader || log.Kind == Interrupted):
			return e.noLeaderError(notProposed)
		case log.Kind == NoLeader:
			sleep(ctx, leaderRetryDelay)
		case log.Kind == Overloaded && log.NotProposed && slowAttemptInLog:
			sleep(ctx, leaderRetryDelay) // the slow attempt is still in the log, so a refusal would be untrue
		default:
			return &LogError{Kind: log.Kind, NotProposed: notProposed, RetryAfter: log.RetryAfter, Err: log.Err}
		}
	}
}

// noLeaderError returns the error for a call that timed out waiting for a leader. If this node is not ready for another
// reason, it returns that. Otherwise it appends Config.Limit, which may be the cause.
func (e *Engine) noLeaderError(notProposed bool) error {
	var notReady *LogError
	if errors.As(e.Log.Ready(), &notReady) && notReady.Kind != NoLeader {
		return &LogError{Kind: notReady.Kind, NotProposed: notProposed, RetryAfter: notReady.RetryAfter, Err: notReady.Err}
	}
	err := fmt.Errorf("no leader for %v", e.LeaderTimeout)
	if e.Limit != nil {
		if limit := e.Limit(); limit != nil {
			err = fmt.Errorf("%w: %w", err, limit)
		}
	}
	return &LogError{Kind: NoLeader, NotProposed: notProposed, Err: err}
}

// sleep waits for d or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// Barrier waits until this node has applied every write that was acknowledged before the call, on any node.
func (e *Engine) Barrier(ctx context.Context) error {
	return e.RetryUntilLeader(ctx, func(ctx context.Context) error { return e.Log.Barrier(ctx, 0) })
}
