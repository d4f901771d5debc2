package message

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Request is what a model was sent.
type Request struct {
	// Messages begin with the system prompt, also if the provider takes it separately.
	Messages []Message
	// The other fields are set only if the value was a whole request body.
	Model string
	// PreviousID is previous_response_id of the Responses API, or previous_interaction_id of Gemini's Interactions API.
	PreviousID string
	// User is the end user that the request names to the provider.
	User  string
	Tools []any
	// Parameters are the sampling and format settings. Other members of the body, which may be credentials, are dropped.
	Parameters map[string]any
	// Omitted names the dropped members that may shape an answer.
	Omitted []string
}

var systemMembers = []string{"system", "instructions", "systemInstruction", "system_instruction"}

// ParseRequest reads a provider's request body, or anything that [Parse] reads. The error is an [*Error].
func ParseRequest(v any) (Request, error) {
	o, _ := asObject(v)
	key := firstMember(o, "messages", "contents", "input", "prompt")
	if key == "" && o["previous_interaction_id"] != nil { // it resumes a long answer
		key = "input"
	}
	if key == "" || o.value("role", "type") != nil {
		messages, err := Parse(v, User)
		return Request{Messages: messages}, err
	}
	list := o[key]
	if key == "input" {
		list = joinContent(list)
	}
	isStored := Referenced(o) == "prompt"
	if isStored && key == "prompt" {
		list = nil
	}
	messages, problem := parseList(list, User)
	if problem != nil {
		return Request{}, problem.under(".%s", key)
	}
	system, err := ParseSystem(o.value(systemMembers...))
	r := Request{Messages: slices.Concat(system, messages), Model: o.text("model", "modelId")}
	r.PreviousID = o.text("previous_response_id", "previous_interaction_id")
	r.Tools, _ = asList(o.value("tools", "functions"))
	r.Parameters, r.Omitted = Parameters(o)
	metadata, _ := asObject(o["metadata"])
	r.User = cmp.Or(o.text("user", "safety_identifier"), metadata.text("user_id"))
	return r, err
}

// A Response is what a model returned.
type Response struct {
	// Messages has more than one assistant message if the model returned alternatives.
	Messages []Message
	// The other fields are set only if the value was a whole response body.
	ID, Model string
	Usage     *Usage
	// UsageProblem describes the counts that Usage does not account for.
	UsageProblem string
	ServiceTier  string
	// HourWrites, NoLongWrites, Steps and ToolInput are those of [Counts].
	HourWrites   int64
	NoLongWrites bool
	Steps        *Steps
	ToolInput    int64
	// WebSearches is nil if the body does not state them.
	WebSearches *int64
	// Media is that of [Counts], and ImageTool that of [ImageToolIn].
	Media     *pb.MediaUsage
	ImageTool *Step
	// Cost is that of [StatedCost].
	Cost *float64
	// Referenced is the member that names input which the provider keeps.
	Referenced string
	// Error is the text of an error body.
	Error string
}

// ParseResponse reads a provider's response body, or anything that [Parse] reads. The error is an [*Error].
func ParseResponse(v any) (Response, error) {
	o, _ := asObject(v)
	if isInteraction(o) {
		return parseInteraction(o)
	}
	r := Response{Model: o.text("model", "modelVersion", "model_version")}
	var problem *Error
	key := firstMember(o, "choices", "candidates", "output")
	hasEmptyError := key != "" && isZero(o["error"])
	if o["error"] != nil && o["role"] == nil && !hasEmptyError {
		r.Error = cmp.Or(o.object("error").text("message"), JSONText(o["error"]))
		if key == "" {
			return r, nil
		}
	}
	switch {
	case key == "" || o.value("role", "type") != nil:
		r.Messages, problem = parseList(v, Assistant)
	case key == "output":
		r.Messages, problem = parseList(o[key], Assistant)
		r.Referenced = Referenced(o)
		problem = problem.under(".%s", key)
	default:
		r.Messages, problem = parseEach(o[key], Assistant)
		problem = problem.under(".%s", key)
	}
	if problem != nil {
		return Response{}, problem
	}
	if key != "" || r.Model != "" { // the id of a bare message is not that of the call
		r.ID = o.text("id", "responseId", "response_id")
	}
	reason := o.text("stopReason")
	if details := o.object("incomplete_details"); details != nil {
		reason = details.text("reason")
	}
	if reason != "" && len(r.Messages) > 0 {
		r.Messages[0].FinishReason = NormalizeFinishReason(reason)
	}
	err := r.addUsage(o)
	return r, err
}

// addUsage reads the tokens, the cost and the service tier of a response body.
func (r *Response) addUsage(o object) error {
	key := firstMember(o, "usage", "usageMetadata", "usage_metadata")
	counts, problem := readUsage(o.object(key), false)
	r.Cost = StatedCost(o.object(key))
	r.Usage = counts.Usage
	r.UsageProblem = counts.Problem()
	r.HourWrites = counts.HourWrites
	r.NoLongWrites = counts.NoLongWrites
	r.Steps = counts.Steps
	r.ToolInput = counts.ToolInput
	r.Media = counts.Media
	r.ImageTool = ImageToolIn(o)
	r.WebSearches = cmp.Or(counts.WebSearches, WebSearchesIn(o))
	r.ServiceTier = ServiceTier(o.text("service_tier"), o.object("serviceTier").text("type"), counts.Tier)
	return problem.under(".%s", key).orNil()
}

func firstMember(o object, keys ...string) string {
	for _, key := range keys {
		if o[key] != nil {
			return key
		}
	}
	return ""
}

// ToolNames returns the names in a list of tool definitions of any provider.
func ToolNames(tools []any) []string {
	var names []string
	for _, v := range tools {
		o, _ := asObject(v)
		if list, ok := asList(o.value("functionDeclarations", "function_declarations")); ok {
			names = append(names, ToolNames(list)...)
			continue
		}
		if inner := o.object("function", "custom", "toolSpec"); inner != nil {
			o = inner
		}
		if name := o.text("name", "type"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// Sampling returns the temperature and the output limit among the parameters of any provider; nil for one that is absent.
func Sampling(parameters map[string]any) (temperature, maxTokens *float64) {
	o := object(parameters)
	if inner := o.object("generationConfig", "generation_config", "inferenceConfig"); inner != nil {
		o = inner
	}
	if n, ok := number(o["temperature"]); ok {
		temperature = &n
	}
	if n, ok := number(o.value("max_tokens", "max_completion_tokens", "max_output_tokens", "maxOutputTokens", "maxTokens")); ok {
		maxTokens = &n
	}
	return temperature, maxTokens
}
