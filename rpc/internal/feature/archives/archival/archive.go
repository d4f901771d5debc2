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

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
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

// maxProblemBytes limits the error text stored in an archival state.
const maxProblemBytes = 400

// Config configures an Archiver.
type Config struct {
	Graph Graph
	Vault vault.Vault
	// NeverExpires means that the vault never expires archives on its own, as with a directory.
	NeverExpires bool
	// Keys wrap the key of each archive.
	Keys archive.Keys
	// Spool is the directory for archives in transit, which are encrypted there. Empty means the system's temporary
	// directory.
	Spool string
	// Keep disables eviction: archived sessions stay in the graph.
	Keep bool
	// RetentionDays is how long the vault should keep the archive of a session without a retention policy. 0 leaves it
	// to the vault.
	RetentionDays int
	// KeepOld is how long a superseded archive of a once evicted session is kept, because a backup may refer to it.
	KeepOld time.Duration
	// Idle is how long a session must go without a write before it is archived automatically. Interval is how often to
	// scan for such sessions.
	Idle, Interval time.Duration
	Now            func() time.Time
	// MayDelete returns an error if archives must not be deleted now. It may be nil.
	MayDelete func() error
	Logger    hclog.Logger
	// Done is called after each vault operation: `archive`, `retrieve`, `delete` or `policy`. It may be nil.
	Done func(operation string, err error)
	// Swept is called after each sweep with the number of sessions archived and the error, if any. It may be nil.
	Swept func(archived int, took time.Duration, err error)
	// OnResult receives the failure of each scheduled run, or nil. It may be nil.
	OnResult func(error)
}

// An Archiver archives and restores sessions. Its methods may be called concurrently and on any member. If two callers
// work on the same session, one of them gets a conflict error.
type Archiver struct {
	config Config
	// exports has an element for each running export.
	exports chan struct{}
	// pages has a channel for each tenant, with an element while a page runs. A second sweep would otherwise plan the
	// sessions again that wait for their eviction.
	pages sync.Map
	// policies caches a [named] for each policy id.
	policies sync.Map
	// vaultChecked is set once checkVault has found one of the graph's archives in the vault.
	vaultChecked atomic.Bool
}

// New returns an Archiver.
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
	return &Archiver{config: c, exports: make(chan struct{}, maxExports)}
}

// Archive archives a session. It does nothing if the session is already archived.
func (a *Archiver) Archive(ctx context.Context, sessionID string) error {
	if !a.vaultChecked.Load() {
		if err := a.checkVault(ctx, false); err != nil {
			return err
		}
	}
	r := &run{id: sessionID}
	if err := a.store(ctx, r); err != nil || r.state == nil {
		return err
	}
	return a.finish(ctx, r)
}

const (
	// vaultProbes is how many known archives checkVault looks for before it concludes that this is the wrong vault.
	vaultProbes = 5
	// probeWindow is the maximum age of those archives; the vault's own rules may have expired older ones.
	probeWindow = 14 * 24 * time.Hour
	// probeTimeout keeps one archive whose requests hang from delaying the work on all others.
	probeTimeout = 10 * time.Second
)

// VerifyIdentity checks that the configured vault is the one that holds the graph's archives. Call it before deleting: a deletion
// from the wrong vault would succeed and leave the real archive in place.
func (a *Archiver) VerifyIdentity(ctx context.Context) error { return a.checkVault(ctx, true) }

// mustHaveOldArchives reports whether the vault expires nothing, and this graph may delete from it.
func (a *Archiver) mustHaveOldArchives() bool {
	return a.config.NeverExpires && a.config.MayDelete() == nil
}

// checkVault refuses a vault that has none of a sample of the archives of evicted sessions. That happens when a
// directory is not mounted or differs between nodes, and new archives stored there would be lost.
//
// It samples recent archives first. If there are none, it samples archives of any age, including those from before a
// restore from backup, in two cases: forDelete is set, or the vault must still have them because it expires nothing and
// this graph may delete from it. A restored graph that may not yet delete is allowed a vault of its own.
func (a *Archiver) checkVault(ctx context.Context, forDelete bool) error {
	within := probeWindow
	if days := time.Duration(a.config.RetentionDays) * 24 * time.Hour; days > 0 {
		within = min(within, days)
	}
	evicted, err := a.config.Graph.Evicted(ctx, within, vaultProbes)
	if err == nil && len(evicted) == 0 {
		if forDelete || a.mustHaveOldArchives() {
			evicted, err = a.config.Graph.Evicted(ctx, 0, vaultProbes)
		}
	}
	if err != nil || len(evicted) == 0 {
		return err
	}
	for _, state := range evicted {
		probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
		m, err := a.config.Vault.Stat(probeCtx, cmp.Or(state.VaultId, state.ArchiveId))
		cancel()
		if errors.Is(err, vault.ErrNotFound) {
			continue
		}
		if err == nil && !forDelete && errors.Is(m.Verify(ctx, a.config.Keys), archive.ErrKey) {
			return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonOtherVault, Message: fmt.Sprintf(
				"the archive keys of this node cannot decrypt the archive of session %s: all nodes need the same key file, with a new key before the old ones", state.SessionId)}
		}
		a.vaultChecked.Store(err == nil)
		return nil // an unavailable vault will fail the next operation
	}
	return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonOtherVault, Message: fmt.Sprintf(
		"the vault has no archive of session %s, nor any other known archive that was checked, so it is the wrong vault: all nodes need the same one, and a directory must be mounted. "+
			"If an archive is permanently lost, remove it with `memory-graph archive delete`", evicted[0].SessionId)}
}

// A run is the archival of one session: [Archiver.store], [Archiver.confirm], then [Archiver.evict].
type run struct {
	id string
	// state is the last step taken. It is nil until the archive has been read back, and if there is nothing to do.
	state *logpb.ArchiveState
	// extent describes the last export.
	extent Extent
	done   bool
}

// store uploads the archive of a session and reads it back. If the stored archive turns out to be unusable, it retries
// once under a new archive id.
func (a *Archiver) store(ctx context.Context, r *run) error {
	for newID := false; ; newID = true {
		s, err := a.getAndPrune(ctx, r.id)
		if err != nil {
			return err
		}
		switch step := s.Archive.GetStep(); {
		case step == removed, step == archived && s.Unchanged && a.config.Keep:
			return nil
		case step == restoring:
			return refused("session %s is being restored", r.id)
		case step == deleting:
			return refused("the archive of session %s is being deleted", r.id)
		}
		r.state, err = a.storeOnce(ctx, r, s, newID)
		if newID || !needsNewID(err) {
			return a.failed(ctx, r, err)
		}
	}
}

// confirm records that an archive has been read back.
func (a *Archiver) confirm(ctx context.Context, r *run) (err error) {
	if r.state, err = a.advance(ctx, r.state, verified); err == nil {
		r.state, err = a.advance(ctx, r.state, archived)
	}
	return a.failed(ctx, r, err)
}

// evict removes a session from the graph unless Config.Keep is set, and deletes the archives that it no longer needs.
func (a *Archiver) evict(ctx context.Context, r *run) (err error) {
	if !a.config.Keep {
		r.state, err = a.advance(ctx, r.state, removed)
	}
	if err == nil {
		err = a.deleteOld(ctx, r.state)
	}
	r.done = err == nil
	return a.failed(ctx, r, err)
}

// finish takes all steps after the read-back.
func (a *Archiver) finish(ctx context.Context, r *run) error {
	if err := a.confirm(ctx, r); err != nil {
		return err
	}
	return a.evict(ctx, r)
}

// failed records the error of a run, if there is one, and returns it with the session's id.
func (a *Archiver) failed(ctx context.Context, r *run, err error) error {
	if err == nil {
		return nil
	}
	a.recordError(ctx, r.id, err)
	return fmt.Errorf("archive session %s: %w", r.id, err)
}

// needsNewID reports whether the vault holds different or corrupt data under the archive id, or nothing. Either an
// agent or template that the session uses has changed since an earlier attempt, or the vault has lost the archive.
func needsNewID(err error) bool {
	return errors.Is(err, vault.ErrConflict) || errors.Is(err, vault.ErrNotFound) || isUnreadable(err)
}

// isUnreadable reports whether an archive is corrupt or has an unknown format.
func isUnreadable(err error) bool {
	return errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrFormat)
}

func refused(format string, args ...any) error {
	return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchiveStep, Message: fmt.Sprintf(format, args...)}
}

// storeOnce plans, exports and encrypts, uploads and reads back. An interrupted attempt is repeated under the same archive
// id unless newID is set.
func (a *Archiver) storeOnce(ctx context.Context, r *run, s Session, newID bool) (*logpb.ArchiveState, error) {
	id := r.id
	state, err := a.plan(ctx, id, s, newID)
	if err != nil {
		return nil, err
	}
	var sealed *vault.Sealed
	var vaultID string
	var hasPolicy bool
	err = a.whilePlanned(ctx, state, func(ctx context.Context) error {
		if sealed, err = a.exportEncrypted(ctx, r, s, state); err == nil {
			vaultID, hasPolicy, err = a.upload(ctx, sealed, s.Policy)
		}
		return err
	})
	if sealed != nil {
		defer func() { _ = sealed.Close() }() // an unlinked temporary file
	}
	state.VaultId = cmp.Or(vaultID, state.VaultId, state.ArchiveId)
	if errors.Is(err, vault.ErrConflict) { // a different archive has this id, and must not be deleted
		return nil, err
	}
	if err != nil { // the upload may have succeeded despite the error
		return nil, errors.Join(err, a.undoUpload(ctx, id, state))
	}
	if state.Digest, err = hex.DecodeString(sealed.Manifest.ExportSHA256); err != nil {
		return nil, err
	}
	next, err := a.advance(ctx, state, stored)
	if err != nil {
		return nil, errors.Join(err, a.undoUpload(ctx, id, state))
	}
	err = vault.ReadBack(ctx, a.config.Vault, next.VaultId, sealed.Manifest, a.config.Keys, nil)
	a.config.Done("retrieve", err)
	if err != nil && !seeded.IgnoreArchiveReadBack {
		return nil, fmt.Errorf("read back the archive from the vault: %w", err)
	}
	if s.Policy != nil && !hasPolicy {
		if err := a.applyPolicy(ctx, next.VaultId, policyOf(ctx, s.Policy)); err != nil {
			return nil, err
		}
	}
	return next, nil
}

const (
	// planPollInterval is how often an upload checks that its plan is still current, and the timeout of each check.
	planPollInterval = 10 * time.Second
	// uploadGracePeriod is how long after a session's deletion its archive may still reach the vault. It covers the
	// time to notice the deletion, clock skew, and a vault that completes a cancelled request.
	uploadGracePeriod = time.Minute
)

// whilePlanned runs do, and cancels its context soon after the session is deleted or another caller advances its
// archival.
func (a *Archiver) whilePlanned(ctx context.Context, plan *logpb.ArchiveState, do func(context.Context) error) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil) // also after a panic
	var poller sync.WaitGroup
	poller.Go(func() {
		tick := time.NewTicker(planPollInterval)
		defer tick.Stop()
		for ctx.Err() == nil {
			select {
			case <-tick.C:
				if err := panics.Catch(func() error { return a.checkPlan(ctx, plan) }); err != nil {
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
	poller.Wait()
	return err
}

// checkPlan returns an error if the plan is no longer the session's current archival state.
func (a *Archiver) checkPlan(ctx context.Context, plan *logpb.ArchiveState) error {
	ctx, cancel := context.WithTimeout(ctx, planPollInterval)
	defer cancel()
	s, err := a.config.Graph.State(ctx, plan.SessionId)
	if err == nil && s.Archive.GetChanged() != plan.Changed {
		err = errConcurrentArchival
	}
	return err
}

// MayBeUploading reports whether an upload may still be in flight for a deleted session: the archive was planned but not
// recorded as stored when the session was deleted, and the grace period has not passed.
func (a *Archiver) MayBeUploading(orphan *logpb.ArchiveState) bool {
	return len(orphan.Digest) == 0 && a.config.Now().Sub(time.Unix(0, orphan.Changed)).Abs() < uploadGracePeriod // commit timestamps may be far ahead of this clock
}

// undoUpload deletes an uploaded archive that no archival state refers to, because another caller won the race or the
// session was deleted. A vault that assigns its own ids returns the same id for the same content, so the archive is
// kept if the session's current state refers to either of its ids.
func (a *Archiver) undoUpload(ctx context.Context, id string, state *logpb.ArchiveState) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	s, err := a.config.Graph.State(ctx, id)
	if err != nil && !errors.Is(err, graph.NotFound) {
		return err
	}
	needed := s.Archive.GetVaultId() == state.VaultId || s.Archive.GetArchiveId() == state.ArchiveId ||
		slices.ContainsFunc(s.Archive.GetOlder(), func(o *logpb.OldArchive) bool { return o.VaultId == state.VaultId })
	if needed {
		return nil
	}
	return a.deleteFromVault(ctx, id, state.VaultId)
}

// exportEncrypted exports a session to an encrypted spool file. If the session will be evicted, it also waits for the
// feed consumers to receive the session's events.
func (a *Archiver) exportEncrypted(ctx context.Context, r *run, s Session, state *logpb.ArchiveState) (*vault.Sealed, error) {
	revision, err := RevisionOf(state.ArchiveId)
	if err != nil {
		return nil, err
	}
	select {
	case a.exports <- struct{}{}:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	release := sync.OnceFunc(func() { <-a.exports })
	defer release()
	return vault.Seal(ctx, a.config.Spool, a.config.Keys, func(w io.Writer) (archive.Claims, error) {
		extent, err := a.config.Graph.Export(ctx, r.id, revision, w)
		release()
		r.extent = extent
		if err == nil && !a.config.Keep {
			err = a.config.Graph.AwaitConsumers(ctx, extent.Newest)
		}
		return archive.Claims{
			ArchiveID: state.ArchiveId, SessionID: r.id, Revision: revision, ArchivedAt: a.config.Now().UTC(),
			SessionCreatedAt: s.Created, SessionUpdatedAt: s.Updated,
			Policy: state.Policy, Nodes: extent.Nodes, Edges: extent.Edges,
		}, err
	})
}

// upload stores an archive, and reports whether that has also put it under the policy p, which may be nil.
func (a *Archiver) upload(ctx context.Context, sealed *vault.Sealed, p *logpb.RetentionPolicy) (string, bool, error) {
	days := a.config.RetentionDays
	switch {
	case p.GetAutoDelete():
		days = int(p.Days)
	case days > 0: // 0 leaves retention to the vault
		days = max(days, int(p.GetDays()))
	}
	policyID := ""
	if _, ok := a.config.Vault.(vault.PolicyStorer); ok && p != nil {
		policyID, _ = a.createPolicy(ctx, policyOf(ctx, p)) // applyPolicy tries again, and reports a failure
	}
	item := vault.Item{Manifest: sealed.Manifest, Payload: sealed, RetentionDays: days}
	id, hasPolicy, err := vault.StoreWithPolicy(ctx, a.config.Vault, item, policyID)
	a.config.Done("archive", err)
	if err == nil && hasPolicy {
		a.config.Done("policy", nil)
	}
	return id, hasPolicy, err
}

// plan commits the PLANNED step with the archive id to use. An outdated archive moves to the list of older ones and is
// kept until the new one exists.
func (a *Archiver) plan(ctx context.Context, id string, s Session, newID bool) (*logpb.ArchiveState, error) {
	old := s.Archive
	next := &logpb.ArchiveState{SessionId: id, ArchiveId: tenantctx.Prefix(ctx) + archiveID(id, s.Revision), Policy: s.Policy.GetName(), Changed: old.GetChanged(), Older: old.GetOlder()}
	switch {
	case old.GetArchiveId() == "":
	case old.Step != restored && s.Unchanged && !newID:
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
		return nil, refused("session %s has %d older %s still needed or cannot be deleted: "+
			"restore the archived sessions that it has edges to, then archive it",
			id, len(old.Older), plural.Choose(len(old.Older), "archive that is", "archives that are"))
	}
	return a.advance(ctx, next, planned)
}

// archiveID returns the id for the archive of a session at a revision, without the tenant's prefix. An erasure
// finds archives by this form, which every release has used.
func archiveID(sessionID string, revision uint64) string {
	return fmt.Sprintf("%s-%016x", sessionID, revision)
}

// RevisionOf returns the revision at which an archive was planned, which is part of its id.
func RevisionOf(archiveID string) (uint64, error) {
	r, err := strconv.ParseUint(archiveID[strings.LastIndexByte(archiveID, '-')+1:], 16, 64)
	if err != nil {
		return 0, fmt.Errorf("archive id %q contains no revision", archiveID)
	}
	return r, nil
}
