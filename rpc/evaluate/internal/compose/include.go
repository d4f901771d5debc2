package compose

import (
	"context"
	"regexp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// referencePattern matches a reference to another prompt, as the server does.
var referencePattern = regexp.MustCompile(`@@@langfusePrompt:name=[^|\n]{1,256}\|(version|label)=[\w.-]{1,64}@@@`)

// GetResolved reads a prompt as a model needs it, with the text of the prompts that it includes.
func GetResolved(ctx context.Context, prompts graphgrpc.PromptServiceClient, req *pb.PromptRequest) (*pb.Prompt, error) {
	p, err := prompts.GetPrompt(ctx, req)
	if err != nil {
		return nil, err
	}
	return Resolve(ctx, prompts, p)
}

// Resolve returns a stored prompt with the text of the prompts that it includes. If it includes none, or is nil, the
// result is p itself.
func Resolve(ctx context.Context, prompts graphgrpc.PromptServiceClient, p *pb.Prompt) (*pb.Prompt, error) {
	if !referencePattern.MatchString(p.GetText()) {
		return p, nil
	}
	return prompts.GetPrompt(ctx, &pb.PromptRequest{Id: p.Id, Resolve: true})
}
