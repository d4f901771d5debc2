package evaluate

// This file opens, continues and reports a run of `dataset run`.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

// DatasetOptions are the arguments of `dataset run`.
type DatasetOptions struct {
	// Run is by default named after the prompt version and the model.
	Dataset, Run string
	// Prompt is nil to send the inputs as they are.
	Prompt      *pb.PromptRequest
	Variables   map[string]string
	Repetitions int32
	Judges      []string
	JudgeModel  string
	// DefaultJudgeModel is for the judges that name no model, in place of that of the run.
	DefaultJudgeModel string
	// NumbersName appends a number to the name of the run if that has results with other settings.
	NumbersName bool
}

// maxRunNumber bounds the search for a free name.
const maxRunNumber = 200

var errOtherSettings = errors.New("has results with another prompt, model or variable")

type resultKey struct {
	item       string
	repetition int32
}

// An experiment runs a prompt over a dataset.
type experiment struct {
	runner
	DatasetOptions
	datasets graphgrpc.DatasetServiceClient
	prompt   *pb.Prompt
	model    string
	judges   []modelJudge
	// stored has the results with an output that the run had at the start.
	stored map[resultKey]*pb.DatasetRunItem
	report DatasetReport
}

// RunDataset adds the missing answers and scores to a run.
func RunDataset(ctx context.Context, conn grpc.ClientConnInterface, options Options, o DatasetOptions) (*DatasetReport, error) {
	e := &experiment{runner: newRunner(conn, options), DatasetOptions: o, datasets: graphgrpc.NewDatasetServiceClient(conn)}
	if err := e.load(ctx); err != nil {
		return nil, err
	}
	if err := e.open(ctx); err != nil {
		return nil, err
	}
	stopped := e.runItems(ctx)
	e.report.Spending = e.caller.Totals()
	return new(e.report), e.finalError(stopped, e.report.Failed)
}

// load reads the dataset, the prompt and the judges.
func (e *experiment) load(ctx context.Context) error {
	dataset, err := e.datasets.GetDataset(ctx, &pb.DatasetRequest{Dataset: e.Dataset})
	if err != nil {
		return err
	}
	if dataset.ItemCount == 0 {
		return fmt.Errorf("dataset %q has no items", dataset.Name)
	}
	prefix := ""
	if e.Prompt != nil {
		e.prompt, err = compose.GetResolved(ctx, graphgrpc.NewPromptServiceClient(e.conn), e.Prompt)
		if err != nil {
			return err
		}
		prefix = fmt.Sprintf("%s-v%d-", e.prompt.Name, e.prompt.Version)
	}
	for name := range e.Variables {
		if !compose.Uses(e.prompt, name) {
			return spend.Usagef("--var: the prompt has no variable %q", name)
		}
	}
	e.model = cmp.Or(e.options.Model, compose.Model(e.prompt))
	if e.model == "" {
		return spend.Usagef("name a model with --model, or in the prompt's config")
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(e.Judges))) {
		j, err := e.loadJudge(ctx, name, e.JudgeModel, cmp.Or(e.DefaultJudgeModel, e.model))
		if err != nil {
			return err
		}
		if err := j.RequireAnswers(); err != nil {
			return spend.Usagef("%w", err)
		}
		e.judges = append(e.judges, j)
	}
	e.Run = cmp.Or(e.Run, prefix+e.model)
	e.report = DatasetReport{Dataset: dataset.Name, Run: e.Run, Results: int(dataset.ItemCount) * int(e.Repetitions)}
	return nil
}

func (e *experiment) taskDigest(variables map[string]string) string {
	return digest(e.model, e.prompt.GetVersion(), e.prompt.GetText(), e.prompt.GetConfigJson(), variables)
}

// readRun reads the stored results, and returns the run's new metadata. That has digests of its settings, so that a continued
// run does not mix the results of two experiments.
func (e *experiment) readRun(ctx context.Context) (map[string]any, error) {
	settings := map[string]any{"task": e.taskDigest(e.Variables)}
	for _, j := range e.judges {
		settings["judge "+j.Name] = digest(j.model, j.Prompt.Text)
		if j.IsCheck() {
			settings["judge "+j.Name] = digest(j.Prompt.ConfigJson)
		}
	}
	e.stored = map[resultKey]*pb.DatasetRunItem{}
	metadata := map[string]any{}
	inUse := map[string]bool{}
	req := &pb.GetDatasetRunRequest{Dataset: e.Dataset, Run: e.Run, Brief: true, Limit: pageSize}
	for page, err := range client.Pages(ctx, e.datasets.GetRun, req) {
		if status.Code(err) == codes.NotFound {
			break
		}
		if err != nil {
			return nil, err
		}
		e.Run = page.Run.Name // it may have been an id
		metadata = page.Run.Metadata.GetStructValue().AsMap()
		// Stored runs have two digests for no variables: that of nil from the console, and that of an empty map from the command.
		if task := metadata["task"]; len(e.Variables) == 0 && (task == e.taskDigest(nil) || task == e.taskDigest(map[string]string{})) {
			settings["task"] = task
		}
		for _, result := range page.Items {
			if result.Output != nil || result.Error == "" {
				e.stored[resultKey{item: result.ItemId, repetition: result.Repetition}] = result
				inUse["task"] = true
			}
			for name := range result.Scores {
				inUse["judge "+name] = true
			}
		}
		for part, value := range settings {
			if inUse[part] && metadata[part] != value {
				return nil, fmt.Errorf("run %q %w for its %s; choose another name, or delete the run", e.Run, errOtherSettings, part)
			}
		}
	}
	maps.Copy(metadata, settings)
	return metadata, nil
}

// open continues or creates the run.
func (e *experiment) open(ctx context.Context) error {
	name := e.Run
	metadata, err := e.readRun(ctx)
	for number := 2; e.NumbersName && errors.Is(err, errOtherSettings) && number <= maxRunNumber; number++ {
		e.Run = fmt.Sprintf("%s-%d", name, number)
		e.report.Run = e.Run
		metadata, err = e.readRun(ctx)
	}
	if err != nil {
		return err
	}
	if err := e.prepare(ctx, e.judges...); err != nil || e.options.DryRun {
		return err
	}
	metadata["model"] = e.model
	value, err := structpb.NewValue(metadata)
	if err != nil {
		return err
	}
	run := &pb.DatasetRun{Dataset: e.Dataset, Name: e.Run, Metadata: value}
	reply, err := e.datasets.PutRun(ctx, &pb.PutDatasetRunRequest{Run: run})
	e.report.RunID = reply.GetRun().GetId()
	return err
}

func (e *experiment) runItems(ctx context.Context) error {
	// Small pages keep an item that is erased during a long run from being sent much later.
	const itemsPerPage = 50
	req := &pb.ListDatasetItemsRequest{Dataset: e.Dataset, AsJson: true, ChatRequest: true, Limit: itemsPerPage}
	for page, err := range client.Pages(ctx, e.datasets.ListItems, req, grpc.MaxCallRecvMsgSize(maxReplyBytes)) {
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			err := e.runItem(ctx, e.newTask(item))
			if concernsOneRecord(err) {
				e.fail(item, err)
				_, err = e.datasets.GetRun(ctx, &pb.GetDatasetRunRequest{Run: e.report.RunID, Brief: true, Limit: 1}) // it may be deleted
			}
			if err != nil {
				return err
			}
		}
	}
	if e.options.DryRun {
		return nil
	}
	reply, err := e.datasets.GetRun(ctx, &pb.GetDatasetRunRequest{Run: e.report.RunID, Limit: 1})
	e.report.Scores = reply.GetRun().GetSummary().GetScores()
	return err
}
