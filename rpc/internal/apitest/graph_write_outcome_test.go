package apitest

import (
	"errors"
	"strconv"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func TestAPartlyCommittedRequestIsNoDefiniteFailure(t *testing.T) {
	t.Parallel()
	r := start(t)
	vote := &pb.Score{Id: "vote", CallId: "c", Name: "helpful", Value: structpb.NewNumberValue(1), Comment: "kept"}
	batch := &pb.BatchScoresRequest{Scores: []*pb.Score{vote, vote}} // a repeated id needs a second command
	for accepted, stored := range [][]string{nil, {"kept"}} {
		proposed := -1 // the read barrier comes first
		r.log.Set(func() {
			r.log.Fault = func() error {
				proposed++
				if proposed <= accepted {
					return nil
				}
				return &rpc.LogError{Kind: rpc.DiskReserve, NotProposed: true, Err: errors.New("disk is full")}
			}
		})
		_, err := graphgrpc.NewScoreServiceClient(r.conn).Batch(r.ctx(), batch)
		wantRefusal(t, err, codes.ResourceExhausted, "DISK_RESERVE", "disk is full")
		got := fixture.InfoOf(err).GetMetadata()["not_proposed"]
		if want := strconv.FormatBool(accepted == 0); got != want {
			t.Errorf("after %d commands: not_proposed is %q, want %q", accepted, got, want)
		}
		r.log.Set(func() { r.log.Fault = nil })
		r.wantScores(&pb.ListScoresRequest{}, stored...)
	}
}

func TestTheRetryOfADeletedScoreSaysThatItTookEffect(t *testing.T) {
	t.Parallel()
	r := start(t)
	scores, keyed := graphgrpc.NewScoreServiceClient(r.conn), r.ctx("idempotency-key", "k")
	vote := &pb.Score{Id: "vote", CallId: "c", Name: "helpful", Value: structpb.NewNumberValue(1)}
	must[*pb.Score](t)(scores.Put(keyed, vote))
	must[*emptypb.Empty](t)(scores.Delete(r.ctx(), &pb.ScoreRequest{Id: vote.Id}))
	_, err := scores.Put(keyed, vote)
	wantRefusal(t, err, codes.NotFound, graph.ReasonResultDeleted, "took effect")
	r.wantScores(&pb.ListScoresRequest{})
}
