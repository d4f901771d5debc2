package erasure

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// The steps of a [logpb.Erasure].
const (
	deleting = logpb.ErasureStep_ERASURE_STEP_DELETING
	purging  = logpb.ErasureStep_ERASURE_STEP_PURGING
	done     = logpb.ErasureStep_ERASURE_STEP_DONE
)

// maxProblemBytes limits the stored text of the error that blocks an erasure.
const maxProblemBytes = 400

// A Graph is the part of the graph that an erasure needs, including the archives.
type Graph interface {
	// Version rises whenever the erasures may have changed. All returns the stored erasures.
	Version() uint64
	All() ([]*logpb.Erasure, error)
	// Save replaces the state of an erasure, and returns the state as stored.
	Save(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
	// Search lists the records that quote the subjects of some erasures of one tenant, and returns their next drafts.
	Search(context.Context, []*logpb.Erasure) ([]Draft, error)
	// Resolve completes an erasure before anything is deleted. It returns the next state of the erasure.
	Resolve(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
	// ProbeArchives succeeds once Resolve can be repeated for an erasure that awaits archives.
	ProbeArchives(context.Context, *logpb.Erasure) error
	// EraseParts erases single calls and spans, which it finds through the sessions of an erasure. It returns the next
	// state of the erasure.
	EraseParts(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
	// DeleteLive deletes what needs no vault, and reports whether nothing of that is left.
	DeleteLive(context.Context, *logpb.Erasure) (bool, error)
	// Delete deletes a session and its archives, if they exist.
	Delete(ctx context.Context, e *logpb.Erasure, s *logpb.ErasedSession) error
	// Gone reports whether all rows and archives of the sessions have been removed.
	Gone(ctx context.Context, e *logpb.Erasure) (bool, error)
	// EraseTraces removes ids from the events and idempotency records that refer to the sessions.
	EraseTraces(ctx context.Context, e *logpb.Erasure) error
	// CorrectDraft updates the draft in place after the last deletion, and stores the list of its undecided records.
	CorrectDraft(context.Context, *logpb.Erasure) error
	// Again replays erasures on a restored graph: it removes their sessions and records them for the worker to finish.
	Again(ctx context.Context, all []receipt.Receipt) error
	// Now returns the current position of the replicated state.
	Now() State
}

// A State identifies a position of the cluster's replicated state.
type State struct {
	// Index is the last applied log index.
	Index   uint64
	Digest  [32]byte
	Cluster string
	Lineage string
	// Revision is the current revision. Before is 0 for a graph that was never restored. Otherwise it is above every
	// revision from before the restore, and below those of other graphs restored from the same backup.
	Revision, Before uint64
	// Secret is the cluster's secret.
	Secret []byte
}

// A Member is one node of the cluster.
type Member struct {
	ID, Address string
	// Leads is true for the node on which the worker runs.
	Leads bool
}

// Members are the nodes of the cluster.
type Members interface {
	Members() ([]Member, error)
	// Pad extends the log until members can truncate it up to the given entry.
	Pad(ctx context.Context, index uint64) error
	// Purge asks a member to remove the bytes of everything deleted up to an entry, and reports whether it has
	// finished.
	Purge(ctx context.Context, m Member, index uint64) (done bool, err error)
}

// A Depot is the backup repository.
type Depot interface {
	// Backups lists the stored backups.
	Backups(context.Context) ([]Backup, error)
	// PutReceipt stores the provisional receipt of an erasure, and later replaces it with the final one.
	PutReceipt(ctx context.Context, erasure string, signed []byte) error
	Receipts(context.Context) ([][]byte, error)
}

// A Backup describes a stored backup.
type Backup struct {
	Name, Lineage string
	Revision      uint64
	// Taken is when the backup began.
	Taken time.Time
}

// A Listener is an external system that receives session data.
type Listener struct {
	Name string
	// Settle waits until no more erased data will be sent to it. It may be nil.
	Settle func()
	// Forget deletes a session there, and reports whether the system supports that. It is nil if it never does.
	Forget func(ctx context.Context, sessionID string) (can bool, err error)
	// ForgotTenant reports whether the deletion of a whole tenant leaves nothing of it there. nil means that it may.
	ForgotTenant func(context.Context) (bool, error)
}

// A Worker runs erasures while its node is the leader.
type Worker struct {
	Graph   Graph
	Members Members
	// Depot is the backup repository, or nil if none is configured.
	Depot Depot
	// Listeners may have received the erased data.
	Listeners []Listener
	// Interval is how often a waiting erasure is polled.
	Interval time.Duration
	Now      func() time.Time
	Logger   hclog.Logger
	// OnResult receives what blocks an erasure after each pass, or nil. It may be nil.
	OnResult func(error)

	// repeated is set once the erasures from before this graph's restore have been replayed. A replay reads all
	// sessions, and once per process is enough.
	repeated bool
	// newest is the finished erasure with the highest index as of the last pass, or nil. It is cached, so that checking
	// that it covers all members needs no read.
	newest *logpb.Erasure
	// replayErr and blocked are the errors of the last replay and of the last pass.
	replayErr, blocked error
	// seen is the graph's version at the last pass, and waiting is true if that left an erasure unfinished.
	seen    uint64
	waiting bool
	// nextReplay and nextPass defer the work that has failed. The loop's backoff would delay new erasures too.
	nextReplay, nextPass time.Time
	purges               purgeSchedule
	// liveDeleted has the erasures that have deleted what needs no vault, and calls has their calls of the vault.
	liveDeleted map[string]bool
	calls       map[callKey]*vaultCall
	// searches has the search of each erasure that has not taken its result. sharedSearch is the last that served several.
	searches     map[string]*search
	sharedSearch *search
	attempts     attempts
}

// Run advances erasures until ctx is done.
func (w *Worker) Run(ctx context.Context) {
	w.seen = w.Graph.Version() - 1
	w.nextReplay = time.Time{}
	w.purges = purgeSchedule{requested: map[purgeRequest]uint64{}}
	w.liveDeleted = map[string]bool{}
	w.calls = map[callKey]*vaultCall{}
	w.searches = map[string]*search{}
	w.attempts = attempts{open: map[string]int{}, since: time.Now()}
	defer w.awaitCalls()
	defer w.uncountAttempts(ctx)
	jobs.Loop{
		Step: w.step, Interval: w.Interval,
		OnResult: w.OnResult, Recovered: func(bool) bool { return w.blocked == nil && w.replayErr == nil },
		Logger: w.Logger, Message: "an erasure is blocked",
	}.Run(ctx)
}

// step replays receipts and advances erasures, if either is due.
func (w *Worker) step(ctx context.Context) (more bool, err error) {
	if w.Depot != nil && !w.repeated && !time.Now().Before(w.nextReplay) {
		w.replayErr = panics.Catch(func() error { return w.Replay(ctx) })
		w.repeated = w.replayErr == nil
		w.nextReplay = time.Now().Add(repeatPause)
		if !w.repeated {
			err = fmt.Errorf("data that was erased before this graph was restored may be present again: %w", w.replayErr)
		}
	}
	version := w.Graph.Version()
	retry := !time.Now().Before(w.nextPass) && w.hasPendingWork()
	if version == w.seen && !retry {
		return false, err
	}
	w.seen = version - 1 // a pass that panics is repeated
	var busy bool
	w.waiting, busy = w.look(ctx)
	w.seen = version
	w.nextPass = time.Time{}
	if w.blocked != nil && !busy {
		w.nextPass = time.Now().Add(stuckPauses * w.Interval)
	}
	return false, errors.Join(w.blocked, err)
}

// hasPendingWork reports whether an erasure is unfinished or blocked, or a member has yet to purge.
func (w *Worker) hasPendingWork() bool {
	return w.waiting || w.blocked != nil || w.lacksMembers()
}

// look advances all erasures as far as possible, sets w.blocked, and reports whether any was unfinished, and whether
// any of those is not blocked.
//
// All deletions come before any purge, and the purges start with the highest log index. A purge covers every earlier
// index, so a backlog of erasures shares one padding of the log and one rewrite of each member's store.
func (w *Worker) look(ctx context.Context) (waiting, busy bool) {
	w.blocked = nil
	for _, step := range []logpb.ErasureStep{deleting, purging} {
		all, err := w.Graph.All()
		if err != nil {
			w.blocked = fmt.Errorf("read erasures: %w", err)
			return true, false
		}
		w.newest = newestOf(all, w.Graph.Now().Index)
		if step == purging {
			w.purges.update(all, w.Graph.Now().Index)
			if w.purges.deferred() {
				return true, true
			}
		}
		for _, e := range slices.SortedStableFunc(slices.Values(all), highestIndexFirst) {
			if e.Step == step {
				held := w.advance(ctx, e)
				waiting = true
				busy = busy || !held
			}
		}
	}
	if !busy && w.lacksMembers() { // members purge one at a time, and unfinished erasures come first
		w.catchUp(ctx)
	}
	return waiting, busy
}

func highestIndexFirst(a, b *logpb.Erasure) int { return cmp.Compare(b.Index, a.Index) }

// stuckPauses multiplies the poll interval for a blocked erasure, because a retry may read a whole vault.
const stuckPauses = 10

// repeatPause is the delay before a failed replay is retried.
const repeatPause = time.Minute

// Replay applies the erasures in the backup repository to a graph that was restored from a backup taken before them.
// It does nothing on other graphs, and may be called while Run is running.
func (w *Worker) Replay(ctx context.Context) error {
	now := w.Graph.Now()
	if now.Before == 0 || w.Depot == nil {
		return nil
	}
	texts, err := w.Depot.Receipts(ctx)
	if err != nil {
		return err
	}
	var before []receipt.Receipt
	for _, text := range texts {
		r, signed, err := receipt.Open(text)
		if err != nil {
			w.Logger.Warn("ignoring an unreadable erasure receipt in the backup repository; its sessions may be present again", "error", err)
			continue
		}
		switch {
		case !bytes.Equal(signed.PublicKey, receipt.PublicKey(now.Secret)): // from another cluster
		case r.Began() < now.Before:
			before = append(before, r)
		case r.Lineage != now.Lineage:
			w.Logger.Warn("an erasure is from another restored copy of this cluster, which may have been a test; "+
				"it is applied only if the restore got it with --receipts", "erasure", r.Erasure)
		}
	}
	return w.Graph.Again(ctx, before)
}

// advance works on the current step of an erasure, and records what blocks it. It reports whether the erasure is blocked.
func (w *Worker) advance(ctx context.Context, e *logpb.Erasure) (stuck bool) {
	e = proto.CloneOf(e)
	problem := ""
	err := w.work(ctx, &e)
	if ctx.Err() != nil || errors.Is(err, errChanged) {
		return false
	}
	if err != nil {
		w.blocked = fmt.Errorf("erasure %s: %w", e.Name, err)
		problem = truncate.Bytes(err.Error(), maxProblemBytes)
	}
	if problem == e.Problem || e.Step == done {
		return problem != ""
	}
	e = cmp.Or(w.stored(e.Name), e) // the step may have counted a search
	if e.Step == done {
		return false
	}
	e.Problem = problem
	if _, err := w.Graph.Save(ctx, e); err != nil {
		w.Logger.Debug("could not record an erasure error", "erasure", e.Name, "error", err)
	}
	return problem != ""
}

// errWaits means that work is in progress and will be polled again. It is not a failure.
var errWaits = errors.New("waits")

// errChanged means that another node changed the record first, to extend the purge. The next pass starts from that.
var errChanged = errors.New("changed concurrently")

// changedSince reports whether the stored record of an erasure is newer than e.
func (w *Worker) changedSince(e *logpb.Erasure) bool {
	now := w.stored(e.Name)
	return now != nil && now.Change != e.Change
}

// stored returns a copy of the stored record of an erasure, or nil if it cannot be read.
func (w *Worker) stored(name string) *logpb.Erasure {
	all, err := w.Graph.All()
	at := slices.IndexFunc(all, func(e *logpb.Erasure) bool { return e.Name == name })
	if err != nil || at < 0 {
		return nil
	}
	return proto.CloneOf(all[at])
}

// fileName is the name of an erasure in the backup repository. A replay must not replace the original receipt, which
// may list sessions that only other backups contain.
func fileName(e *logpb.Erasure, now State) string {
	if e.BeganAt < now.Before {
		return e.Name + "-" + now.Lineage
	}
	return e.Name
}

func (w *Worker) work(ctx context.Context, e **logpb.Erasure) error {
	current, step := (*e).Step, w.delete
	if current == purging {
		step = w.purge
	}
	for (*e).Step == current {
		next, err := step(ctx, *e)
		if errors.Is(err, errWaits) {
			return nil
		}
		if err != nil {
			return err
		}
		saved, err := w.Graph.Save(ctx, next)
		if err != nil && w.changedSince(*e) {
			return errChanged
		}
		if err != nil {
			return err
		}
		*e = saved
	}
	if (*e).Step == done {
		delete(w.attempts.open, (*e).Name)
		w.Logger.Info("erasure completed", "erasure", (*e).Name, "sessions", len((*e).Sessions))
	}
	return nil
}

func waits(yes bool) error {
	if yes {
		return errWaits
	}
	return nil
}

// purge asks the members to purge one at a time, because a purge slows a member down.
func (w *Worker) purge(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	members, err := w.Members.Members()
	if err != nil {
		return nil, err
	}
	if now := w.Graph.Now().Index; e.Index > now { // the index is from the log before a restore
		next := proto.CloneOf(e)
		next.Index, next.Members = now, nil
		return next, nil
	}
	if next, err := w.purgeNext(ctx, e, members); next != nil || err != nil {
		return next, err
	}
	// A member that has purged may since have received files from one that had not.
	for _, m := range members {
		if purged, err := w.Members.Purge(ctx, m, e.Index); err != nil || !purged {
			return nil, errors.Join(err, waits(!purged))
		}
	}
	return w.finish(ctx, e)
}

// maxPurged is how many members an erasure records, far more than a cluster has. Nodes join and leave while it is the
// newest erasure; a member that is dropped from the list purges again.
const maxPurged = 256

// purgeNext purges the next member that the erasure does not list, and adds it. It returns nil once all are listed.
func (w *Worker) purgeNext(ctx context.Context, e *logpb.Erasure, members []Member) (*logpb.Erasure, error) {
	var problems []error
	for _, m := range members {
		if hasPurged(e, m) {
			continue
		}
		index := w.purges.indexFor(e, m)
		if err := w.Members.Pad(ctx, index); err != nil {
			return nil, err
		}
		purged, err := w.Members.Purge(ctx, m, index)
		switch {
		case err != nil:
			problems = append(problems, fmt.Errorf("member %s: %w", m.ID, err))
			continue // others need not wait for one that is down
		case !purged:
			return nil, errWaits
		}
		next := proto.CloneOf(e)
		next.Members = append(next.Members[max(0, len(next.Members)+1-maxPurged):], &logpb.ErasureMember{NodeId: m.ID, Purged: w.Now().UnixNano()})
		return next, nil
	}
	return nil, errors.Join(problems...)
}

func hasPurged(e *logpb.Erasure, m Member) bool {
	return slices.ContainsFunc(e.Members, func(p *logpb.ErasureMember) bool { return p.NodeId == m.ID })
}
