package erase

// An archive names the calls and traces by which other records are found, so it must be read before it is deleted. But an outage of
// the vault must not keep live data. If Ada has a live and an archived session, the erasure deletes the live one and whatever else
// it can find without the archive. It then waits for the vault, and searches again.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

const (
	// briefReadTimeout is how long the first attempt to read an archive may delay the deletion of live sessions.
	briefReadTimeout = 2 * time.Second
	// maxUnread bounds the entries of a draft's review list that stand for unread archives. They must fit between
	// maxListBytes and the limit of a receipt.
	maxUnread = 500
)

// archiveReads reads the archives of one search, and tells an outage from a loss. After an outage it reads no more.
type archiveReads struct {
	service *Service
	isBrief bool
	// outage is a failure that may pass, and unread lists the sessions that it affects.
	outage error
	unread []string
	// anyLost is true if an archive will never be read.
	anyLost bool
}

func (r *archiveReads) reader(ctx context.Context) func(*logpb.ArchiveState, func(*pb.Node)) error {
	return func(state *logpb.ArchiveState, visit func(*pb.Node)) error {
		if r.outage == nil {
			if err := r.read(ctx, state, visit); r.outage == nil { // the archive was read, or is lost
				return err
			}
		}
		if len(r.unread) < maxUnread {
			r.unread = append(r.unread, state.SessionId)
		}
		return r.outage
	}
}

func (r *archiveReads) read(ctx context.Context, state *logpb.ArchiveState, visit func(*pb.Node)) error {
	if r.isBrief {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, briefReadTimeout)
		defer cancel()
	}
	err := r.service.archiveReader(ctx)(state, visit)
	if err == nil {
		return nil
	}
	if cause := cmp.Or(r.service.outageOf(ctx, err), ctx.Err()); cause != nil {
		r.outage = fmt.Errorf("read the archive of session %s: %w", state.SessionId, cause)
	} else {
		r.anyLost = true
	}
	return err
}

// outageOf returns nil if the error of a read shows that the archive is lost or unreadable, and otherwise why to try again.
func (a *Service) outageOf(ctx context.Context, err error) error {
	archiver, noVault := a.Archiver()
	if noVault != nil {
		return noVault
	}
	return archiver.CheckLost(ctx, err)
}

// addFailedReads records the failed reads of archives in the draft.
func (p *erasurePlan) addFailedReads(reads *archiveReads) {
	p.draft.DigestsIncomplete = p.draft.DigestsIncomplete || reads.anyLost
	if reads.outage == nil {
		return
	}
	var unread []receipt.ListedRecord
	for _, id := range reads.unread {
		unread = append(unread, p.withCause(receipt.ListedRecord{ID: id, Kind: "session", Reason: receipt.UnreadReason}, receipt.Unread))
	}
	p.draft.Resolved = false
	p.draft.ToReview = append(unread, p.draft.ToReview...)
}

// resume completes a plan that has waited for archives with its earlier state, whose records may be deleted by now.
func (p *erasurePlan) resume(st *txn.Snapshot, before *logpb.Erasure, earlier erasure.Draft) error {
	p.Problem = ""
	p.Ordered = false // the backup repository needs the new marks
	added := (len(p.draft.MemoryDigests) - len(earlier.MemoryDigests)) / recorded.MarkBytes
	p.Memories = max(p.Memories, before.Memories+int64(added))
	listed := list{}
	listed.addListed(p.toReview, false)
	for _, r := range earlier.ToReview {
		if !r.IsUnread() {
			wasFoundAgain := p.findings.ByID[r.ID] != nil || listed[r.ID] != nil
			if !wasFoundAgain && !r.IsQuote() { // keepListed has listed the quotes
				p.addToReview(r)
			}
			continue
		}
		exists, state, err := archiveOf(st.Graph, r.ID)
		if err != nil {
			return err
		}
		wasDeletedUnread := !exists || state.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING
		p.draft.DigestsIncomplete = p.draft.DigestsIncomplete || wasDeletedUnread
	}
	if earlier.ToReviewCount > maxToReview { // the earlier list lacks some
		p.draft.ToReviewCount = max(p.draft.ToReviewCount, earlier.ToReviewCount)
	}
	p.fitReceipt()
	return nil
}

// leadsToArchivedTask reports whether a record is the result of an experiment whose archive was not read. Only the result
// leads to that session.
func leadsToArchivedTask(findings *ownership.Findings, n stored.Node) bool {
	return stored.KindOf(n.Type).CopiedToCalls && slices.ContainsFunc(graph.OriginOf(n.Node).GetSessionIds(), func(id string) bool {
		return findings.ByID[id] != nil && findings.ByID[id].Action == ownership.Review
	})
}

// archiveOf returns whether a session exists, and the state of its archive.
func archiveOf(v graph.View, sessionID string) (exists bool, _ *logpb.ArchiveState, _ error) {
	rec, exists, err := v.NodeByID(sessionID)
	if err != nil || !exists {
		return false, nil, err
	}
	state, err := v.Archive(rec.Position)
	return true, state, err
}

// ProbeArchives returns nil once the vault returns the archives that an erasure waits for, or shows that they are lost.
func (e Graph) ProbeArchives(ctx context.Context, of *logpb.Erasure) error {
	ctx = txn.ForTenant(ctx, graph.Tenant(of.OfTenant))
	reads := &archiveReads{service: e.service}
	for _, r := range erasure.DraftOf(of).ToReview {
		if !r.IsUnread() || reads.outage != nil {
			break
		}
		st := e.remover().open(ctx, of)
		exists, state, err := archiveOf(st.Graph, r.ID)
		st.Close()
		if err != nil {
			return err
		}
		if exists && stored.IsEvicted(state) {
			_ = reads.read(ctx, state, func(*pb.Node) {}) // reads keeps what matters of the error
		}
	}
	return reads.outage
}

// DeleteLive deletes the sessions and records of an erasure that need no vault. It reports whether it has deleted all:
// while a session is under a legal hold, that session and the records outside sessions stay.
func (e Graph) DeleteLive(ctx context.Context, of *logpb.Erasure) (bool, error) {
	_, noVault := e.service.Archiver()
	usesVault := noVault == nil || erasure.DraftOf(of).AwaitsArchives()
	if of.WholeTenant || !usesVault {
		return true, nil // no later step can hang
	}
	a, tenant := e.remover(), graph.Tenant(of.OfTenant)
	ctx = txn.ForTenant(ctx, tenant)
	anyHeld := false
	for _, s := range of.Sessions {
		state, archive, err := a.sessionState(tenant, s)
		if archive.GetHold() != nil {
			anyHeld = true
		} else if err == nil && state != 0 && !isOnlyInVault(archive) {
			err = a.propose(ctx, tenant, deleteErased(s))
		}
		if err != nil && !errors.Is(err, graph.NotFound) {
			return false, fmt.Errorf("session %s: %w", s.Id, err)
		}
	}
	if anyHeld {
		return false, nil
	}
	if err := a.eraseRecords(ctx, of); err != nil {
		return false, err
	}
	return true, a.erasePending(ctx, tenant, of)
}
