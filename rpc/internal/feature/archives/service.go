// Package archives serves ArchiveService, and gives the archiver its access to the graph: export, eviction, restore and expiry.
//
// It does not talk to a vault. The archiver (rpc/internal/feature/archives/archival) does, and decides the order of the steps.
package archives

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// Archiver archives sessions to a vault and restores them.
type Archiver interface {
	Archive(ctx context.Context, sessionID string) error
	// Sweep archives the sessions that have had no write for the duration idle, and reports its progress.
	Sweep(ctx context.Context, idle time.Duration, report func(archival.Progress) error) (archival.Progress, error)
	Verify(ctx context.Context, sessionID string) error
	// Rekey makes all archives readable with the newest key, and reports its progress.
	Rekey(ctx context.Context, report func(archival.Progress) error) (archival.Progress, error)
	Restore(ctx context.Context, sessionID string) (edgesLeftOut int64, err error)
	Delete(ctx context.Context, sessionID string) error
	// DeleteSeen is a conditional Delete: it succeeds only if the archival is still in the given state.
	DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error
	// Govern applies the session's retention policy and legal hold to its archive in the vault, if it has one.
	Govern(ctx context.Context, sessionID string) error
	// VerifyIdentity checks that the configured vault is the one that holds the graph's archives.
	VerifyIdentity(ctx context.Context) error
	// MayBeUploading reports whether an upload may still be in flight for a deleted session.
	MayBeUploading(orphan *logpb.ArchiveState) bool
	// Tidy garbage-collects the archives of deleted sessions.
	Tidy(ctx context.Context) error
	// Sought searches the vault for all archives of the given sessions, including those that the graph does not know,
	// and deletes them. It keeps the archives of later sessions with the same ids.
	Sought(ctx context.Context, sessionIDs map[string]bool) error
	// TidyStates is Tidy for some archival states.
	TidyStates(context.Context, []archival.Archived) error
	// DeleteTenantArchives deletes every archive of the context's tenant that no session refers to.
	DeleteTenantArchives(context.Context) error
	// ReadNodes visits the nodes in the archive of a session, and restores nothing.
	ReadNodes(ctx context.Context, state *logpb.ArchiveState, visit func(*pb.Node)) error
	// CheckLost takes an error of ReadNodes. It returns nil if the archive is lost or unreadable.
	CheckLost(ctx context.Context, err error) error
}

// ErrNoVault refuses a call that needs an archiver.
var ErrNoVault = jobfailure.WithCode(errors.New("no vault is configured on this node; set --vault-url"), "NO_VAULT")

// maxArchivesInReply bounds a page of List.
const (
	maxArchivesInReply     = 1000
	defaultArchivesInReply = 100
)

// Service implements ArchiveService, except for the calls of package retention.
type Service struct {
	graphgrpc.UnimplementedArchiveServiceServer
	Engine *txn.Engine
	// KeepQuarantined stores what the tenant's quarantines have reached.
	KeepQuarantined func(context.Context)
	// KeepSubjects passes the subjects of a session to the records derived from it, before the session is deleted.
	KeepSubjects func(ctx context.Context, sessionID string) error
	// AroundDeletion calls remove, which deletes a session, and then deletes what goes with the session but is outside it.
	AroundDeletion func(ctx context.Context, sessionID string, expires bool, remove func() error) error
	// PreviewPolicy returns a proposed policy with its defaults, and the policies that the tenant would have with it.
	PreviewPolicy func(context.Context, *pb.RetentionPolicy) (*pb.RetentionPolicy, []*logpb.RetentionPolicy, error)

	archiver atomic.Pointer[Archiver]
}

// archiverFor validates a session id and returns it with the archiver, or ErrNoVault.
func (s *Service) archiverFor(id string) (Archiver, string, error) {
	id, err := graph.CheckSessionID("session_id", id)
	if err != nil {
		return nil, "", err
	}
	archiver, err := s.Archiver()
	return archiver, id, err
}

// Archiver returns the archiver, or ErrNoVault.
func (s *Service) Archiver() (Archiver, error) {
	if archiver := s.archiver.Load(); archiver != nil {
		return *archiver, nil
	}
	return nil, ErrNoVault
}

// SetArchiver sets the archiver, which must work on [Service.Graph].
func (s *Service) SetArchiver(a Archiver) { s.archiver.Store(&a) }

func (s *Service) Archive(ctx context.Context, req *pb.ArchiveSessionRequest) (*pb.SessionArchive, error) {
	archiver, id, err := s.archiverFor(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := archiver.Archive(ctx, id); err != nil {
		return nil, archiverError(ctx, err)
	}
	return s.readArchive(ctx, id)
}

func (s *Service) ArchiveIdle(req *pb.ArchiveIdleRequest, stream grpc.ServerStreamingServer[pb.ArchiveProgress]) error {
	idle := req.GetIdleSeconds()
	if idle < 0 || idle > int64(maxIdleTime/time.Second) {
		return graph.Invalidf("idle_seconds", "is %d, must be 0 to %d", idle, int64(maxIdleTime/time.Second))
	}
	return s.streamProgress(stream, func(archiver Archiver, report func(archival.Progress) error) (archival.Progress, error) {
		return archiver.Sweep(stream.Context(), time.Duration(idle)*time.Second, report)
	})
}

func (s *Service) Rekey(_ *pb.RekeyArchivesRequest, stream grpc.ServerStreamingServer[pb.ArchiveProgress]) error {
	return s.streamProgress(stream, func(archiver Archiver, report func(archival.Progress) error) (archival.Progress, error) {
		if c := txn.CallOf(stream.Context()); c.Identity.Role == auth.Operator && !c.NamesTenant {
			return s.rekeyTenants(stream.Context(), archiver, report)
		}
		return archiver.Rekey(stream.Context(), report)
	})
}

// rekeyTenants rekeys the archives of all tenants. They share the keys, and the operator retires the old one next.
func (s *Service) rekeyTenants(ctx context.Context, archiver Archiver, report func(archival.Progress) error) (total archival.Progress, err error) {
	err = s.Graph().EachTenant(ctx, func(ctx context.Context) error {
		p, err := archiver.Rekey(ctx, func(p archival.Progress) error {
			p.Archived += total.Archived
			p.Failed += total.Failed
			return report(p)
		})
		total.Archived += p.Archived
		total.Failed += p.Failed
		return err
	})
	return total, err
}

// streamProgress runs a bulk operation and streams its progress to the caller.
func (s *Service) streamProgress(
	stream grpc.ServerStreamingServer[pb.ArchiveProgress],
	do func(Archiver, func(archival.Progress) error) (archival.Progress, error),
) error {
	archiver, err := s.Archiver()
	if err != nil {
		return err
	}
	report := func(p archival.Progress) error {
		m := &pb.ArchiveProgress{Archived: int64(p.Archived), Failed: int64(p.Failed), SessionId: p.Session}
		if p.Problem != nil {
			m.Problem = p.Problem.Error()
		}
		return stream.Send(m)
	}
	if err := report(archival.Progress{}); err != nil {
		return err
	}
	if _, err := do(archiver, report); err != nil {
		return archiverError(stream.Context(), err)
	}
	return nil
}

// maxIdleTime is a hundred years.
const maxIdleTime = 36525 * 24 * time.Hour

func (s *Service) Verify(ctx context.Context, req *pb.VerifyArchiveRequest) (*pb.SessionArchive, error) {
	archiver, id, err := s.archiverFor(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := archiver.Verify(ctx, id); err != nil {
		return nil, archiverError(ctx, err)
	}
	return s.readArchive(ctx, id)
}

func (s *Service) Restore(ctx context.Context, req *pb.RestoreSessionRequest) (*pb.RestoreSessionResponse, error) {
	archiver, id, err := s.archiverFor(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	leftOut, err := archiver.Restore(ctx, id)
	if err != nil {
		return nil, archiverError(ctx, err)
	}
	now, err := s.readArchive(ctx, id)
	if err != nil {
		return nil, err
	}
	return &pb.RestoreSessionResponse{Archive: now, EdgesLeftOut: leftOut}, s.discountRepeats(ctx, now)
}

// discountRepeats makes the calls of a restored session count once, also those that were reported again while it was
// archived, and attaches the scores that waited for it. Repeating a restore repeats this.
func (s *Service) discountRepeats(ctx context.Context, restored *pb.SessionArchive) error {
	if restored.ArchiveId == "" {
		return nil
	}
	archivedAt, err := archival.RevisionOf(restored.ArchiveId)
	if err != nil {
		return err
	}
	t, err := s.Engine.Begin(ctx, nil)
	if err != nil {
		return err
	}
	if err := dedup.DiscountRepeats(t, restored.SessionId, graph.Revision(archivedAt)); err != nil {
		return err
	}
	return score.AttachRestored(ctx, s.Engine, s.Engine.Clock(), restored.SessionId)
}

func (s *Service) Delete(ctx context.Context, req *pb.DeleteArchiveRequest) (*pb.DeleteArchiveResponse, error) {
	archiver, id, err := s.archiverFor(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := archiver.Delete(ctx, id); err != nil {
		return nil, archiverError(ctx, err)
	}
	return &pb.DeleteArchiveResponse{}, nil
}

func (s *Service) Show(ctx context.Context, req *pb.ShowArchiveRequest) (*pb.SessionArchive, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	return s.readArchive(ctx, id)
}

// readArchive reads the archival state of a session.
func (s *Service) readArchive(ctx context.Context, id string) (*pb.SessionArchive, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	_, rec, err := stored.GetSession(st.Graph, id)
	if err != nil {
		return nil, err
	}
	state, err := st.Graph.Archive(rec.Position)
	if err != nil {
		return nil, err
	}
	if state == nil {
		return nil, &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("session %s has no archive", id), ResourceType: "session", ResourceName: id}
	}
	return archiveOf(state), nil
}

func archiveOf(s *logpb.ArchiveState) *pb.SessionArchive {
	state := ""
	if s.Step != 0 {
		state = strings.ToLower(strings.TrimPrefix(s.Step.String(), "ARCHIVE_STEP_"))
	}
	shown := &pb.SessionArchive{
		SessionId: s.SessionId, ArchiveId: s.ArchiveId, VaultId: s.VaultId, State: state,
		ChangedAt: graph.Timestamp(s.Changed), Nodes: s.Nodes, Edges: s.Edges, Sha256: hex.EncodeToString(s.Digest), Problem: s.Problem,
		Policy: s.Policy, EdgesLeftOut: s.EdgesLeftOut,
	}
	if s.Hold != nil {
		shown.Hold = s.Hold.Reason
		shown.HeldSince = graph.Timestamp(s.Hold.Since)
	}
	return shown
}

func (s *Service) List(ctx context.Context, req *pb.ListArchivesRequest) (*pb.ListArchivesResponse, error) {
	limit := int(req.GetLimit())
	if limit < 0 || limit > maxArchivesInReply {
		return nil, graph.Invalidf("limit", "is %d, must be 0 to %d", limit, maxArchivesInReply)
	}
	if limit == 0 {
		limit = defaultArchivesInReply
	}
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	pages := st.PageTokens(&pb.ListArchivesRequest{})
	after := uint64(0)
	if req.GetPageToken() != "" {
		if after, _, err = pages.Verify(req.GetPageToken()); err != nil {
			return nil, err
		}
	}
	page := txn.NewPage[*pb.SessionArchive](ctx, limit)
	for row, err := range st.Archives(txn.TenantOf(ctx), graph.Position(after)) {
		if err != nil {
			return nil, err
		}
		cursor := graph.Place{Time: int64(row.Session)}
		if req.GetHeld() && row.State.Hold == nil {
			page.Skip(cursor)
		} else if _, err := page.Add(archiveOf(row.State), cursor); err != nil {
			return nil, err
		}
		if page.Next != nil {
			break
		}
	}
	return &pb.ListArchivesResponse{Archives: page.Items, NextPageToken: pages.Token(page.Next)}, nil
}

// A vaultError is a failure of the vault. It matches ErrVault and keeps the original message.
type vaultError struct{ error }

func (e vaultError) Unwrap() error { return e.error }

func (vaultError) Is(target error) bool { return target == ErrVault }

// ErrVault matches every failure of the vault.
var ErrVault = errors.New("vault request failed")

// archiverError classifies an error of the archiver. Errors of the context, the graph and the log are returned as they
// are, and any other is attributed to the vault.
func archiverError(ctx context.Context, err error) error {
	var refusal *graph.Error
	var log *txn.LogError
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, &refusal), errors.As(err, &log):
		return err
	}
	return vaultError{err}
}
