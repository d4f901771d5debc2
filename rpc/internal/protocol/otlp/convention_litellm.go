package otlp

// This file reads what LiteLLM adds to the conventions that its callbacks use: otel sends GenAI attributes, langfuse those
// of Langfuse, and langfuse_otel those of Langfuse with either of OpenInference or GenAI.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

var liteLLM = convention{
	isRepeat: (*span).isLiteLLMDetail,
	keys:     map[field][]string{responseID: {"llm.response.id"}},
}

const (
	langfuseMetadata = "langfuse.observation.metadata."
	// liteLLMAdmin is the user that the proxy reports for its master key.
	liteLLMAdmin = "default_user_id"
)

// liteLLMKeys are attributes of which each callback sets at least one on a call.
var liteLLMKeys = []string{
	"litellm.call_id", "litellm.provider.model", "litellm.cost.total", "litellm.trace_id", "metadata.usage_object",
	langfuseMetadata + "litellm_response_cost", langfuseMetadata + "litellm_call_id",
}

func (s *span) isLiteLLM() bool {
	return s.name == "litellm_request" || s.attributes.value(liteLLMKeys...) != nil
}

// isLiteLLMDetail reports whether a span repeats the messages of a call above or below it, or times one of the proxy's own services.
func (s *span) isLiteLLMDetail() bool {
	a := s.attributes
	service, _ := a["service"].(string)
	isTimedService := service != "" && a["call_type"] != nil && strings.HasPrefix(s.name, service)
	isService := isTimedService || a["litellm.service.name"] != nil
	isProxyRequest := s.isServer && a["litellm.call_id"] != nil && s.isInfrastructure()
	isRepeat := isProxyRequest || s.name == "raw_gen_ai_request"
	return (isService || isRepeat) && a["gen_ai.operation.name"] == nil
}

// checkLiteLLMSpan warns if the callback otel has written a call onto a span that it did not start, as it does by default below
// an open span. Its tracer can be renamed, so the name of the span counts too.
func (s *span) checkLiteLLMSpan(instrumentation string) {
	a := s.attributes
	if a.value("litellm.call_id", "metadata.usage_object") == nil {
		return
	}
	isNamedByLiteLLM := s.name == "litellm_request" || strings.HasPrefix(s.name, a.text("gen_ai.operation.name")+" ")
	if instrumentation != "" && instrumentation != "litellm" && !isNamedByLiteLLM {
		s.warn(sharedSpan, "LiteLLM wrote this call onto an enclosing span, which keeps only its last call; set USE_OTEL_LITELLM_REQUEST_SPAN=true")
	}
}

// liteLLMKeyOwner returns the owner of the proxy's key, or "". langfuse_otel sends the owner as user.id if the body of a
// request has no user.
func (s *span) liteLLMKeyOwner() string {
	const key = "user_api_key_user_id"
	if text, isText := s.attributes["metadata"].(string); isText && !strings.Contains(text, key) {
		return ""
	}
	return s.attributes.object("metadata").text(key)
}

// liteLLMModel returns the model that served a call if the proxy reports its own alias as the reply's model, or else "".
func (s *span) liteLLMModel() string {
	a := s.attributes
	served := a.name("litellm.provider.model")
	replied := s.text(responseModel)
	if served == "" || replied != "" && replied != a.text("litellm.model_group", "gen_ai.request.model") {
		return ""
	}
	if deployed := a.name("gen_ai.request.model"); a["litellm.model_group"] != nil && strings.HasSuffix(served, "/"+deployed) {
		return deployed
	}
	return strings.TrimPrefix(served, s.text(providerName)+"/")
}

// liteLLMUsage returns the usage of the provider's reply in OpenAI's form, or nil. It has details that the attributes lack.
func (s *span) liteLLMUsage() object {
	if !s.isLiteLLM() {
		return nil
	}
	a := s.attributes
	return asObject(structured(firstValue(a.value("metadata.usage_object", langfuseMetadata+"usage_object"), a.object("metadata")["usage_object"])))
}

// withWholeInput corrects the usage details that LiteLLM's langfuse callback sends. Their input count includes the
// cache writes and, in some versions, the cache reads, although Langfuse's format counts both separately.
func withWholeInput(details object) object {
	total, hasTotal := details.count("total")
	output, hasOutput := details.count("output")
	hasCounts := hasTotal && hasOutput && total >= output
	if details["cache_creation_input_tokens"] == nil || !hasCounts {
		return details
	}
	details = maps.Clone(details)
	delete(details, "input")
	details["prompt_tokens"] = total - output
	return details
}

// liteLLMSystem returns the system prompt that LiteLLM reports among the parameters of a call, or nil.
func (s *span) liteLLMSystem(parameters object) any {
	system := parameters.value("system", "instructions")
	if system == nil || !s.isLiteLLM() {
		return nil
	}
	if blocks := asList(structured(system)); blocks != nil {
		return blocks
	}
	return system
}

// correctLiteLLM corrects the model, the cost and the output of a call that LiteLLM reports.
func (s *span) correctLiteLLM(c *request.Call) {
	if !s.isLiteLLM() {
		return
	}
	a := s.attributes
	c.Model = cmp.Or(s.liteLLMModel(), c.Model)
	c.RequestedModel = cmp.Or(a.text("litellm.model_group"), c.RequestedModel)
	fromCache := strings.EqualFold(unquote(a.text(langfuseMetadata+"cache_hit")), "true")
	if c.Cost != nil && *c.Cost == 0 && !fromCache { // it has no price for the model
		c.Cost = nil
	}
	if s.failed && len(c.Output) == 1 && c.Output[0].Text() == a.text("langfuse.observation.status_message") {
		c.Output = nil
	}
}

// isLiteLLMState reports whether LiteLLM adds a key to the metadata of every call.
func isLiteLLMState(key string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(key, prefix) }
	return slices.ContainsFunc(liteLLMState, hasPrefix)
}

// liteLLMState has the beginnings of those keys.
var liteLLMState = strings.Fields(`user_api_ user_agent requester_ litellm_ hidden_params usage_object response_id headers endpoint
	model_group model_info deployment api_base cache_hit caching_groups applied_ routing_decision used_client_ spend_logs_ previous_models`)
