package rpc

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/usage"
)

// usageService implements UsageService.
type usageService struct {
	graphgrpc.UnimplementedUsageServiceServer
	server *Server
}

// read calls fn with the usage rows of the call's tenant, without what is under a tombstone.
func (u *usageService) read(ctx context.Context, fn func(*readState, *usage.Reader) error) error {
	defer u.server.metrics.Read()()
	st, rows, err := u.server.beginDerivedRead(ctx, usage.Name)
	if err != nil {
		return err
	}
	defer rows.Close()
	if err := rows.ExcludeHidden(); err != nil {
		return err
	}
	prices, err := st.Prices(st.tenant)
	if err != nil {
		return err
	}
	return fn(st, &usage.Reader{View: st.view, Rows: rows.Tx, MetadataKeys: u.server.cfg.UsageMetadataKeys, Prices: prices})
}

// Usage returns totals by group.
func (u *usageService) Usage(ctx context.Context, req *pb.UsageRequest) (reply *pb.UsageResponse, err error) {
	query, err := usage.NewQuery(req)
	if err != nil {
		return nil, err
	}
	err = u.read(ctx, func(_ *readState, r *usage.Reader) error {
		reply, err = r.Usage(ctx, query)
		return err
	})
	return reply, err
}

// ListSessionSummaries returns a page of sessions with their totals.
func (u *usageService) ListSessionSummaries(ctx context.Context, req *pb.ListSessionSummariesRequest) (*pb.ListSessionSummariesResponse, error) {
	filter, err := usage.NewSessionFilter(req)
	if err != nil {
		return nil, err
	}
	// The times are left out of the token: a client that computes them from the clock sends others with each page.
	selection := proto.CloneOf(req)
	selection.Limit, selection.PageToken = 0, ""
	selection.After, selection.Before, selection.ActiveAfter, selection.ActiveBefore = nil, nil, nil, nil
	reply := &pb.ListSessionSummariesResponse{}
	return reply, u.read(ctx, func(st *readState, r *usage.Reader) error {
		pages := st.pageTokens(ctx, selection)
		cursor, err := pages.cursor(req.GetPageToken())
		if err != nil {
			return err
		}
		reply.Sessions, cursor, err = r.Sessions(ctx, filter, cursor)
		reply.NextPageToken = pages.token(cursor)
		return err
	})
}

// GetSessionSummary returns one session with its totals.
func (u *usageService) GetSessionSummary(ctx context.Context, req *pb.GetSessionSummaryRequest) (reply *pb.SessionSummary, err error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	err = u.read(ctx, func(_ *readState, r *usage.Reader) error {
		reply, err = r.Session(ctx, id)
		return err
	})
	return reply, err
}

// ListPrices returns the price table of the call's tenant.
func (u *usageService) ListPrices(ctx context.Context, _ *pb.ListPricesRequest) (*pb.PriceTable, error) {
	st, err := u.server.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	prices, err := st.Prices(st.tenant)
	return &pb.PriceTable{Prices: prices}, err
}

// UpdatePrices changes the price table of the call's tenant.
func (u *usageService) UpdatePrices(ctx context.Context, req *pb.UpdatePricesRequest) (*pb.PriceTable, error) {
	update, err := usage.PriceUpdate(req)
	if err != nil {
		return nil, err
	}
	if err := u.server.requireLevel2(ctx, "setting a price"); err != nil {
		return nil, err
	}
	command := &logpb.Command{Operation: &logpb.Command_UpdatePrices{UpdatePrices: update}}
	if _, err := u.server.proposeInternal(ctx, tenantOf(ctx), command); err != nil {
		return nil, err
	}
	return u.ListPrices(ctx, nil)
}
