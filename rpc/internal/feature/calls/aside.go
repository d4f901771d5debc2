package calls

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// RecordAside counts a call that was made about recorded data.
func (s *Service) RecordAside(ctx context.Context, req *pb.RecordAsideRequest) (*pb.RecordAsideResponse, error) {
	call, err := asideOf(req)
	if err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	if req.ValidateOnly {
		return &pb.RecordAsideResponse{}, t.View(func(snap *txn.Snapshot) error { return call.Validate(snap.Now) })
	}
	reply, err := s.record(ctx, call, req)
	return &pb.RecordAsideResponse{SessionId: reply.GetSessionId(), ResponseId: reply.GetResponseId()}, err
}

// asideOf translates a request. The call id is derived, so that an aside never completes or hides an application's call.
func asideOf(req *pb.RecordAsideRequest) (*request.Call, error) {
	if req.GetAgent() == "" && !req.GetValidateOnly() {
		return nil, graph.Invalidf("agent", "is required")
	}
	v := request.Validator{}
	v.Name("about", req.About)
	v.Name("call_id", req.CallId)
	v.Name("prompt_name", req.PromptName)
	v.Name("prompt_version", req.PromptVersion)
	call, err := request.FromRequest(&pb.RecordCallRequest{
		CallId: stored.DerivedID("aside", cmp.Or(req.CallId, txn.NewID())), Environment: stored.ExperimentEnvironment,
		Agent: req.Agent, Model: req.Model, Host: req.Host, Usage: req.Usage, FinishReason: req.FinishReason, Error: req.Error,
		StartTime: req.StartTime, EndTime: req.EndTime,
	})
	if err := cmp.Or(v.Err, err); err != nil {
		return nil, err
	}
	call.Aside = true
	call.About = req.About
	call.PromptName = req.PromptName
	call.PromptVersion = req.PromptVersion
	return call, nil
}
