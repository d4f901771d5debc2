package otlp

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// call returns the report of a model span. Each field comes from the first convention that has it.
func (s *span) call() *record.Call {
	a := s.attributes
	reply := readReply(a.decoded("output.value", "langfuse.observation.output", "response_data", "gcp.vertex.agent.llm_response"), a)
	c := &record.Call{
		Service: s.resource.name("service.name"), TraceID: s.traceID, SpanID: s.id, ParentSpanID: s.parentID, Start: s.start, End: s.end,
		CallID: cmp.Or(a.name("gen_ai.response.id", "ai.response.id"), reply.id),
		Model: cmp.Or(a.name("gen_ai.response.model", "ai.response.model", "llm.model_name", "langfuse.observation.model.name"),
			reply.model, a.name("gen_ai.request.model", "ai.model.id")),
		FinishReason: a.name("llm.finish_reason", "ai.response.finishReason"),
		Usage:        s.usage(reply), Template: s.template(), Metadata: s.metadata(),
	}
	if reasons := asList(a.decoded("gen_ai.response.finish_reasons")); len(reasons) > 0 {
		c.FinishReason = clip(message.JSONText(reasons[0]), graph.MaxNameBytes)
	}
	if s.failed {
		c.Error = cmp.Or(s.errorText(), "error")
	}
	s.scope().apply(c)
	c.Parameters, c.Tools = s.parameters(), s.tools()
	c.PreviousCallID = cmp.Or(object(c.Parameters).name("previous_response_id"), reply.previousID)
	delete(c.Parameters, "previous_response_id")
	c.Output = s.output(reply)
	c.Input = s.input(c, reply)
	markHandoffs(c.Input, c.Output)
	return c
}

func (s *span) usage(r reply) *message.Usage {
	a, u := s.attributes, &message.Usage{}
	var hasInput, hasOutput bool
	u.Prompt, hasInput = a.count("gen_ai.usage.input_tokens", "gen_ai.usage.prompt_tokens", "llm.token_count.prompt", "ai.usage.inputTokens", "ai.usage.promptTokens")
	u.Completion, hasOutput = a.count("gen_ai.usage.output_tokens", "gen_ai.usage.completion_tokens", "llm.token_count.completion",
		"ai.usage.outputTokens", "ai.usage.completionTokens")
	if !hasInput || !hasOutput || s.truncated {
		for _, o := range []object{a.object("langfuse.observation.usage_details"), a.object("gen_ai.usage.raw"), r.usage} {
			whole, err := message.ParseUsage(o)
			s.leaveOut("the usage", err)
			if whole != nil {
				return whole
			}
		}
	}
	if !hasInput && !hasOutput {
		return nil
	}
	u.Cached, _ = a.count("gen_ai.usage.cache_read.input_tokens", "gen_ai.usage.cache_read_input_tokens", "llm.token_count.prompt_details.cache_read",
		"ai.usage.cachedInputTokens")
	u.CacheCreation, _ = a.count("gen_ai.usage.cache_creation.input_tokens", "gen_ai.usage.cache_write.input_tokens", "gen_ai.usage.cache_creation_input_tokens",
		"gen_ai.usage.cache_write_input_tokens", "llm.token_count.prompt_details.cache_write")
	u.Reasoning, _ = a.count("gen_ai.usage.reasoning.output_tokens", "gen_ai.usage.reasoning_tokens", "llm.token_count.completion_details.reasoning",
		"ai.usage.reasoningTokens")
	if u.Cached+u.CacheCreation > u.Prompt { // the library passed on a provider's count that leaves them out
		u.Prompt += u.Cached + u.CacheCreation
	}
	return u
}

// notParameters are members that libraries mix into the parameters, but that are content or differ with every call.
var notParameters = []string{"id", "created_at", "model", "model_name", "messages", "input", "system", "instructions", "tools", "prompt"}

func (s *span) parameters() map[string]any {
	all := s.attributes.below("gen_ai.request.")
	if o := s.attributes.object("llm.invocation_parameters", "langfuse.observation.model.parameters"); o != nil {
		all = maps.Clone(o)
	}
	for _, key := range notParameters {
		delete(all, key)
	}
	return all
}

func (s *span) tools() (tools []any) {
	a := s.attributes
	for _, tool := range asList(s.definition(a.value("gen_ai.tool.definitions", "ai.prompt.tools"))) {
		tools = append(tools, s.definition(tool))
	}
	if tools != nil {
		return tools
	}
	for _, o := range a.indexed("llm.tools.") {
		tools = append(tools, s.definition(o["tool.json_schema"]))
	}
	for _, o := range a.indexed("llm.request.functions.") {
		o["parameters"] = o.decoded("parameters", "input_schema")
		tools = append(tools, map[string]any(o))
	}
	return tools
}

// definition decodes tool definitions once for each request, because every call of an application repeats them. Calls
// share the result, and must not change it.
func (s *span) definition(v any) any {
	text, isText := v.(string)
	if !isText || s.definitions == nil {
		return decoded(v)
	}
	if s.definitions[text] == nil {
		s.definitions[text] = decoded(text)
	}
	return s.definitions[text]
}

func (s *span) template() *record.Template {
	a := s.attributes
	t := &record.Template{Text: a.text("llm.prompt_template.template"), Version: a.name("llm.prompt_template.version"), Variables: map[string]string{}}
	if t.Text == "" || len(t.Text) > graph.MaxContentBytes {
		return nil
	}
	if values := a.object("llm.prompt_template.variables"); len(values) <= graph.MaxTemplateVariables {
		for name, v := range values {
			t.Variables[name] = message.JSONText(v)
		}
	}
	return t
}

// Limits of the application's own metadata that a response keeps.
const (
	maxMetadataEntries    = 20
	maxMetadataEntryBytes = 384
)

// metadata returns the provider, and what the application attached by the means of its convention.
func (s *span) metadata() map[string]string {
	a, kept := s.attributes, map[string]string{}
	if provider := a.name("gen_ai.provider.name", "gen_ai.system", "llm.provider", "llm.system", "ai.model.provider"); provider != "" {
		kept["provider"] = provider
	}
	for _, prefix := range []string{"traceloop.association.properties.", "ai.telemetry.metadata.", "langfuse.trace.metadata."} {
		own := object(a.below(prefix))
		for _, key := range slices.Sorted(maps.Keys(own)) {
			entry := map[string]string{key: own.text(key)}
			if len(kept) < maxMetadataEntries && len(key)+len(entry[key]) <= maxMetadataEntryBytes && graph.CheckMetadata("", entry) == nil &&
				!slices.Contains(sessionKeys, prefix+key) && !slices.Contains(userKeys, prefix+key) {
				kept[key] = entry[key]
			}
		}
	}
	return kept
}
