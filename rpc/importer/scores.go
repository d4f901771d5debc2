package importer

// This file imports the scores of Langfuse traces.

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// sendScores stores the scores of events. A stored score stays, because it may have been changed since the export.
func (r *recorder) sendScores(events []records.Event) error {
	for _, e := range events {
		r.run.summary.Scores += int64(len(e.Scores))
		if len(e.Scores) == 0 || r.run.options.DryRun {
			continue
		}
		if r.run.options.Memories == nil {
			r.run.note(Note{Source: r.source, Where: e.Where, Reason: "its scores are not imported without Options.Memories"})
			continue
		}
		for _, s := range e.Scores {
			refusal, err := r.sendScore(s)
			if isRefusal(err) {
				refusal = status.Convert(err).Message()
			} else if err != nil {
				return err
			}
			if refusal != "" {
				r.run.problem(Problem{Source: r.source, Where: e.Where, Reason: "a score was not stored: " + refusal})
			}
		}
	}
	return nil
}

func (r *recorder) sendScore(s *pb.Score) (refusal string, err error) {
	client := graphgrpc.NewScoreServiceClient(r.run.options.Memories)
	_, err = client.Get(r.ctx, &pb.ScoreRequest{Id: s.Id})
	if err == nil {
		r.run.summary.Unchanged++
	}
	if status.Code(err) != codes.NotFound {
		return "", err
	}
	reply, err := client.Batch(r.ctx, &pb.BatchScoresRequest{Scores: []*pb.Score{s}})
	for _, result := range reply.GetResults() {
		if result.Error != "" {
			return result.Error, nil
		}
		r.run.summary.Created++
	}
	return "", err
}
