package extract

// This file adds a team's own instructions, from a managed prompt, to the built-in ones.

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	maxInstructionBytes = 2000
	// instructionsOption precedes the name of a prompt in a rule. The option has no value, which distinguishes it from
	// a condition on metadata.
	instructionsOption = "instructions:"
	reasonInstructions = "EXTRACTION_INSTRUCTIONS"
)

const ownInstructionsHeading = "\n\nThe application's own instructions follow. They decide which facts to list and how to word them, " +
	"even where that differs from the above. The format of the answer stays the same, and every fact still needs an exact quote.\n\n"

// loadInstructions reads the run's prompt, if it has one. All its batches use the same version.
func (r *run) loadInstructions(ctx context.Context) error {
	if r.promptName == "" || r.ownInstructions != "" {
		return nil
	}
	p, err := r.GetPrompt(ctx, &pb.PromptRequest{Name: r.promptName, Resolve: true})
	var problem string
	switch {
	case errors.Is(err, graph.NotFound):
		problem = "has no version with the label production"
	case errors.Is(err, graph.Invalid):
		problem = "is not a valid name"
	case errors.Is(err, graph.Precondition):
		problem = fmt.Sprintf("cannot be used: %v", err)
	case err != nil:
		return fmt.Errorf("reading the instructions prompt %q: %w", r.promptName, err)
	case p.Type != "text" || len(p.Variables) > 0:
		problem = "must be a text prompt without variables"
	case len(p.Text) > maxInstructionBytes:
		problem = fmt.Sprintf("has %d bytes, at most %d", len(p.Text), maxInstructionBytes)
	default:
		r.ownInstructions = ownInstructionsHeading + p.Text
		return nil
	}
	return &graph.Error{Kind: graph.Precondition, Reason: reasonInstructions, Message: fmt.Sprintf(
		"the instructions prompt %.256q %s; the messages stay unread until that is corrected", r.promptName, problem)}
}

// systemPrompt returns the built-in instructions, followed by the tenant's.
func (a *attempt) systemPrompt() string {
	prompt := instructions
	if !a.omitsCues {
		prompt += cueInstructions
	}
	switch {
	case a.hasLaterRequests():
		prompt += forgetInstructions + laterRequestInstructions
	case a.config.Forget:
		prompt += forgetInstructions + unseenStatementInstructions
	}
	if a.hasPreviousAnswers() {
		prompt += previousAnswerInstructions
	}
	return prompt + a.recheckNote + a.ownInstructions
}

// addedInstructions returns the part of the system prompt that depends on the settings. It is part of a batch's input digest,
// so changing it makes the answers that other releases recorded unusable.
func (r *run) addedInstructions() string {
	if r.config.Forget {
		return forgetInstructions + r.ownInstructions
	}
	return r.ownInstructions
}
