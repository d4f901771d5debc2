package message

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// FastTier is the service tier of Anthropic's fast mode, whose replies name the standard tier and the speed "fast".
const FastTier = "fast"

// Steps are the model requests that a provider made for one call, which Anthropic lists in `usage.iterations`. The
// top-level counts leave out a compaction, an advisor, a declined attempt, and the input that follows an advisor.
type Steps struct {
	// List is the decoded list.
	List []any
	// Billed is the top-level counts, with the steps of the call's own model that they leave out.
	Billed Usage
	// LargestInput is the input of the largest step of the call's own model.
	LargestInput int64
	// Others are the billed steps of other models, which have their own prices.
	Others []Step
	// leftOut describes the remaining steps, which may not be billed or cannot be read.
	leftOut []string
}

// A Step is a request to an advisor or an image model, or an attempt that a model declined.
type Step struct {
	Kind, Model string
	Usage       Usage
	HourWrites  int64
	Media       *pb.MediaUsage
}

func (s Step) String() string {
	return fmt.Sprintf("%.80q (%d input and %d output tokens)", strings.TrimSpace(s.Kind+" "+s.Model), s.Usage.Prompt, s.Usage.Completion)
}

// isBilled is false for an attempt that was declined before any output, which is billed only for some kinds of refusal.
func (s Step) isBilled() bool {
	isBilledAttempt := isMessageStep(s.Kind) && s.Usage.Completion > 0
	return s.Model != "" && (s.Kind == "advisor_message" || isBilledAttempt)
}

// maxOtherSteps bounds [Steps.Others].
const maxOtherSteps = 32

// maxNamedSteps bounds the steps that a warning names.
const maxNamedSteps = 3

// Problem describes the steps that are left out, or is empty. s may be nil.
func (s *Steps) Problem() string {
	if s == nil || len(s.leftOut) == 0 {
		return ""
	}
	named := slices.Clone(s.leftOut[:min(len(s.leftOut), maxNamedSteps)])
	if more := len(s.leftOut) - len(named); more > 0 {
		named = append(named, fmt.Sprintf("%d more", more))
	}
	return "the tokens and the cost leave out steps of usage.iterations that the provider may bill: " + strings.Join(named, ", ")
}

// Raise returns the billed counts of a call whose top-level counts are u. s and u may be nil.
func (s *Steps) Raise(u *Usage) *Usage {
	if s == nil || u == nil {
		return u
	}
	return new(u.highest(s.Billed))
}

// addSteps reads the steps of a usage object whose own counts have been read.
func (t *tally) addSteps(list []any) {
	if len(list) == 0 || t.Usage == nil {
		return
	}
	t.Steps = &Steps{List: list}
	model := answeringModel(list)
	var messages, compactions Usage
	var hourWrites int64
	for _, v := range list {
		step, _ := asObject(v)
		step = maps.Clone(step)
		delete(step, "iterations")
		c, _ := readUsage(step, false) // an invalid step has no Usage, and is reported below
		kind := step.text("type")
		isOwn := cmp.Or(step.text("model"), model) == model && (isMessageStep(kind) || kind == "compaction")
		switch {
		case c.Usage == nil:
			t.Steps.leftOut = append(t.Steps.leftOut, fmt.Sprintf("%.40q (no readable counts)", kind))
		case isOwn && isMessageStep(kind):
			messages.add(*c.Usage)
		case isOwn:
			compactions.add(*c.Usage)
		case *c.Usage != Usage{}:
			t.Steps.addOther(Step{Kind: kind, Model: step.text("model"), Usage: *c.Usage, HourWrites: c.HourWrites})
		}
		if isOwn {
			hourWrites = min(hourWrites+c.HourWrites, MaxTokens)
		}
		if isOwn && c.Usage != nil {
			t.Steps.LargestInput = max(t.Steps.LargestInput, c.Usage.Prompt)
		}
	}
	if messages == (Usage{}) { // the top-level counts stand for the step that the list lacks
		t.Steps.LargestInput = max(t.Steps.LargestInput, t.Usage.Prompt)
	}
	compactions.add(cmp.Or(messages, *t.Usage))
	t.Steps.Billed = t.Usage.highest(compactions) // a gateway such as LiteLLM has already summed the steps
	t.HourWrites = max(t.HourWrites, hourWrites)
	if t.Usage.Prompt > compactions.Prompt && t.Usage.Completion > compactions.Completion { // its sums have the other models too
		t.Steps.Others = nil
	}
}

func (s *Steps) addOther(step Step) {
	if step.isBilled() && len(s.Others) < maxOtherSteps {
		s.Others = append(s.Others, step)
	} else {
		s.leftOut = append(s.leftOut, step.String())
	}
}

func isMessageStep(kind string) bool { return kind == "message" || kind == "fallback_message" }

// answeringModel returns the model of the last message among some steps. It may be unstated.
func answeringModel(list []any) string {
	for _, v := range slices.Backward(list) {
		if step, _ := asObject(v); isMessageStep(step.text("type")) {
			return step.text("model")
		}
	}
	return ""
}

func (u *Usage) add(other Usage) {
	u.Prompt = min(u.Prompt+other.Prompt, MaxTokens)
	u.Completion = min(u.Completion+other.Completion, MaxTokens)
	u.Cached = min(u.Cached+other.Cached, MaxTokens)
	u.CacheCreation = min(u.CacheCreation+other.CacheCreation, MaxTokens)
	u.Reasoning = min(u.Reasoning+other.Reasoning, MaxTokens)
}

func (u Usage) highest(other Usage) Usage {
	return Usage{
		Prompt: max(u.Prompt, other.Prompt), Completion: max(u.Completion, other.Completion), Cached: max(u.Cached, other.Cached),
		CacheCreation: max(u.CacheCreation, other.CacheCreation), Reasoning: max(u.Reasoning, other.Reasoning),
	}
}
