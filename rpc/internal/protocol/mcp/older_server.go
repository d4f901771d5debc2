package mcp

// Over stdio, the server may be of an earlier release than this client. It then has no Resolve, and ignores `user`.

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/status"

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
