package archival

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// The steps of [logpb.ArchiveState].
const (
	planned   = logpb.ArchiveStep_ARCHIVE_STEP_PLANNED
	stored    = logpb.ArchiveStep_ARCHIVE_STEP_STORED
	verified  = logpb.ArchiveStep_ARCHIVE_STEP_VERIFIED
	archived  = logpb.ArchiveStep_ARCHIVE_STEP_ARCHIVED
	removed   = logpb.ArchiveStep_ARCHIVE_STEP_REMOVED
	restoring = logpb.ArchiveStep_ARCHIVE_STEP_RESTORING
	restored  = logpb.ArchiveStep_ARCHIVE_STEP_RESTORED
	deleting  = logpb.ArchiveStep_ARCHIVE_STEP_DELETING
	deleted   = logpb.ArchiveStep_ARCHIVE_STEP_DELETED
)

// maxProblemBytes bounds what is remembered of why an archival went no further.
const maxProblemBytes = 400

// Config is what an archiver works with.
type Config struct {
	Graph Graph
	Vault vault.Vault
	// Lasting says that the vault deletes nothing by itself, as a folder does not.
	Lasting bool
	// Keys wrap the key of each archive.
	Keys archive.Keys
	// Spool is the folder for archives on their way, "" for that of the system. They are encrypted there.
	Spool string
	// Keep leaves sessions in the graph when they are archived.
	Keep bool
	// RetentionDays is how long the vault is to keep an archive of a session without a policy, 0 for as its own policies say.
	RetentionDays int
	// KeepOld is how long the archive of a session that had left the graph stays when there is a newer one: a backup may name it.
	KeepOld time.Duration
	// Idle is after how long without a write a session is archived by itself, Interval how often to look for such.
	Idle, Interval time.Duration
	Now            func() time.Time
	// MayDelete says why no archive is to be deleted, nil when they may. May be nil.
	MayDelete func() error
	Logger    hclog.Logger
	// Done hears of each call of the vault that was needed for an archive: `archive`, `retrieve`, `delete`, `policy`. May be nil.
	Done func(operation string, err error)
	// Swept hears of each sweep: how many sessions it has archived, and what kept others. May be nil.
	Swept func(archived int, took time.Duration, err error)
}

// An Archiver archives sessions and brings them back. All of it may be called at once, on any member: of two that work on one session, one is
// told that somebody else was faster.
type Archiver struct {
	config   Config
	policies policies
	// known: the vault has been seen to be that of the graph.
	known atomic.Bool
}

// New makes an archiver.
func New(c Config) *Archiver {
	if c.Done == nil {
		c.Done = func(string, error) {}
	}
	if c.Swept == nil {
		c.Swept = func(int, time.Duration, error) {}
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.MayDelete == nil {
		c.MayDelete = func() error { return nil }
	}
	return &Archiver{config: c}
}

// Archive archives a session. One that is archived already stays as it is.
func (a *Archiver) Archive(ctx context.Context, sessionID string) error {
	if !a.known.Load() {
		if err := a.know(ctx, false); err != nil {
			return err
		}
	}
	_, err := a.archive(ctx, sessionID)
	return err
}

const (
	// maxLost is how many archives a vault may lack before it counts as another one.
	maxLost = 5
	// lately is since when they were archived: older ones a vault may have deleted by rules of its own.
	lately = 14 * 24 * time.Hour
)

// Know refuses a vault that is not the one which the graph knows, before something is deleted from it: that would stay where it really is.
func (a *Archiver) Know(ctx context.Context) error { return a.know(ctx, true) }

// know refuses a vault that has none of the archives which are nowhere else, as far as it is asked: a folder that is not mounted, or that is another one on each
// node. What goes there would be lost, too. When there are none of late it asks for older ones, also for those of before a restore, with any, and where the vault
// must have them: it deletes none by itself, and the graph may delete from it. As long as a restored graph may not, it may have a vault of its own.
func (a *Archiver) know(ctx context.Context, any bool) error {
	within := lately
	if days := time.Duration(a.config.RetentionDays) * 24 * time.Hour; days > 0 {
		within = min(within, days)
	}
	away, err := a.config.Graph.Away(ctx, within, maxLost)
	if err == nil && len(away) == 0 && (any || a.config.Lasting && a.config.MayDelete() == nil) {
		away, err = a.config.Graph.Away(ctx, 0, maxLost)
	}
	if err != nil || len(away) == 0 {
		return err
	}
	for _, state := range away {
		m, err := a.config.Vault.Stat(ctx, cmp.Or(state.VaultId, state.ArchiveId))
		if errors.Is(err, vault.ErrNotFound) {
			continue
		}
		if err == nil && !any && errors.Is(m.Verify(ctx, a.config.Keys), archive.ErrKey) {
			return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonOtherVault, Message: fmt.Sprintf(
				"the archive of session %s is not opened by the archive keys of this node: all nodes need the same file, and a new key goes before the old ones", state.SessionId)}
		}
		a.known.Store(err == nil)
		return nil // a vault that is not well says so when it is given something
	}
	return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonOtherVault, Message: fmt.Sprintf(
		"the vault has no archive of session %s, nor any other that it was asked for, so it is not the one that the graph knows: all nodes need the same, and a folder must be mounted. "+
			"What is lost for good is given up with `memory-graph archive delete`", away[0].SessionId)}
}

// archive tells, too, whether there was anything to do.
func (a *Archiver) archive(ctx context.Context, id string) (due bool, err error) {
	for _, anew := range []bool{false, true} {
		s, err := a.lookWithRoom(ctx, id)
		if err != nil {
			return true, err
		}
		switch step := s.Archive.GetStep(); {
		case step == removed, step == archived && s.Unchanged && a.config.Keep:
			return false, nil
		case step == restoring:
			return true, refused("session %s is being restored", id)
		case step == deleting:
			return true, refused("the archive of session %s is being deleted", id)
		}
		err = a.move(ctx, id, s, anew)
		if err == nil {
			return true, nil
		}
		if anew || !spoilt(err) {
			a.note(ctx, id, err)
			return true, fmt.Errorf("archive session %s: %w", id, err)
		}
	}
	return true, nil
}

// spoilt says that the vault has something else under the id of the archive, or nothing: an agent or a template that the session uses has changed since an
// earlier try, or the vault has lost it. Then it takes another id.
func spoilt(err error) bool {
	return errors.Is(err, vault.ErrConflict) || errors.Is(err, vault.ErrNotFound) || errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrFormat)
}

func refused(format string, args ...any) error {
	return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchiveStep, Message: fmt.Sprintf(format, args...)}
}

// move takes a session all the way. An earlier try that was cut short is made again under the same id, unless anew.
func (a *Archiver) move(ctx context.Context, id string, s Session, anew bool) error {
	state, err := a.plan(ctx, id, s, anew)
	if err != nil {
		return err
	}
	var sealed *vault.Sealed
	var vaultID string
	err = a.whilePlanned(ctx, state, func(ctx context.Context) error {
		if sealed, err = a.seal(ctx, id, s, state); err == nil {
			vaultID, err = a.store(ctx, sealed, s.Policy)
		}
		return err
	})
	if sealed != nil {
		defer func() { _ = sealed.Close() }() // a file without a name
	}
	state.VaultId = cmp.Or(vaultID, state.VaultId, state.ArchiveId)
	if errors.Is(err, vault.ErrConflict) { // the vault has another of this name, which is not ours to delete
		return err
	}
	if err != nil { // and the vault may have stored it all the same
		return errors.Join(err, a.takeBack(ctx, id, state))
	}
	if state.Digest, err = hex.DecodeString(sealed.Manifest.ExportSHA256); err != nil {
		return err
	}
	next, err := a.step(ctx, state, stored)
	if err != nil {
		return errors.Join(err, a.takeBack(ctx, id, state))
	}
	state = next
	err = vault.ReadBack(ctx, a.config.Vault, state.VaultId, sealed.Manifest, a.config.Keys, nil)
	a.config.Done("retrieve", err)
	if err != nil && !seeded.IgnoreArchiveReadBack {
		return fmt.Errorf("the vault does not give back what it was given: %w", err)
	}
	if s.Policy != nil {
		if err := a.govern(ctx, state.VaultId, policyOf(s.Policy)); err != nil {
			return err
		}
	}
	last := removed
	if a.config.Keep {
		last = archived
	}
	for _, next := range []logpb.ArchiveStep{verified, archived, removed} {
		if state, err = a.step(ctx, state, next); err != nil {
			return err
		}
		if next == last {
			break
		}
	}
	return a.dropOld(ctx, state)
}

const (
	// lookEvery is how often it is looked whether a session is still to be archived while that is on its way, and how long a look may take.
	lookEvery = 10 * time.Second
	// landsWithin is how long after a session was deleted its archive may still reach the vault: until that is noticed, and then some, for clocks differ and a vault may
	// end what its caller has given up.
	landsWithin = time.Minute
)

// whilePlanned does what follows a plan, and ends it soon after the session was deleted or somebody else has gone on with it.
func (a *Archiver) whilePlanned(ctx context.Context, plan *logpb.ArchiveState, do func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	var looking sync.WaitGroup
	looking.Go(func() {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		for ctx.Err() == nil {
			select {
			case <-tick.C:
				if err := a.isPlanned(ctx, plan); err != nil {
					stop(err)
				}
			case <-ctx.Done():
			}
		}
	})
	err := do(ctx)
	if err != nil {
		err = errors.Join(err, context.Cause(ctx))
	}
	stop(nil)
	looking.Wait()
	return err
}

// isPlanned says why a plan is not to be followed any more.
func (a *Archiver) isPlanned(ctx context.Context, plan *logpb.ArchiveState) error {
	ctx, cancel := context.WithTimeout(ctx, lookEvery)
	defer cancel()
	s, err := a.config.Graph.Look(ctx, plan.SessionId)
	if err == nil && s.Archive.GetChanged() != plan.Changed {
		err = errElsewhere
	}
	return err
}

// MayLand says that an archive of a session that is gone may still be on its way into the vault: it was planned, and not known to be there, when the session was deleted.
func (a *Archiver) MayLand(orphan *logpb.ArchiveState) bool {
	return len(orphan.Digest) == 0 && a.config.Now().Sub(time.Unix(0, orphan.Changed)).Abs() < landsWithin // the time of the graph may be far ahead
}

// takeBack deletes from the vault what it was given while somebody else was faster, or the session was deleted: nobody would know of it. A vault that names archives
// itself gives the same name to whoever stores the same again, so as long as the session is archived under our name it stays.
func (a *Archiver) takeBack(ctx context.Context, id string, state *logpb.ArchiveState) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	s, err := a.config.Graph.Look(ctx, id)
	if err != nil && !errors.Is(err, graph.NotFound) {
		return err
	}
	needed := s.Archive.GetVaultId() == state.VaultId || s.Archive.GetArchiveId() == state.ArchiveId ||
		slices.ContainsFunc(s.Archive.GetOlder(), func(o *logpb.OldArchive) bool { return o.VaultId == state.VaultId })
	if needed {
		return nil
	}
	return a.remove(ctx, id, state.VaultId)
}

// seal exports a session and encrypts it.
func (a *Archiver) seal(ctx context.Context, id string, s Session, state *logpb.ArchiveState) (*vault.Sealed, error) {
	revision, err := RevisionOf(state.ArchiveId)
	if err != nil {
		return nil, err
	}
	return vault.Seal(ctx, a.config.Spool, a.config.Keys, func(w io.Writer) (archive.Claims, error) {
		extent, err := a.config.Graph.Export(ctx, id, revision, w)
		if err == nil && !a.config.Keep {
			err = a.config.Graph.Told(ctx, extent.Newest)
		}
		return archive.Claims{
			ArchiveID: state.ArchiveId, SessionID: id, Revision: revision, ArchivedAt: a.config.Now().UTC(), SessionCreatedAt: s.Created, SessionUpdatedAt: s.Updated,
			Policy: state.Policy, Nodes: extent.Nodes, Edges: extent.Edges,
		}, err
	})
}

func (a *Archiver) store(ctx context.Context, sealed *vault.Sealed, p *logpb.RetentionPolicy) (id string, err error) {
	days := a.config.RetentionDays
	switch {
	case p.GetAutoDelete():
		days = int(p.Days)
	case days > 0: // 0 is for as long as the vault likes
		days = max(days, int(p.GetDays()))
	}
	id, err = a.config.Vault.Store(ctx, vault.Item{Manifest: sealed.Manifest, Payload: sealed, RetentionDays: days})
	a.config.Done("archive", err)
	return id, err
}

// plan notes that a session is to be archived, and as what. An archive that is no longer what the session is stays until there is a newer one.
func (a *Archiver) plan(ctx context.Context, id string, s Session, anew bool) (*logpb.ArchiveState, error) {
	old := s.Archive
	next := &logpb.ArchiveState{SessionId: id, ArchiveId: archiveID(id, s.Revision), Policy: s.Policy.GetName(), Changed: old.GetChanged(), Older: old.GetOlder()}
	switch {
	case old.GetArchiveId() == "":
	case old.Step != restored && s.Unchanged && !anew:
		next.ArchiveId, next.VaultId = old.ArchiveId, old.VaultId
	default:
		until := a.config.Now()
		if old.Step == restored {
			until = until.Add(a.config.KeepOld)
		}
		next.Older = append(slices.Clone(next.Older), &logpb.OldArchive{
			VaultId: cmp.Or(old.VaultId, old.ArchiveId), Until: until.UnixNano(), Edges: old.Step == restored && old.EdgesLeftOut > 0,
		})
	}
	if len(next.Older) > graph.MaxOldArchives {
		return nil, refused("session %s has %d older archives that are still needed or cannot be deleted: restore the archived sessions that it has edges to, then archive it", id, len(old.Older))
	}
	return a.step(ctx, next, planned)
}

// archiveID names the archive of a session as it was at a revision.
func archiveID(sessionID string, revision uint64) string {
	return fmt.Sprintf("%s-%016x", sessionID, revision)
}

// RevisionOf is that of the graph when an archive was planned, see archiveID.
func RevisionOf(archiveID string) (uint64, error) {
	r, err := strconv.ParseUint(archiveID[strings.LastIndexByte(archiveID, '-')+1:], 16, 64)
	if err != nil {
		return 0, fmt.Errorf("archive id %q names no revision", archiveID)
	}
	return r, nil
}

// errElsewhere says that somebody else works on the session.
var errElsewhere = errors.New("its archival goes on elsewhere")

// step takes a step and returns the state as it then is.
func (a *Archiver) step(ctx context.Context, state *logpb.ArchiveState, to logpb.ArchiveStep) (*logpb.ArchiveState, error) {
	return a.stepFor(ctx, nil, state, to)
}

// stepFor takes a step for a retention policy, as long as the session is under that; nil is for none.
func (a *Archiver) stepFor(ctx context.Context, p *logpb.RetentionPolicy, state *logpb.ArchiveState, to logpb.ArchiveStep) (*logpb.ArchiveState, error) {
	next := proto.CloneOf(state)
	next.Step, next.Problem = to, ""
	if err := a.config.Graph.Step(ctx, &logpb.SetArchive{State: next, Policy: p}); err != nil {
		return nil, err
	}
	s, err := a.config.Graph.Look(ctx, state.SessionId)
	if err != nil {
		return nil, err
	}
	if s.Archive.GetStep() != to || s.Archive.GetArchiveId() != next.ArchiveId {
		return nil, fmt.Errorf("session %s: %w", state.SessionId, errElsewhere)
	}
	return s.Archive, nil
}

// note has the state tell why it went no further, unless that is because somebody else is faster. It is for people: when it cannot be noted, the log
// has it.
func (a *Archiver) note(ctx context.Context, id string, problem error) {
	if ctx.Err() != nil || errors.Is(problem, graph.Stale) || errors.Is(problem, errElsewhere) {
		return
	}
	a.config.Logger.Warn("a session is not archived", "session", id, "error", problem)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	s, err := a.config.Graph.Look(ctx, id)
	if err != nil || s.Archive.GetArchiveId() == "" {
		return
	}
	next := proto.CloneOf(s.Archive)
	if next.Problem = problem.Error(); len(next.Problem) > maxProblemBytes {
		next.Problem = strings.ToValidUTF8(next.Problem[:maxProblemBytes], "")
	}
	if err := a.config.Graph.Step(ctx, &logpb.SetArchive{State: next}); err != nil {
		a.config.Logger.Debug("why a session is not archived was not noted", "session", id, "error", err)
	}
}
