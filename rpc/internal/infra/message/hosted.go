package message

// This file reads parts of kind Other: the tools that a provider defines or runs, and placeholders of missing content.
// They stay parts of their message, because clients resend them as they are, and stored digests depend on that.

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// A HostedRun is a call of one of the provider's own tools, its result, or both.
type HostedRun struct {
	// ToolCall has no Name if the message has only the result.
	ToolCall
	// Result is nil if the message has only the call.
	Result *string
	Failed bool
	// IsWebSearch says that it searches the web, and does not only read a page.
	IsWebSearch bool
}

// other returns the members of a part of kind Other, or nil.
func (p Part) other() object {
	if p.Kind != Other || !json.Valid([]byte(p.Text)) {
		return nil
	}
	o, _ := asObject(json.RawMessage(p.Text))
	return o
}

// HostedRuns returns the hosted tools in a message of the Responses API, Anthropic, Gemini or the GenAI conventions.
func (m Message) HostedRuns() (runs []HostedRun) {
	open := map[string]int{}
	for _, p := range m.Parts {
		run, ok := hostedRun(p.other())
		i, isOpen := open[run.ID]
		switch {
		case !ok:
		case run.Name == "" && isOpen:
			runs[i].Result = run.Result
			runs[i].Failed = run.Failed
			delete(open, run.ID)
		default:
			if run.Name != "" {
				open[run.ID] = len(runs)
			}
			runs = append(runs, run)
		}
	}
	return runs
}

func hostedRun(o object) (run HostedRun, ok bool) {
	kind := o.text("type")
	status := o.text("status")
	run.ID = o.text("call_id", "tool_use_id", "id")
	result := o.value("server_tool_call_response", "content", "output", "result", "results", "outputs")
	code := o.object("executableCode", "executable_code")
	outcome := o.object("codeExecutionResult", "code_execution_result")
	switch {
	case code != nil:
		run.Name = "code_execution"
		run.Arguments = JSONText(map[string]any(code))
	case outcome != nil:
		run.Result = new(outcome.text("output"))
		run.Failed = cmp.Or(outcome.text("outcome"), "OUTCOME_OK") != "OUTCOME_OK"
	case strings.HasSuffix(kind, "_tool_use"), strings.HasSuffix(kind, "_call"):
		run.Name = cmp.Or(o.text("name"), strings.TrimSuffix(kind, "_call"))
		run.Arguments = JSONText(o.value("server_tool_call", "input", "arguments", "args", "action", "actions", "operation", "code", "queries"))
		run.IsWebSearch = isWebSearch(o, run)
		if kind == "image_generation_call" && result != nil { // the part has the image
			result = "[image]"
		}
		run.Failed = o["error"] != nil || status == "failed"
		// A call with a call_id waits for its output, whatever its status.
		isComplete := status == "completed" && o["call_id"] == nil
		if result != nil || run.Failed || isComplete {
			run.Result = new(cmp.Or(o.object("error").text("message"), JSONText(o["error"]), JSONText(result)))
		}
	case strings.HasSuffix(kind, "_tool_result"), strings.HasSuffix(kind, "_call_output"), kind == "server_tool_call_response", isHostedResult(o):
		inner, _ := asObject(result)
		run.Result = new(JSONText(result))
		hasErrorStatus := status == "failed" || status == "error"
		run.Failed = o.isTrue("is_error") || hasErrorStatus || strings.HasSuffix(inner.text("type"), "_error")
	default:
		return run, false
	}
	return run, true
}

// placeholders are what instrumentations send in place of content that they hide, or store elsewhere.
var placeholders = []string{"__REDACTED__", langfuseMedia, "[Scrubbed due to ", "redacted-by-litellm"}

// emptyTypes are the types of a part that is of kind Other only if its content is missing.
var emptyTypes = []string{"item_reference", "text", "blob", "binary", "uri", "image", "image_url", "audio", "file", "media"}

// HasPlaceholder reports whether a part of the message stands for content that it does not have.
func (m Message) HasPlaceholder() bool {
	return slices.ContainsFunc(m.Parts, func(p Part) bool {
		for _, mark := range placeholders {
			if strings.HasPrefix(p.Text, mark) || strings.HasPrefix(p.URL, mark) || strings.HasPrefix(p.Data, mark) {
				return true
			}
		}
		o := p.other()
		content := o.value("text", "content", "data", "source", "image", "image_url", "transcript")
		return slices.Contains(emptyTypes, o.text("type")) && content == nil
	})
}

// LacksContent is like HasPlaceholder, but an uploaded file counts as content, because the server keeps that too.
func (m Message) LacksContent() bool {
	isUpload := func(p Part) bool { return p.UploadID() != "" }
	if slices.ContainsFunc(m.Parts, isUpload) {
		m.Parts = slices.DeleteFunc(slices.Clone(m.Parts), isUpload)
	}
	return m.HasPlaceholder()
}

// Referenced returns the member of a request that names input which the provider keeps, or "".
func Referenced(request map[string]any) string {
	o := object(request)
	if o.object("prompt").text("id") != "" {
		return "prompt"
	}
	for _, within := range []object{o, o.object("config")} {
		for _, key := range []string{"conversation", "cachedContent", "cached_content", "previous_interaction_id"} {
			if within.text(key)+within.object(key).text("id") != "" {
				return key
			}
		}
	}
	return ""
}

// StoredPrompt returns the id and the version of the prompt that a request of the Responses API names.
func StoredPrompt(request map[string]any) (id, version string) {
	prompt := object(request).object("prompt")
	if prompt.text("id") == "" {
		return "", ""
	}
	return prompt.text("id"), JSONText(prompt["version"])
}

// ServiceTier returns the first of the tiers that is not left to the provider's choice, in lower case.
// Vertex AI's ON_DEMAND_FLEX is flex.
func ServiceTier(tiers ...string) string {
	for _, tier := range tiers {
		isLeftOpen := tier == "" || tier == "auto" || tier == "unspecified"
		if !isLeftOpen && len(tier) <= maxNameBytes {
			return strings.TrimPrefix(strings.ToLower(tier), "on_demand_")
		}
	}
	return ""
}
