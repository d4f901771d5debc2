package dataset

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func runOf(n *pb.Node) *pb.StoredDatasetRun {
	return cmp.Or(n.GetRecording().GetDatasetRun(), &pb.StoredDatasetRun{})
}

// namedRun returns the newest run with a name in a dataset, or nil.
func (r *reader) namedRun(datasetID, name string) *pb.Node {
	for n := range r.lookup(namedRuns.of(datasetID + name)) {
		return n
	}
	return nil
}

// run returns the run with a name or an id. dataset may be empty.
func (r *reader) run(dataset, ref string) *pb.Node {
	r.ok(checkName("run", ref, true))
	id := r.optionalDataset(dataset)
	n := cmp.Or(r.namedRun(id, ref), r.node(stored.RunNodeID(ref), stored.RunType).Node)
	inOtherDataset := id != "" && runOf(n).DatasetId != id
	if n == nil || inOtherDataset {
		r.ok(stored.NotFound("dataset run", "Dataset run", ref))
	}
	return n
}

func (r *reader) showRun(n *pb.Node, brief bool) *pb.DatasetRun {
	run := runOf(n)
	shown := &pb.DatasetRun{
		Id: run.Id, Name: run.Name, Dataset: r.datasetName(run.DatasetId), DatasetId: run.DatasetId,
		Description: optional(run.Description), Metadata: valueOf(run.Metadata), ItemCount: r.count(results.of(run.Id)),
		CreatedAt: n.GetCreatedAt(), UpdatedAt: cmp.Or(run.UpdatedAt, n.GetCreatedAt()),
	}
	if !brief {
		shown.Summary = r.summarize(run.Id)
	}
	return shown
}

// GetRun returns a run with a page of its results.
func (s *Service) GetRun(ctx context.Context, req *pb.GetDatasetRunRequest) (*pb.DatasetRunResponse, error) {
	return read(ctx, s, func(r *reader) *pb.DatasetRunResponse {
		run := r.showRun(r.run(req.Dataset, req.Run), req.Brief || req.PageToken != "" || req.Offset > 0)
		r.fits(run)
		show := r.showResult
		if req.Brief {
			show = storedResult
		}
		found, next := page(r, req, r.positions(results.of(run.Id)), false, show)
		return &pb.DatasetRunResponse{Run: run, Items: found, NextPageToken: next, Warnings: r.warnings}
	})
}

// ListRuns returns a page of runs.
func (s *Service) ListRuns(ctx context.Context, req *pb.ListDatasetRunsRequest) (*pb.ListDatasetRunsResponse, error) {
	return read(ctx, s, func(r *reader) *pb.ListDatasetRunsResponse {
		all := r.positions(runs.of(r.optionalDataset(req.Dataset)))
		r.ok(checkName("prompt", req.Prompt, req.PromptVersion != 0))
		if req.Prompt != "" {
			all = slices.DeleteFunc(all, func(at graph.Position) bool {
				return !r.usesPrompt(runOf(r.at(at)).Id, req.Prompt, req.PromptVersion)
			})
		}
		found, next := page(r, req, all, true, func(n *pb.Node) *pb.DatasetRun { return r.showRun(n, req.Brief) })
		return &pb.ListDatasetRunsResponse{Runs: found, NextPageToken: next, Total: length(all)}
	})
}

// maxProbedResults bounds the results that are read to find the prompt version of a run.
const maxProbedResults = 100

// usesPrompt reports whether a run used a version of a prompt. The first result that used the prompt decides. Version 0
// matches any version.
func (r *reader) usesPrompt(runID, name string, version int32) bool {
	all := r.positions(results.of(runID))
	for _, at := range slices.Backward(all[max(0, len(all)-maxProbedResults):]) {
		var used []string
		for _, n := range r.task(r.at(at)).calls {
			if call := stored.Call(n); call.GetPromptName() == name {
				used = append(used, call.PromptVersion)
			}
		}
		if used != nil {
			return version == 0 || slices.Contains(used, fmt.Sprint(version))
		}
	}
	return false
}

// DeleteRun deletes a run with its results.
func (s *Service) DeleteRun(ctx context.Context, req *pb.DeleteDatasetRunRequest) (*emptypb.Empty, error) {
	return s.delete(ctx, req, func(r *reader) *pb.Node { return r.run(req.Dataset, req.Run) })
}
