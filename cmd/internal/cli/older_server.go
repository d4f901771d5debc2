package cli

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A release describes a version that added request fields, which older servers ignore.
type release struct {
	// probe makes the cheapest valid call of a method that came with the release.
	probe func(context.Context, grpc.ClientConnInterface) error
	// requests are those that gained the field then, if others had it before.
	requests []protoreflect.Name
}

// The releases 0.4.0 to 0.9.0.
var (
	release4         = &release{probe: probeResolve}
	release4InScores = release4.in("ListScoresRequest", "ScoreSourcesRequest")
	release5         = &release{probe: probeScoreDefinitions}
	release6         = &release{probe: probeUsageByService}
	release9         = &release{probe: probeAlerts}
)

func (r *release) in(requests ...protoreflect.Name) *release {
	return &release{probe: r.probe, requests: requests}
}

func (r *release) appliesTo(req proto.Message) bool {
	return r != nil && (r.requests == nil || slices.Contains(r.requests, proto.MessageName(req).Name()))
}

// otherNewFields are checked like filters, but have no selection flag of their own.
var otherNewFields = []filter{
	{field: "time_of", flag: "time-of", since: release4},
	{field: "order_by", flag: "table spans", since: release4.in("ListSpansRequest")},
	{field: "per_call", flag: "per-call", since: release4},
	{field: "profile", flag: "profile", since: release6.in("RecallRequest")},
	{field: "earlier_messages", flag: "earlier-message", since: release9},
	{field: "omit_uuid_keys", flag: "omit-uuid-keys", since: release9},
	{field: "user", flag: "user", since: release6.in("PutMemoryRequest")},
	{field: "instructions_prompt", flag: "instructions", since: release6},
	{field: "without_labels", flag: "environment, --release or --tag with an empty value", since: release4},
}

// CheckFilters fails if a server would ignore a filter of req, and so return more than was asked for.
func (c *Call) CheckFilters(ctx context.Context, req proto.Message) error {
	checked := map[*release]bool{}
	for _, row := range slices.Concat(filters, otherNewFields) {
		field := row.fieldOf(req)
		isSet := field != nil && req.ProtoReflect().Has(field)
		if !isSet || !row.since.appliesTo(req) || checked[row.since] {
			continue
		}
		checked[row.since] = true
		if err := c.requireRelease(ctx, row.since, row.flag); err != nil {
			return err
		}
	}
	return nil
}

// RequireOnsets fails if a server is too old to find onsets, and so would pass the check of a flag.
func (c *Call) RequireOnsets(ctx context.Context, flag string) error {
	return c.requireRelease(ctx, release9, flag)
}

func (c *Call) requireRelease(ctx context.Context, r *release, flag string) error {
	err := r.probe(ctx, c.Conn)
	if status.Code(err) == codes.Unimplemented || c.hasOlderAddress(ctx, r) {
		return fmt.Errorf("the server is too old for --%s in this command; upgrade it, or name only upgraded nodes with --address", flag)
	}
	return err
}

func probeAlerts(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := graphgrpc.NewAlertServiceClient(conn).ListAlerts(ctx, &pb.ListAlertsRequest{})
	return err
}

func probeResolve(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := graphgrpc.NewUsageServiceClient(conn).Resolve(ctx, &pb.ResolveRequest{Ref: "-", Kind: TraceKind})
	return err
}

func probeScoreDefinitions(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := graphgrpc.NewScoreServiceClient(conn).ListDefinitions(ctx, &pb.ListScoreDefinitionsRequest{})
	return err
}

// probeUsageByService reports an unknown dimension as an unknown method. The trace id keeps the query from reading totals.
func probeUsageByService(ctx context.Context, conn grpc.ClientConnInterface) error {
	_, err := graphgrpc.NewUsageServiceClient(conn).Usage(ctx, &pb.UsageRequest{GroupBy: []string{"service"}, TraceId: "-"})
	if status.Code(err) == codes.InvalidArgument {
		return status.Error(codes.Unimplemented, "usage by service")
	}
	return err
}

// hasOlderAddress reports whether one of several addresses, to which the next call could go, predates a release.
func (c *Call) hasOlderAddress(ctx context.Context, r *release) bool {
	return slices.Contains(askEach(ctx, c.Program, c.addresses, func(ctx context.Context, conn grpc.ClientConnInterface) bool {
		return status.Code(r.probe(ctx, conn)) == codes.Unimplemented
	}), true)
}

// uuidPrefix matches the first 4 to 35 characters of a UUID.
var uuidPrefix = regexp.MustCompile(`^[0-9a-f]{4}[0-9a-f-]{0,31}$`)

// resolveOnOlderServer finds sessions by key or id prefix on a server without Resolve.
func (c *Call) resolveOnOlderServer(ctx context.Context, ref string) (*pb.ResolveResponse, error) {
	keyed, err := c.Usage().ListSessionSummaries(ctx, &pb.ListSessionSummariesRequest{SessionKey: ref})
	reply := &pb.ResolveResponse{Warnings: keyed.GetWarnings(), Truncated: keyed.GetNextPageToken() != ""}
	add := func(id, matchedBy string) {
		reply.Matches = append(reply.Matches, &pb.Reference{Kind: SessionKind, Id: id, MatchedBy: matchedBy})
	}
	for _, s := range keyed.GetSessions() {
		add(s.Id, matchedByKey)
	}
	prefix := strings.ToLower(ref)
	switch {
	case len(reply.Matches) == 0 && uuidPrefix.MatchString(prefix):
		for page, err := range client.Pages(ctx, c.Graph.ListSessions, &pb.ListSessionsRequest{Limit: graph.MaxQueryLimit}) {
			if err != nil || len(reply.Matches) > maxCandidates {
				return reply, err
			}
			for _, s := range page.Sessions {
				if strings.HasPrefix(s.Id, prefix) {
					add(s.Id, matchedByPrefix)
				}
			}
		}
	case status.Code(err) != codes.Unimplemented:
		return reply, err
	case !IsUUID(ref):
		add(ref, "id") // a server without session keys says itself what is wrong with the id
	}
	return reply, nil
}
