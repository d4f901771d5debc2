package start

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// sampleDataset is also the name of the prompt.
const sampleDataset = "returns"

// A sampleCase makes a call an item of the dataset. Runs has the output of each run.
type sampleCase struct {
	Expected string
	Runs     map[string]string
}

// publishPrompt makes a step's system prompt the next version of the managed prompt.
func (r *storyRecorder) publishPrompt(ctx context.Context, step sampleStep) error {
	prompt, err := graphgrpc.NewPromptServiceClient(r.conn).CreatePrompt(ctx, &pb.Prompt{
		Name: sampleDataset, Text: step.System, CommitMessage: step.Publish, Labels: []string{"production"},
	})
	r.template = &pb.CallTemplate{Id: prompt.GetId()}
	if err != nil || prompt.Version > 1 { // the story of the second version happens today
		return err
	}
	return backdatePrompt(ctx, r.conn, sampleDataset, r.now)
}

// score rates the last response.
func (r *storyRecorder) score(ctx context.Context, step sampleStep) error {
	_, err := graphgrpc.NewScoreServiceClient(r.conn).Put(ctx, &pb.Score{
		ResponseId: r.lastResponse, Name: "helpful", Value: structpb.NewBoolValue(*step.Helpful), Comment: step.Comment,
		Source: "user", Timestamp: timestamppb.New(r.now),
	})
	return err
}

// addCase adds the last response to the dataset and to its runs.
func (r *storyRecorder) addCase(ctx context.Context, c *sampleCase) error {
	datasets := graphgrpc.NewDatasetServiceClient(r.conn)
	if _, err := datasets.PutDataset(ctx, &pb.Dataset{Name: sampleDataset}); err != nil {
		return err
	}
	item, err := datasets.PutItem(ctx, &pb.DatasetItem{
		Dataset: sampleDataset, SourceResponseId: r.lastResponse, ExpectedOutput: structpb.NewStringValue(c.Expected),
	})
	if err != nil {
		return err
	}
	for _, run := range slices.Sorted(maps.Keys(c.Runs)) {
		result := &pb.DatasetRunItem{
			ItemId: item.GetId(), Output: structpb.NewStringValue(c.Runs[run]),
			Scores: map[string]*structpb.Value{"correct": structpb.NewBoolValue(c.Runs[run] == c.Expected)},
		}
		req := &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Dataset: sampleDataset, Name: run}, Items: []*pb.DatasetRunItem{result}}
		if _, err := datasets.PutRun(ctx, req); err != nil {
			return err
		}
	}
	return nil
}
