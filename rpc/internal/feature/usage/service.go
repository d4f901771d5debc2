package usage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	BeginRead(context.Context) (*txn.Snapshot, error)
	OpenSnapshot(context.Context) (*txn.Snapshot, error)
	AwaitConsistency(context.Context) error
	RunQueryHooks(context.Context, *pb.QueryRequest) (afterQuery func(nodes int), err error)
	OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error)
	TimeRead() func()
	RequireLevel(ctx context.Context, level uint32, action string) error
	ProposeInternal(context.Context, graph.Tenant, *logpb.Command) (fsm.Result, error)
}

// Service implements UsageService.
type Service struct {
	graphgrpc.UnimplementedUsageServiceServer
	Graph Graph
	// MetadataKeys are those of the [Consumer].
	MetadataKeys []string

	// sampleLimits replaces the usual limits in tests.
	sampleLimits sampleLimits
}

// read calls fn with the usage rows of the call's tenant, without what is under a tombstone.
func (u *Service) read(ctx context.Context, fn func(*txn.Snapshot, *Reader) error) error {
	defer u.Graph.TimeRead()()
	if err := u.Graph.AwaitConsistency(ctx); err != nil {
		return err
	}
	return u.ReadLocal(ctx, fn)
}

// ReadLocal calls fn with the visible rows of the call's tenant. The call must have waited for its consistency level.
func (u *Service) ReadLocal(ctx context.Context, fn func(*txn.Snapshot, *Reader) error) error {
	st, rows, err := u.Graph.OpenDerived(ctx, Name)
	if err != nil {
		return err
	}
	defer rows.Close()
	if err := rows.ExcludeHidden(); err != nil {
		return err
	}
	prices, err := st.PriceTable(st.Tenant)
	if err != nil {
		return err
	}
	return fn(st, &Reader{
		View: recorded.WithRemnants(st.Graph), live: st.Graph, state: st, Rows: rows.WithContext(ctx), MetadataKeys: u.MetadataKeys, Prices: prices,
	})
}

// explainTimeout adds advice to the error of a scan that has reached its deadline. It returns any other error as it is.
func explainTimeout(err error) error {
	if !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return fmt.Errorf("the scan did not finish in time; select a shorter period with after and before: %w", err)
}

// Usage returns totals by group.
func (u *Service) Usage(ctx context.Context, req *pb.UsageRequest) (reply *pb.UsageResponse, err error) {
	query, err := NewQuery(req)
	if err != nil {
		return nil, err
	}
	err = u.read(ctx, func(_ *txn.Snapshot, r *Reader) error {
		reply, err = r.Usage(ctx, query)
		return explainTimeout(err)
	})
	return reply, err
}

// ListSessionSummaries returns a page of sessions with their totals.
func (u *Service) ListSessionSummaries(ctx context.Context, req *pb.ListSessionSummariesRequest) (*pb.ListSessionSummariesResponse, error) {
	filter, err := NewSessionFilter(req)
	if err != nil {
		return nil, err
	}
	reply := &pb.ListSessionSummariesResponse{}
	return reply, u.read(ctx, func(st *txn.Snapshot, r *Reader) error {
		pages := st.PageTokens(req)
		cursor, err := pages.Cursor(req.GetPageToken())
		if err != nil {
			return err
		}
		var next *graph.Place
		var rows int
		if filter.sessionID == "" {
			r.startBudget(ctx)
		}
		if count := paging.CountOf(ctx); count != nil {
			err = r.countSessionKeys(ctx, filter.started, count)
			rows = count.Total
		} else {
			found := &top{limit: filter.limit, cursor: cursor}
			reply.Sessions, next, err = r.sessionPage(ctx, filter, found)
			reply.StoppedEarly = paging.Flag(found.stoppedEarly(next))
			rows = len(reply.Sessions)
		}
		if err != nil {
			return explainTimeout(err)
		}
		reply.NextPageToken = pages.Token(next)
		reply.Warnings, err = r.warnings(ctx, filter.sessionID, filter.metadata, filter.active.from)
		covered := pageSpan(filter.order, cursor, next).intersect(filter.active)
		expired, expiredErr := r.expiredWarnings(req, covered, rows)
		reply.Warnings = append(reply.Warnings, expired...)
		return cmp.Or(err, expiredErr)
	})
}

// GetSessionSummary returns one session with its totals.
func (u *Service) GetSessionSummary(ctx context.Context, req *pb.GetSessionSummaryRequest) (reply *pb.SessionSummary, err error) {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return nil, err
	}
	err = u.read(ctx, func(_ *txn.Snapshot, r *Reader) error {
		reply, err = r.Session(ctx, id, req.GetConversationOnly())
		return err
	})
	return reply, err
}

// ListPrices returns the price table of the call's tenant.
func (u *Service) ListPrices(ctx context.Context, req *pb.ListPricesRequest) (*pb.PriceTable, error) {
	st, err := u.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	row, err := st.PriceTable(st.Tenant)
	if err != nil {
		return nil, err
	}
	table := &pb.PriceTable{
		Prices: row.Prices, Currency: prices.Currency(row), Defaults: cmp.Or(row.Defaults, prices.DefaultsAuto),
		DefaultsApply: prices.DefaultsApply(row), DefaultPricesDate: prices.BuiltIn().Date,
	}
	if req.GetCallModel() != "" {
		table.Prices = nil
		table.CallCost, err = NewPricer(row).callCost(req, time.Now())
		return table, err
	}
	if req.GetIncludeDefaults() {
		table.DefaultPrices = proto.CloneOf(&pb.PriceTable{Prices: prices.BuiltIn().Prices}).Prices
	}
	return table, nil
}

// UpdatePrices changes the price table of the call's tenant.
func (u *Service) UpdatePrices(ctx context.Context, req *pb.UpdatePricesRequest) (*pb.PriceTable, error) {
	update, err := prices.Update(req)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(update.Prices, prices.HasMedia) {
		if err := u.Graph.RequireLevel(ctx, txn.Level9, "a price of audio or images"); err != nil {
			return nil, err
		}
	}
	command := &logpb.Command{Operation: &logpb.Command_UpdatePrices{UpdatePrices: update}}
	if _, err := u.Graph.ProposeInternal(ctx, txn.TenantOf(ctx), command); err != nil {
		return nil, err
	}
	return u.ListPrices(ctx, nil)
}
