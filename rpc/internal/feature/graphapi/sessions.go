package graphapi

import (
	"context"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CreateSession opens a session.
func (s *Service) CreateSession(ctx context.Context, req *pb.CreateSessionRequest) (*pb.Session, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	if err := graph.CheckMetadata("metadata", req.GetMetadata()); err != nil {
		return nil, err
	}
	done, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{
		Session: &pb.Session{Id: txn.NewID(), Metadata: req.GetMetadata()},
	}}})
	if err != nil {
		return nil, err
	}
	return txn.FirstNode(done).GetSession(), nil
}

// GetSession returns a session.
func (s *Service) GetSession(ctx context.Context, req *pb.GetSessionRequest) (*pb.Session, error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	session, _, err := stored.GetSession(st.Graph, id)
	return session, err
}

// DeleteSession deletes a session and all its records.
func (s *Service) DeleteSession(ctx context.Context, req *pb.DeleteSessionRequest) (*emptypb.Empty, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	if err := s.KeepSubjects(ctx, id); err != nil {
		return nil, err
	}
	return &emptypb.Empty{}, s.AroundDeletion(ctx, id, false, func() error {
		_, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_DeleteSession{
			DeleteSession: &logpb.DeleteSession{SessionId: id},
		}})
		return err
	})
}

// CloseSession ends a session.
func (s *Service) CloseSession(ctx context.Context, req *pb.CloseSessionRequest) (*pb.Session, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	done, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_CloseSession{
		CloseSession: &logpb.CloseSession{SessionId: id},
	}})
	if err != nil {
		return nil, err
	}
	return txn.FirstNode(done).GetSession(), nil
}

// ListSessions lists sessions, newest first.
func (s *Service) ListSessions(ctx context.Context, req *pb.ListSessionsRequest) (*pb.ListSessionsResponse, error) {
	limit, offset, err := checkPaging(req.GetLimit(), req.GetOffset(), graph.DefaultQueryLimit)
	if err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	pages := st.PageTokens(&pb.ListSessionsRequest{})
	from, err := pages.Cursor(req.GetPageToken())
	if err != nil {
		return nil, err
	}
	page, err := graph.Sessions().Page(st.Graph, graph.Paging{
		From: from, Offset: offset, Limit: limit, MaxBytes: txn.MaxPageBytes, Grown: txn.CallOf(ctx).ReserveReply,
	})
	if err != nil {
		return nil, err
	}
	reply := &pb.ListSessionsResponse{TotalCount: page.Total, NextPageToken: pages.Token(page.Next)}
	for _, n := range page.Nodes {
		reply.Sessions = append(reply.Sessions, n.GetSession())
	}
	return reply, nil
}

// checkPaging checks limit and offset of a request and fills in the default limit.
func checkPaging(limit, offset int32, defaultLimit int) (most, skip int, err error) {
	switch {
	case limit < 0:
		return 0, 0, graph.Invalidf("limit", "must not be negative, got %d", limit)
	case limit > graph.MaxQueryLimit:
		return 0, 0, graph.Invalidf("limit", "is %d, at most %d", limit, graph.MaxQueryLimit)
	case offset < 0:
		return 0, 0, graph.Invalidf("offset", "must not be negative, got %d", offset)
	case limit == 0:
		return defaultLimit, int(offset), nil
	default:
		return int(limit), int(offset), nil
	}
}
