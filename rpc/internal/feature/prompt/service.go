// Package prompt manages prompts: templates with numbered versions, a config and labels.
//
// A version is a template node that never changes, so search, provenance and export treat it as any other template. What
// the versions share is in one hidden node, the head. Every write replaces the head by compare-and-set, which makes
// version numbers unique and label moves atomic. The package does not know the calls that use a prompt.
package prompt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
}

// Service implements PromptService. Its reads are in reads.go.
type Service struct {
	graphgrpc.UnimplementedPromptServiceServer
	Graph Graph
	// ValidateCheck returns an error if a new version is a check that cannot run. It may be nil.
	ValidateCheck func(ctx context.Context, name, text, config string) error
}

// CreatePrompt adds the next version of a prompt.
func (s *Service) CreatePrompt(ctx context.Context, req *pb.Prompt) (*pb.Prompt, error) {
	draft, err := newVersion(req)
	if err != nil {
		return nil, err
	}
	if s.ValidateCheck != nil {
		err := s.ValidateCheck(ctx, req.Name, draft.GetTemplate().TemplateText, draft.Recording.PromptVersion.Config)
		if err != nil {
			return nil, graph.Invalidf("config", "has a check that cannot run: %v", err)
		}
	}
	return s.write(ctx, req, func(e *edit) error {
		n := proto.CloneOf(draft)
		if err := e.addVersion(n); err != nil {
			return err
		}
		if len(req.Tags) > 0 || req.ClearTags {
			if err := e.setTags(req.Tags); err != nil {
				return err
			}
		}
		return e.label(n, req.Labels)
	})
}

// LabelPrompt moves labels to a version, and removes others from it.
func (s *Service) LabelPrompt(ctx context.Context, req *pb.LabelPromptRequest) (*pb.Prompt, error) {
	if err := cmp.Or(checkLabels("labels", req.Labels), checkLabels("remove_labels", req.RemoveLabels)); err != nil {
		return nil, err
	}
	if slices.Contains(req.Labels, latest) || slices.Contains(req.RemoveLabels, latest) {
		return nil, graph.Invalidf("labels", "must not include %q, which is always on the newest version", latest)
	}
	return s.write(ctx, req, func(e *edit) error {
		n, err := e.version(req.Version)
		if err != nil {
			return err
		}
		for _, label := range req.Labels {
			if now := labelled(e.PromptHead, label); req.ExpectedVersion != nil && now != *req.ExpectedVersion {
				return &graph.Error{Kind: graph.Stale, Field: "expected_version", ResourceType: "managed_prompt", ResourceName: req.Name,
					Message: fmt.Sprintf("expected_version: the label %q is on version %d, not %d", label, now, *req.ExpectedVersion)}
			}
		}
		for _, label := range req.RemoveLabels {
			if labelled(e.PromptHead, label) == req.Version {
				e.move(label, 0)
			}
		}
		e.plan.Nodes = append(e.plan.Nodes, &logpb.NodeCondition{Id: n.Id})
		return e.label(n, req.Labels)
	})
}

// DeletePrompt deletes one version or all.
func (s *Service) DeletePrompt(ctx context.Context, req *pb.PromptRequest) (*emptypb.Empty, error) {
	if req.Id != "" {
		return nil, graph.Invalidf("id", "is not accepted here: give a name, or delete a plain template with DeleteNode")
	}
	if req.Resolve {
		return nil, graph.Invalidf("resolve", "is accepted only by GetPrompt")
	}
	_, err := s.write(ctx, req, func(e *edit) error {
		if req.Version == nil && req.Label == nil {
			return e.deleteAll()
		}
		number, err := e.selected(req)
		if err != nil {
			return err
		}
		return e.deleteVersion(number)
	})
	return &emptypb.Empty{}, err
}

type namedRequest interface {
	proto.Message
	GetName() string
}

// write commits a change of a prompt, and returns the version that it labelled, if any.
func (s *Service) write(ctx context.Context, req namedRequest, change func(*edit) error) (*pb.Prompt, error) {
	if err := checkName("name", req.GetName()); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return replyOf(*t.Replayed), nil
	}
	unlock, err := t.Lock("prompts") // checkIncludes reads the other prompts
	if err != nil {
		return nil, err
	}
	defer unlock()
	result, err := t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		h, err := readHead(st.Graph, req.GetName())
		if err != nil {
			return nil, err
		}
		h.UpdatedAt = timestamppb.New(st.Now)
		e := &edit{head: h, txn: t, credential: txn.CallOf(ctx).CredentialID(), plan: h.newPlan()}
		if err := change(e); err != nil {
			return nil, err
		}
		return e.plan, e.checkIncludes()
	})
	return replyOf(result), err
}

// replyOf returns the version in the result of a plan of [edit.label].
func replyOf(result fsm.Result) *pb.Prompt {
	if len(result.Nodes) < 2 {
		return &pb.Prompt{}
	}
	return describe(result.Nodes[0], result.Nodes[1].GetRecording().GetPromptHead())
}
