package mcp

// Over stdio, the server may be of an earlier release than this client. It then lacks methods, and ignores newer filters.

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// checkUser refuses a user that the server would ignore, because it would return the records of all users.
func (c *Client) checkUser(ctx context.Context, user string) error {
	if user == "" {
		return nil
	}
	_, err := graphgrpc.NewUsageServiceClient(c.Conn).Resolve(ctx, &pb.ResolveRequest{Ref: "user", Kind: "trace"})
	if isUnimplemented(err) {
		return errors.New("the server is too old to select by user: upgrade it")
	}
	return err
}

// checkNewFilters refuses the filters of 0.6.0 if the server would ignore them.
func (c *Client) checkNewFilters(ctx context.Context, req proto.Message) error {
	for _, name := range []string{"service", "requested_model", "with_session_scores", "infer_agents"} {
		if field := fieldOf(req, name); field == nil || !req.ProtoReflect().Has(field) {
			continue
		}
		return c.requireRelease6(ctx, name)
	}
	return nil
}

// requireRelease6 refuses an argument if the server is older than 0.6.0. Such a server cannot group by service.
func (c *Client) requireRelease6(ctx context.Context, argument string) error {
	_, err := graphgrpc.NewUsageServiceClient(c.Conn).Usage(ctx, &pb.UsageRequest{GroupBy: []string{"service"}, TraceId: "-"})
	if status.Code(err).String() == "InvalidArgument" {
		return fmt.Errorf("the server is too old for %s: upgrade it", argument)
	}
	return err
}

// resolveOnOlderServer finds the newest session with a key or, failing that, takes a UUID for the id of one.
func (c *Client) resolveOnOlderServer(ctx context.Context, ref string) (*pb.ResolveResponse, error) {
	list, err := graphgrpc.NewUsageServiceClient(c.Conn).ListSessionSummaries(ctx, &pb.ListSessionSummariesRequest{SessionKey: ref, Limit: 1})
	if len(list.GetSessions()) > 0 {
		ref = list.Sessions[0].Id
	} else if !isUUID(ref) {
		return &pb.ResolveResponse{Warnings: list.GetWarnings()}, err
	}
	return &pb.ResolveResponse{Matches: []*pb.Reference{{Id: strings.ToLower(ref), MatchedBy: "id"}}}, nil
}

func isUnimplemented(err error) bool { return status.Code(err).String() == "Unimplemented" }
