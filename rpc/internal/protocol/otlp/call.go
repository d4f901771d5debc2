package otlp

import (
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// call returns the report of a model span. Each field comes from the first convention that has it.
func (s *span) call() *request.Call {
	a := s.attributes
	if s.bodies == nil {
		s.bodies = map[string]any{}
	}
	sent := readRequest(s.body(keysOf[rawRequest]...))
	reply := readReply(s.body(keysOf[rawReply]...), a)
	if !sent.isData {
		s.request = sent.whole
	}
	asked := s.requested()
	sent.system = firstValue(sent.system, s.liteLLMSystem(asked))
	c := &request.Call{
		Service: s.resource.name("service.name"), TraceID: s.traceID, SpanID: s.id, ParentSpanID: s.parentID, Start: s.start, End: s.end,
		CallID: s.callID(reply),
		Model: s.short("the model", cmp.Or(
			s.text(responseModel), reply.model, s.text(requestModel), asked.text(modelMembers...), sent.whole.text(modelMembers...))),
		FinishReason: cmp.Or(a.name(keysOf[finishReason]...), reply.finishReason),
		Usage:        s.usage(reply), Template: s.template(), Metadata: s.metadata(), Cost: s.cost(reply), FirstToken: s.firstToken(),
		Tools: s.tools(), Parameters: maps.Clone(asked),
	}
	for _, tool := range c.Tools {
		if text, isText := tool.(string); isText && isCutOff(text) {
			s.warn(cutBySender, "a tool definition is kept as text: %v", errCutOff)
		}
	}
	if reasons := s.finishReasons(); len(reasons) > 0 {
		c.FinishReason = reasons[0]
	}
	for _, key := range notParameters {
		delete(c.Parameters, key)
	}
	c.PreviousCallID = cmp.Or(
		a.name("gen_ai.request.previous_response.id"), asked.name(previousMembers...), reply.previousID, sent.whole.name(previousMembers...))
	c.PromptName, c.PromptVersion = s.managedPrompt(asked, sent.whole)
	c.ServiceTier = s.serviceTier(reply, asked)
	s.readContent(c, sent, reply)
	s.checkTools(c.Tools)
	s.decideCall(c)
	s.checkADKReasoning(c.Usage)
	c.Host = s.host(asked)
	billing := message.BillingOf(asked, map[string]any(s.request))
	if c.ServiceTier == "" && s.speed == "" {
		c.ServiceTier = billing.Tier
	}
	c.HourWrites = s.hourWrites
	if c.HourWrites == 0 && !s.noLongWrites {
		c.HourWrites = billing.LongWrites(c.Usage)
	}
	c.Steps = s.steps
	c.WebSearches = cmp.Or(s.webSearches, reply.webSearches, c.WebSearches)
	c.ToolInput = s.toolInput
	c.Media = s.media
	c.ImageTool = cmp.Or(reply.imageTool, c.ImageTool)
	describeRequest(s, c, asked)
	s.correctLiteLLM(c)
	s.applyAliases(c)
	s.own = s.scope()
	s.own.Apply(c)
	if user := s.resourceUser(); user != "" && user != s.own.User {
		c.Metadata[resourceUserMetadata] = user
	}
	if s.keyOwner != "" && s.keyOwner != s.own.User {
		c.Metadata[keyOwnerMetadata] = s.keyOwner
	}
	if member := cmp.Or(message.Referenced(asked), message.Referenced(s.request), reply.referenced); member != "" {
		s.lacks(incomplete, "the input lacks what the provider keeps for the request's %s", member)
	}
	c.Incomplete = s.incomplete
	c.MarkHandoffs(nil, true)
	return c
}

// callID returns the provider's id of the response, or "".
func (s *span) callID(r reply) string {
	id := cmp.Or(s.text(responseID), r.id)
	if len(id) > graph.MaxNameBytes && s.isLiteLLM() { // it encrypts the ids of the Responses API, and their beginnings differ
		return truncate.Bytes(id, graph.MaxNameBytes)
	}
	return s.short("the response id", id)
}

var previousMembers = []string{"previous_response_id", "previous_interaction_id"}

var modelMembers = []string{"model", "model_name", "modelId", "model_id"}

// finishReasons returns the finish reason of each choice.
func (s *span) finishReasons() (reasons []string) {
	for _, v := range asList(s.attributes.decoded("gen_ai.response.finish_reasons")) {
		reasons = append(reasons, truncate.Bytes(message.JSONText(v), graph.MaxNameBytes))
	}
	return reasons
}

// notParameters are members that libraries mix into the parameters, but that are content or differ with every call.
var notParameters = []string{
	"id", "created_at", "model", "model_name", "messages", "input", "system", "instructions", "tools", "prompt", "previous_response_id",
	"previous_response.id",
}

// requested returns the parameters of a call as the library reports them.
func (s *span) requested() object {
	if o := s.attributes.object(keysOf[parameterObject]...); o != nil {
		return o
	}
	return s.attributes.below("gen_ai.request.")
}

func (s *span) tools() (tools []any) {
	a := s.attributes
	list := s.value(toolList)
	listed := s.definition(list)
	if !isAbsent(listed) && asList(listed) == nil {
		s.leaveOut("the list of tool definitions", whyNot(listed, errNoList))
	}
	for _, tool := range asList(listed) {
		tools = append(tools, s.definition(tool))
	}
	if tools != nil {
		s.addToolText(list)
		return tools
	}
	for _, o := range slices.Concat(a.indexed("llm.tools."), a.indexed("llm.request.functions.")) {
		if schema := o["tool.json_schema"]; schema != nil {
			tools = append(tools, s.definition(schema))
			s.addToolText(schema)
			continue
		}
		o["parameters"] = o.decoded("parameters", "input_schema")
		tools = append(tools, map[string]any(o))
	}
	return tools
}

func (s *span) addToolText(v any) {
	if text, isText := v.(string); isText && !s.truncated { // a truncated span may take the definitions of its request
		s.toolTexts = append(s.toolTexts, text)
	}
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
