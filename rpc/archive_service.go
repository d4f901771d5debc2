package rpc

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
)

// Archiver moves sessions out of the graph and back.
type Archiver interface {
	Archive(ctx context.Context, sessionID string) error
	// Sweep archives the sessions that nobody has written to for a time.
	Sweep(ctx context.Context, idle time.Duration, told func(archival.Progress) error) (archival.Progress, error)
	Verify(ctx context.Context, sessionID string) error
	// Rekey has all archives be opened by the newest key.
	Rekey(ctx context.Context, told func(archival.Progress) error) (archival.Progress, error)
	Restore(ctx context.Context, sessionID string) (edgesLeftOut int64, err error)
	Delete(ctx context.Context, sessionID string) error
	// DeleteSeen is Delete as long as the archival has not gone on from a state.
	DeleteSeen(ctx context.Context, state *logpb.ArchiveState, p *logpb.RetentionPolicy) error
	// Govern has the vault keep the archive of a session, if there is one, for as long as its policy or a legal hold says.
	Govern(ctx context.Context, sessionID string) error
	// Know says why the vault is not the one that the graph knows.
	Know(ctx context.Context) error
	// MayLand says that an archive of a session that is gone may still be on its way into the vault.
	MayLand(orphan *logpb.ArchiveState) bool
	// Tidy deletes archives from the vault whose sessions were deleted.
	Tidy(ctx context.Context) error
	// Sought deletes all archives of some sessions, also those that the graph does not know, but not those of later sessions with the same ids.
	Sought(ctx context.Context, sessionIDs map[string]bool) error
}

var errNoVault = errors.New("this node is configured for no vault; name one with --vault-url")

// maxArchivesInReply bounds a page of List.
const (
	maxArchivesInReply     = 1000
	defaultArchivesInReply = 100
)

// archiveAdmin is ArchiveService.
type archiveAdmin struct {
	graphgrpc.UnimplementedArchiveServiceServer
	*Server
}

// worker is the archiver, once there is one, for a session id that may be one.
func (a *archiveAdmin) worker(id string) (Archiver, string, error) {
	id, err := graph.CheckSessionID("session_id", id)
	if err != nil {
		return nil, "", err
	}
	if w := a.archiver.Load(); w != nil {
		return *w, id, nil
	}
	return nil, "", errNoVault
}

// SetArchiver has the server answer ArchiveService by an archiver, which works on [Server.Archives]. Until then there is no vault.
func (s *Server) SetArchiver(a Archiver) { s.archiver.Store(&a) }

func (a *archiveAdmin) Archive(ctx context.Context, req *pb.ArchiveSessionRequest) (*pb.SessionArchive, error) {
	w, id, err := a.worker(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := w.Archive(ctx, id); err != nil {
		return nil, vaultFailed(ctx, err)
	}
	return a.archive(ctx, id)
}

func (a *archiveAdmin) ArchiveIdle(req *pb.ArchiveIdleRequest, stream grpc.ServerStreamingServer[pb.ArchiveProgress]) error {
	idle := req.GetIdleSeconds()
	if idle < 0 || idle > int64(maxIdleTime/time.Second) {
		return graph.Invalidf("idle_seconds", "is %d, 0 to %d", idle, int64(maxIdleTime/time.Second))
	}
	return a.long(stream, func(w Archiver, tell func(archival.Progress) error) (archival.Progress, error) {
		return w.Sweep(stream.Context(), time.Duration(idle)*time.Second, tell)
	})
}

func (a *archiveAdmin) Rekey(_ *pb.RekeyArchivesRequest, stream grpc.ServerStreamingServer[pb.ArchiveProgress]) error {
	return a.long(stream, func(w Archiver, tell func(archival.Progress) error) (archival.Progress, error) {
		return w.Rekey(stream.Context(), tell)
	})
}

// long does something with many archives, and tells the caller how far it is.
func (a *archiveAdmin) long(stream grpc.ServerStreamingServer[pb.ArchiveProgress], do func(Archiver, func(archival.Progress) error) (archival.Progress, error)) error {
	w := a.archiver.Load()
	if w == nil {
		return errNoVault
	}
	tell := func(p archival.Progress) error {
		m := &pb.ArchiveProgress{Archived: int64(p.Archived), Failed: int64(p.Failed), SessionId: p.Session}
		if p.Problem != nil {
			m.Problem = p.Problem.Error()
		}
		return stream.Send(m)
	}
	if err := tell(archival.Progress{}); err != nil {
		return err
	}
	if _, err := do(*w, tell); err != nil {
		return vaultFailed(stream.Context(), err)
	}
	return nil
}

// maxIdleTime is a hundred years.
const maxIdleTime = 36525 * 24 * time.Hour

func (a *archiveAdmin) Verify(ctx context.Context, req *pb.VerifyArchiveRequest) (*pb.SessionArchive, error) {
	w, id, err := a.worker(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := w.Verify(ctx, id); err != nil {
		return nil, vaultFailed(ctx, err)
	}
	return a.archive(ctx, id)
}

func (a *archiveAdmin) Restore(ctx context.Context, req *pb.RestoreSessionRequest) (*pb.RestoreSessionResponse, error) {
	w, id, err := a.worker(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	leftOut, err := w.Restore(ctx, id)
	if err != nil {
		return nil, vaultFailed(ctx, err)
	}
	now, err := a.archive(ctx, id)
	return &pb.RestoreSessionResponse{Archive: now, EdgesLeftOut: leftOut}, err
}

func (a *archiveAdmin) Delete(ctx context.Context, req *pb.DeleteArchiveRequest) (*pb.DeleteArchiveResponse, error) {
	w, id, err := a.worker(req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := w.Delete(ctx, id); err != nil {
		return nil, vaultFailed(ctx, err)
	}
	return &pb.DeleteArchiveResponse{}, nil
}

func (a *archiveAdmin) Show(ctx context.Context, req *pb.ShowArchiveRequest) (*pb.SessionArchive, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	return a.archive(ctx, id)
}

// archive reads what is known of the archive of a session.
func (a *archiveAdmin) archive(ctx context.Context, id string) (*pb.SessionArchive, error) {
	st, err := a.read(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	_, rec, err := sessionOf(st.view, id)
	if err != nil {
		return nil, err
	}
	state, err := st.view.Archive(rec.Position)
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
		shown.Hold, shown.HeldSince = s.Hold.Reason, graph.Timestamp(s.Hold.Since)
	}
	return shown
}

func (a *archiveAdmin) List(ctx context.Context, req *pb.ListArchivesRequest) (*pb.ListArchivesResponse, error) {
	limit := int(req.GetLimit())
	if limit < 0 || limit > maxArchivesInReply {
		return nil, graph.Invalidf("limit", "is %d, 0 to %d", limit, maxArchivesInReply)
	}
	if limit == 0 {
		limit = defaultArchivesInReply
	}
	behind, err := uint64(0), error(nil)
	if req.GetPageToken() != "" {
		if behind, err = strconv.ParseUint(req.GetPageToken(), 16, 64); err != nil {
			return nil, graph.Invalidf("page_token", "is none that a page before has given")
		}
	}
	st, err := a.read(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	reply, last, seen := &pb.ListArchivesResponse{}, graph.Position(0), 0
	for row, err := range st.Archives(tenantOf(ctx), graph.Position(behind)) {
		if err != nil {
			return nil, err
		}
		if len(reply.Archives) == limit || seen == maxSessionsSeen {
			reply.NextPageToken = strconv.FormatUint(uint64(last), 16)
			break
		}
		last, seen = row.Session, seen+1
		if !req.GetHeld() || row.State.Hold != nil {
			reply.Archives = append(reply.Archives, archiveOf(row.State))
		}
	}
	return reply, nil
}

// vaultError is why the vault did not do what it was asked for.
type vaultError struct{ error }

func (e vaultError) Unwrap() error { return e.error }

func (vaultError) Is(target error) bool { return target == errVault }

var errVault = errors.New("the vault does not do what it was asked for")

// vaultFailed is the error of an archival as callers get it: a refusal of the graph as it is, anything else as the vault's.
func vaultFailed(ctx context.Context, err error) error {
	var refusal *graph.Error
	var log *LogError
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case errors.As(err, &refusal), errors.As(err, &log):
		return err
	}
	return vaultError{err}
}
