// Package judge writes the request with which a model scores an answer, and checks the reply. It calls no model.
//
// A judge is a managed prompt and the score definition of the same name. The judged texts never enter the instructions: they are
// the fields of one JSON object in the last message. A check is a judge whose config has conditions instead.
package judge

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
)

// SameClaim names the built-in judge whose verdict is bad if Case.Answer makes the claim of Case.Expected.
const SameClaim = "same-claim"

// builtIn has the instructions of the judges that need no setup.
var builtIn = map[string]string{
	"faithfulness": "Decide whether {{context}} supports every factual claim of {{answer}}. Use no knowledge of your own. " +
		"Score 1 if it does, or if the answer makes no claim. Score 0 if any claim is unsupported or contradicted.",
	"relevance": "Decide whether {{answer}} addresses {{question}}, whether or not it is true. " +
		"Score 1 if it does. Score 0 if it is evasive or about something else.",
	"correctness": "Decide whether {{answer}} agrees with {{expected}}, which is the right answer. Wording does not matter. " +
		"Score 1 if it does. Score 0 if it contradicts the right answer, or omits one of its facts or conditions.",
	"resolved": "Decide whether the user got what they came for by the end of {{conversation}}. " +
		"Score 1 if each request that they still had was answered or carried out. " +
		"Score 0 if one was refused, ignored, answered wrongly by their own account, or left open.",
	SameClaim: "Decide whether {{answer}} makes the same main claim as {{expected}}, whether or not that is true. " +
		"Wording does not matter. Score 1 if it does. Score 0 if it makes another claim, or none.",
}

// A Judge scores answers by one criterion.
type Judge struct {
	Name string
	// Prompt has version 0 for a built-in judge that is not stored.
	Prompt     *pb.Prompt
	Definition *pb.ScoreDefinition
	// HasIncludes is true if the prompt includes others, so that its text can change without a new version.
	HasIncludes bool

	defined      bool
	instructions string
	// needs has the fields of a Case that the prompt names.
	needs map[string]bool
	// check is nil for a judge that needs a model.
	check *check
}

// Load reads a judge: the version of its prompt with the label production, or else the latest, or else the built-in text.
func Load(ctx context.Context, conn grpc.ClientConnInterface, name string) (*Judge, error) {
	prompts := graphgrpc.NewPromptServiceClient(conn)
	stored, err := loadPrompt(ctx, prompts, name)
	if err != nil {
		return nil, err
	}
	prompt, err := compose.Resolve(ctx, prompts, stored)
	if err != nil {
		return nil, err
	}
	definition, err := Definition(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	j, err := newJudge(prompt, definition)
	if err != nil {
		return nil, err
	}
	j.HasIncludes = prompt != stored
	return j, nil
}

func loadPrompt(ctx context.Context, prompts graphgrpc.PromptServiceClient, name string) (*pb.Prompt, error) {
	for _, label := range []string{"production", "latest"} {
		prompt, err := prompts.GetPrompt(ctx, &pb.PromptRequest{Name: name, Label: &label})
		if status.Code(err) != codes.NotFound {
			return prompt, err
		}
	}
	if builtIn[name] == "" {
		return nil, fmt.Errorf("judge %q is unknown: use faithfulness, relevance, correctness or resolved, or create a prompt of that name", name)
	}
	return &pb.Prompt{Name: name, Text: builtIn[name], CommitMessage: "Built-in judge"}, nil
}

// Definition returns the definition of a score, or nil.
func Definition(ctx context.Context, conn grpc.ClientConnInterface, name string) (*pb.ScoreDefinition, error) {
	reply, err := graphgrpc.NewScoreServiceClient(conn).ListDefinitions(ctx, &pb.ListScoreDefinitionsRequest{})
	for _, definition := range reply.GetDefinitions() {
		if definition.Name == name {
			return definition, nil
		}
	}
	return nil, err
}

func newJudge(prompt *pb.Prompt, definition *pb.ScoreDefinition) (*Judge, error) {
	assumed := &pb.ScoreDefinition{Name: prompt.Name, Direction: "higher", Min: new(0.0), Max: new(1.0)}
	if prompt.Name == SameClaim {
		assumed.Direction = "lower"
	}
	j := &Judge{Name: prompt.Name, Prompt: prompt, Definition: cmp.Or(definition, assumed), defined: definition != nil}
	if j.Definition.DataType == "text" {
		return nil, fmt.Errorf("judge %q: the score is defined as text; a judge gives a number, a boolean or a label", j.Name)
	}
	lowest, highest := bounds(j.Definition)
	if lowest >= highest {
		return nil, fmt.Errorf("judge %q: the score's definition needs a maximum above its minimum", j.Name)
	}
	if err := j.compile(); err != nil {
		return nil, err
	}
	sameRange := lowest == 0 && highest == 1 && !hasLabels(j.Definition)
	sameScale := sameRange && cmp.Or(j.Definition.Direction, "higher") == assumed.Direction
	if j.isBuiltIn() && !sameScale {
		return nil, fmt.Errorf("the built-in judge %q scores 0 or 1, and %s is better, but the score is defined otherwise: "+
			"create a prompt of that name for your definition", j.Name, assumed.Direction)
	}
	if j.IsCheck() && !sameScale {
		return nil, fmt.Errorf("the check %q scores 0 or 1, and %s is better, but the score is defined otherwise", j.Name, assumed.Direction)
	}
	return j, nil
}

func (j *Judge) isBuiltIn() bool { return j.Prompt.Text == builtIn[j.Name] }

// Register stores the prompt and the definition of a built-in judge, where Load found none. It moves no label. The judge works
// without them, so it is no error if the key's role or the tenant's state does not allow a write.
func (j *Judge) Register(ctx context.Context, conn grpc.ClientConnInterface) error {
	if j.Prompt.Version == 0 {
		stored, err := graphgrpc.NewPromptServiceClient(conn).CreatePrompt(ctx, j.Prompt)
		if unlessRefused(err) != nil {
			return err
		}
		j.Prompt.Version = stored.GetVersion()
	}
	if j.defined || !j.isBuiltIn() {
		return nil
	}
	_, err := graphgrpc.NewScoreServiceClient(conn).SetDefinition(ctx, j.Definition)
	return unlessRefused(err)
}

func unlessRefused(err error) error {
	switch status.Code(err) {
	case codes.PermissionDenied, codes.FailedPrecondition, codes.ResourceExhausted:
		return nil
	}
	return err
}
