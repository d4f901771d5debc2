package composite

import (
	"context"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const scoreName = "helpful"

// scores are replaced and deleted, and read by id, in a list and in the usage. A key is the id of a score, the id of the
// call that it rates, and that call's session key.
type scores struct {
	// value grows with each put, so a read shows which put it found.
	value float64
}

func (s *scores) probe(ctx context.Context, c *client) error {
	key := "probe-" + c.unique()
	if err := s.prepare(ctx, c, key); err != nil {
		return err
	}
	return c.probe(ctx, putScore(key, 0))
}

func (*scores) prepare(ctx context.Context, c *client, key string) error {
	return c.probe(ctx, recordCall(plainCall(key)))
}

func (s *scores) change(c *client, key string) call {
	if c.random.IntN(6) == 0 {
		remove := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			_, err := graphgrpc.NewScoreServiceClient(conn).Delete(ctx, &pb.ScoreRequest{Id: key}, o...)
			return nil, err
		}
		return registerCall(check.ScorePrefix+check.RegisterDelete, "Delete", check.Register{Key: key}, remove)
	}
	s.value++
	return registerCall(check.ScorePrefix+check.RegisterWrite, "Put", scoreValue(key, 1, s.value), putScore(key, s.value))
}

func putScore(key string, value float64) over {
	return func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		score := &pb.Score{Id: key, CallId: key, Name: scoreName, Value: structpb.NewNumberValue(value)}
		_, err := graphgrpc.NewScoreServiceClient(conn).Put(ctx, score, o...)
		return nil, err
	}
}

func (*scores) reads(key string) []call {
	f, asked := check.ScorePrefix+check.RegisterRead, check.Register{Key: key}
	get := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		reply, err := graphgrpc.NewScoreServiceClient(conn).Get(ctx, &pb.ScoreRequest{Id: key}, o...)
		if err != nil {
			return asked, err
		}
		return scoreValue(key, 1, reply.GetValue().GetNumberValue()), nil
	}
	list := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		reply, err := graphgrpc.NewScoreServiceClient(conn).List(ctx, &pb.ListScoresRequest{CallId: key}, o...)
		if len(reply.GetScores()) == 0 {
			return asked, err
		}
		return scoreValue(key, len(reply.Scores), reply.Scores[0].GetValue().GetNumberValue()), err
	}
	usage := func(ctx context.Context, conn grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		total, err := usageOf(ctx, conn, key, o)
		summary := total.GetScores()[scoreName]
		if summary == nil {
			return asked, err
		}
		return scoreValue(key, int(summary.Count), summary.GetMean()), err
	}
	return []call{registerCall(f, "Get", asked, get), registerCall(f, "List", asked, list), registerCall(f, "Usage", asked, usage)}
}

func scoreValue(key string, count int, value float64) check.Register {
	return check.Register{Key: key, Count: count, Value: new(strconv.FormatFloat(value, 'f', -1, 64))}
}
