package conformance

import (
	"sync"
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func promptVersionCases() []Case {
	return []Case{{Name: "concurrent_prompt_versions_differ_and_never_change", Section: "templates", Run: promptVersions, Calls: []string{
		graphgrpc.PromptService_CreatePrompt_FullMethodName, graphgrpc.PromptService_GetPrompt_FullMethodName,
		graphgrpc.PromptService_ListPrompts_FullMethodName, graphgrpc.PromptService_ListPromptVersions_FullMethodName,
		graphgrpc.PromptService_LabelPrompt_FullMethodName, graphgrpc.PromptService_DeletePrompt_FullMethodName,
	}}}
}

func promptVersions(t *testing.T, e *Env) {
	ctx := t.Context()
	name := unique("prompt")
	labels := []string{"production"}
	prompts, nodes := graphgrpc.NewPromptServiceClient(e.Conn), graphgrpc.NewMemoryGraphServiceClient(e.Conn)
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			if _, err := prompts.CreatePrompt(ctx, &graphpb.Prompt{Name: name, Text: "text", Labels: labels}); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	summary := must(prompts.ListPrompts(ctx, &graphpb.ListPromptsRequest{Name: name}))(t).GetPrompts()[0]
	wantEqual(t, "versions", []int32{1, 2, 3, 4}, summary.GetVersions())
	wantEqual(t, "labels", map[string]int32{"production": 4, "latest": 4}, summary.GetLabels())

	must(prompts.LabelPrompt(ctx, &graphpb.LabelPromptRequest{Name: name, Version: 2, Labels: labels}))(t)
	served := must(prompts.GetPrompt(ctx, &graphpb.PromptRequest{Name: name}))(t)
	wantEqual(t, "version in production", int32(2), served.GetVersion())
	history := must(prompts.ListPromptVersions(ctx, &graphpb.ListPromptVersionsRequest{Name: name}))(t)
	wantEqual(t, "label moves", 5, len(history.GetLabelMoves()))

	node := must(nodes.GetNode(ctx, &graphpb.GetNodeRequest{NodeId: served.GetId()}))(t)
	node.GetTemplate().TemplateText = "changed"
	refusal(nodes.UpdateNode(ctx, &graphpb.UpdateNodeRequest{Node: node}))(t, codes.InvalidArgument)
	must(prompts.DeletePrompt(ctx, &graphpb.PromptRequest{Name: name}))(t)
	refusal(prompts.GetPrompt(ctx, &graphpb.PromptRequest{Name: name}))(t, codes.NotFound)
}
