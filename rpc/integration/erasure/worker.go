package erasure

import (
	"bytes"
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// The steps of a [logpb.Erasure].
const (
	deleting = logpb.ErasureStep_ERASURE_STEP_DELETING
	purging  = logpb.ErasureStep_ERASURE_STEP_PURGING
	done     = logpb.ErasureStep_ERASURE_STEP_DONE
)

// maxProblemBytes bounds what is remembered of why an erasure goes no further.
const maxProblemBytes = 400

// A Graph is the graph as an erasure needs it, archives included.
type Graph interface {
	// Version counts what may have changed erasures, All are those that the graph remembers.
	Version() uint64
	All() ([]*logpb.Erasure, error)
	// Save replaces the state of an erasure by a newer one, and returns that as it then is.
	Save(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
	// Delete deletes a session and its archives, as far as they are there.
	Delete(ctx context.Context, e *logpb.Erasure, s *logpb.ErasedSession) error
	// Gone says that no row is left of the sessions, and no archive.
	Gone(ctx context.Context, e *logpb.Erasure) (bool, error)
	// EraseTraces removes ids from the events and idempotency records that refer to the sessions.
	EraseTraces(ctx context.Context, e *logpb.Erasure) error
	// Again replays erasures on a restored graph: it removes their sessions and records them for the worker to finish.
	Again(ctx context.Context, all []Receipt) error
	// Now is where the state stands.
	Now() State
}

// A State is where the state of the cluster stands.
type State struct {
	// Index is that of the last log entry in it.
	Index   uint64
	Digest  [32]byte
	Cluster string
	Lineage string
	// Revision is what it has reached. Before is 0 for a graph that was never restored, else more than any revision that those before the restore have reached, and less
	// than those of others that were restored from the same.
	Revision, Before uint64
	// Secret is that of the cluster.
	Secret []byte
}

// A Member is one node of the cluster.
type Member struct {
	ID, Address string
	// Leads: it is the node that the worker runs on.
	Leads bool
}

// Members are the nodes of the cluster.
type Members interface {
	Members() ([]Member, error)
	// Pad makes the log so long that members can cut off all entries up to one.
	Pad(ctx context.Context, index uint64) error
	// Purge has a member drop the bytes of what was deleted up to an entry, and says whether it has.
	Purge(ctx context.Context, m Member, index uint64) (done bool, err error)
}

// A Depot is the place of backups.
type Depot interface {
	// Backups are those that are there.
	Backups(context.Context) ([]Backup, error)
	// PutReceipt keeps the order for an erasure, and later its receipt in its place.
	PutReceipt(ctx context.Context, erasure string, signed []byte) error
	Receipts(context.Context) ([][]byte, error)
}

// A Backup is of a state.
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
	// Forget has it forget one, and says whether it can: nil for one that never can.
	Forget func(ctx context.Context, sessionID string) (can bool, err error)
	// ForgotTenant reports whether the deletion of a whole tenant leaves nothing of it there. nil means that it may.
	ForgotTenant func(context.Context) (bool, error)
}

// A Worker carries erasures through while its node leads.
type Worker struct {
	Graph   Graph
	Members Members
	// Depot is where backups lie, nil where the cluster knows of none.
	Depot Depot
	// Listeners know what was erased.
	Listeners []Listener
	// Interval is how often to look at an erasure that waits for something.
	Interval time.Duration
	Now      func() time.Time
	Logger   hclog.Logger
	// OnResult receives what blocks an erasure after each pass, or nil. It may be nil.
	OnResult func(error)

	// repeated: what was erased before this graph was restored is erased again. Once per process is enough, and reads all sessions.
	repeated bool
	// newest is the erasure that is done and reaches furthest, as of the last look, so that it costs no read to see that all members are in it. Nil for none.
	newest *logpb.Erasure
	// replayErr and blocked are the errors of the last replay and of the last pass.
	replayErr, blocked error
	// seen is the graph's version at the last pass, and waiting is true if that left an erasure unfinished.
	seen    uint64
	waiting bool
	// nextReplay and nextPass defer the work that has failed. The loop's backoff would delay new erasures too.
	nextReplay, nextPass time.Time
	purges               purgeSchedule
}

// Run advances erasures until ctx is done.
func (w *Worker) Run(ctx context.Context) {
	w.seen = w.Graph.Version() - 1
	w.nextReplay = time.Time{}
	w.purges = purgeSchedule{requested: map[purgeRequest]uint64{}}
	jobs.Loop{
		Step: w.step, Interval: w.Interval,
		OnResult: w.OnResult, Recovered: func(bool) bool { return w.blocked == nil && w.replayErr == nil },
		Logger: w.Logger, Message: "an erasure is blocked",
	}.Run(ctx)
}

// step replays receipts and advances erasures, if either is due.
func (w *Worker) step(ctx context.Context) (more bool, err error) {
	if w.Depot != nil && !w.repeated && !time.Now().Before(w.nextReplay) {
		w.replayErr = w.Replay(ctx)
		w.repeated = w.replayErr == nil
		w.nextReplay = time.Now().Add(repeatPause)
		if !w.repeated {
			err = fmt.Errorf("data that was erased before this graph was restored may be present again: %w", w.replayErr)
		}
	}
	version := w.Graph.Version()
	retry := !time.Now().Before(w.nextPass) && (w.waiting || w.blocked != nil || w.lacksMembers())
	if version == w.seen && !retry {
		return false, err
	}
	w.seen = version
	w.waiting = w.look(ctx)
	w.nextPass = time.Time{}
	if w.blocked != nil {
		w.nextPass = time.Now().Add(stuckPauses * w.Interval)
	}
	return false, errors.Join(w.blocked, err)
}

// look advances all erasures as far as possible, sets w.blocked, and reports whether any was unfinished.
//
// All deletions come before any purge, and the purges start with the highest log index. A purge covers every earlier
// index, so a backlog of erasures shares one padding of the log and one rewrite of each member's store.
func (w *Worker) look(ctx context.Context) (waiting bool) {
	busy := false
	w.blocked = nil
	for _, step := range []logpb.ErasureStep{deleting, purging} {
		all, err := w.Graph.All()
		if err != nil {
			w.blocked = fmt.Errorf("read erasures: %w", err)
			return true
		}
		w.newest = newestOf(all, w.Graph.Now().Index)
		if step == purging {
			w.purges.update(all, w.Graph.Now().Index)
			if w.purges.deferred() {
				return true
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
	if !busy && w.lacksMembers() { // one member after the other purges, and those of an open erasure come first
		w.catchUp(ctx)
	}
	return waiting
}

func highestIndexFirst(a, b *logpb.Erasure) int { return cmp.Compare(b.Index, a.Index) }

// stuckPauses is how many times as long it takes to look again at an erasure that cannot go on: that may read all of a vault.
const stuckPauses = 10

// repeatPause is when it is looked again for what was erased before, after an error.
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
	var before []Receipt
	for _, text := range texts {
		r, signed, err := Open(text)
		if err != nil {
			w.Logger.Warn("ignoring an unreadable erasure receipt in the backup repository; its sessions may be present again", "error", err)
			continue
		}
		if !bytes.Equal(signed.PublicKey, PublicKey(now.Secret)) || r.Began() >= now.Before {
			continue // of another cluster, or of another graph that was restored from the same backup, to try something
		}
		before = append(before, r)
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
		problem = err.Error()
		if len(problem) > maxProblemBytes {
			problem = strings.ToValidUTF8(problem[:maxProblemBytes], "")
		}
	}
	if problem == e.Problem || e.Step == done {
		return problem != ""
	}
	e.Problem = problem
	if _, err := w.Graph.Save(ctx, e); err != nil {
		w.Logger.Debug("could not record an erasure error", "erasure", e.Name, "error", err)
	}
	return problem != ""
}

// errWaits says that something goes on and is looked at later. It is no problem.
var errWaits = errors.New("waits")

// errChanged means that another node changed the record first, to extend the purge. The next pass starts from that.
var errChanged = errors.New("changed concurrently")

// changedSince reports whether the stored record of an erasure is newer than e.
func (w *Worker) changedSince(e *logpb.Erasure) bool {
	all, err := w.Graph.All()
	return err == nil && slices.ContainsFunc(all, func(now *logpb.Erasure) bool { return now.Name == e.Name && now.Change != e.Change })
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
		w.Logger.Info("erasure completed", "erasure", (*e).Name, "sessions", len((*e).Sessions))
	}
	return nil
}

// A resolver is a [Graph] that completes an erasure before anything is deleted. Resolve returns the next state of the
// erasure, or nil if it has nothing to add.
type resolver interface {
	Resolve(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
}

// A partEraser is a [Graph] that erases single calls and spans, which it finds through the sessions of an erasure.
// EraseParts returns the next state of the erasure.
type partEraser interface {
	EraseParts(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
}

// A draftCorrector is a [Graph] that may have to keep a record which the draft lists as erased. CorrectDraft updates the
// draft in place, after the last deletion.
type draftCorrector interface {
	CorrectDraft(context.Context, *logpb.Erasure) error
}

// delete deletes the sessions and everything that refers to them.
func (w *Worker) delete(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	if r, ok := w.Graph.(resolver); ok {
		if next, err := r.Resolve(ctx, e); next != nil || err != nil {
			return next, err
		}
	}
	if w.Depot != nil && !e.Ordered {
		next := proto.CloneOf(e)
		next.Ordered = true
		text, err := json.Marshal(receiptOf(e, w.Graph.Now()))
		if err == nil {
			next.Receipt, next.Signature = text, ed25519.Sign(Key(w.Graph.Now().Secret), text)
			err = w.Depot.PutReceipt(ctx, fileName(e, w.Graph.Now()), Sealed(next, w.Graph.Now().Secret))
		}
		next.Receipt, next.Signature = e.Receipt, nil
		return next, err
	}
	if p, ok := w.Graph.(partEraser); ok && DraftOf(e).HasParts {
		return p.EraseParts(ctx, e)
	}
	var problems []error
	for _, s := range e.Sessions {
		if err := w.Graph.Delete(ctx, e, s); err != nil {
			problems = append(problems, fmt.Errorf("session %s: %w", s.Id, err))
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	if len(problems) > 0 {
		return nil, problems[0]
	}
	if gone, err := w.Graph.Gone(ctx, e); err != nil || !gone {
		return nil, errors.Join(err, waits(!gone))
	}
	if err := w.Graph.EraseTraces(ctx, e); err != nil {
		return nil, err
	}
	next := proto.CloneOf(e)
	next.Step, next.Index, next.Problem = purging, w.Graph.Now().Index, ""
	if c, ok := w.Graph.(draftCorrector); ok {
		return next, c.CorrectDraft(ctx, next)
	}
	return next, nil
}

func waits(yes bool) error {
	if yes {
		return errWaits
	}
	return nil
}

// purge has members drop the bytes, one after the other: each is slower meanwhile.
func (w *Worker) purge(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	members, err := w.Members.Members()
	if err != nil {
		return nil, err
	}
	if now := w.Graph.Now().Index; e.Index > now { // it comes from a backup, whose log was another one
		next := proto.CloneOf(e)
		next.Index, next.Members = now, nil
		return next, nil
	}
	if next, err := w.purgeNext(ctx, e, members); next != nil || err != nil {
		return next, err
	}
	// One that has purged may have got files since from one that had not.
	for _, m := range members {
		if purged, err := w.Members.Purge(ctx, m, e.Index); err != nil || !purged {
			return nil, errors.Join(err, waits(!purged))
		}
	}
	return w.finish(ctx, e)
}

// maxPurged is how many members an erasure remembers, far more than a cluster has. Nodes come and go while it is the newest; one that is forgotten purges once more.
const maxPurged = 256

// purgeNext has the next member purge that is not in the erasure, and notes it there. It returns nil when all are.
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
