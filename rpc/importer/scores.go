package importer

// This file imports the scores of Langfuse traces.

import (
	"cmp"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// scores translates the scores of a trace.
func (t *trace) scores(out *scribe, where string) (scores []*pb.Score) {
	for _, raw := range elements(embedded(t.fields["scores"])) {
		f, _ := parseFields(raw)
		if f == nil {
			out.noteOnce("scores", where, "has only the ids of its scores, so they are not imported")
			continue
		}
		// An export has the number of a category, or 0, in place of a value that is text.
		if text := cmp.Or(f.firstText("longStringValue"), f.firstText("stringValue")); text != "" &&
			!slices.Contains([]string{"NUMERIC", "BOOLEAN"}, f.firstText("dataType")) {
			f = f.with("value", quote(text))
		}
		s, err := legacy.Score(legacy.Event{Body: out.eventBody(f.with("traceId", t.fields["id"]))})
		if err != nil {
			out.problem(where, "score %q: %v", cutLong(f.firstText("name")), err)
			continue
		}
		s.Id = cmp.Or(s.Id, derive(out.mapping, "score", s.TraceId, compact(raw)))
		s.Timestamp = cmp.Or(s.Timestamp, t.start)
		scores = append(scores, s)
	}
	return scores
}

// sendScores stores the scores of events. A stored score stays, because it may have been changed since the export.
func (r *recorder) sendScores(events []event) error {
	for _, e := range events {
		r.run.summary.Scores += int64(len(e.scores))
		if len(e.scores) == 0 || r.run.options.DryRun {
			continue
		}
		if r.run.options.Memories == nil {
			r.run.note(Note{r.source, e.where, "its scores are not imported without Options.Memories"})
			continue
		}
		for _, s := range e.scores {
			refusal, err := r.sendScore(s)
			if isRefusal(err) {
				refusal = status.Convert(err).Message()
			} else if err != nil {
				return err
			}
			if refusal != "" {
				r.run.problem(Problem{r.source, e.where, "a score was not stored: " + refusal})
			}
		}
	}
	return nil
}

func (r *recorder) sendScore(s *pb.Score) (refusal string, err error) {
	client := graphgrpc.NewScoreServiceClient(r.run.options.Memories)
	_, err = client.Get(r.ctx, &pb.ScoreRequest{Id: s.Id})
	if err == nil {
		r.run.merger.unchanged++
	}
	if status.Code(err) != codes.NotFound {
		return "", err
	}
	reply, err := client.Batch(r.ctx, &pb.BatchScoresRequest{Scores: []*pb.Score{s}})
	for _, result := range reply.GetResults() {
		if result.Error != "" {
			return result.Error, nil
		}
		r.run.othersCreated++
	}
	return "", err
}
