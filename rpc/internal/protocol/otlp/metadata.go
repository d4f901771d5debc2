package otlp

// This file reads what the application says about a call: its metadata, its template and its managed prompt.

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// template returns the template of the span's call, with its variables. A span either has the template's text, or has
// variables and refers to a managed prompt by name and version. template returns nil if the span has neither, or if the
// text is too long.
func (s *span) template() *request.Template {
	a := s.attributes
	t := &request.Template{Text: a.text("llm.prompt_template.template"), Variables: map[string]string{}}
	// This only warns. The check further down returns nil for such a text.
	if len(t.Text) > graph.MaxContentBytes {
		s.warn(cutByServer, "the template was left out: it has more than %d bytes", graph.MaxContentBytes)
	}
	values := object(a.below("gen_ai.prompt.variable."))
	// Without a text, gen_ai.prompt.variable.* attributes are taken as the variables of a managed prompt.
	if t.Text != "" {
		t.Version = s.short("the template's version", a.text("llm.prompt_template.version"))
	} else if len(values) > 0 {
		t.Name, t.Version = s.managedPrompt()
	}
	if t.Text == "" && !t.NamesPrompt() || len(t.Text) > graph.MaxContentBytes {
		return nil
	}
	if len(values) == 0 {
		values = a.object("llm.prompt_template.variables")
	}
	if len(values) > graph.MaxTemplateVariables {
		s.warn(cutByServer, "the template's variables were left out: there are more than %d", graph.MaxTemplateVariables)
		return t
	}
	for name, v := range values {
		t.Variables[name] = message.JSONText(v)
	}
	return t
}

// managedPrompt returns the name and the version of the prompt that a call was made from. requests are the raw request and
// the parameters, in which the Responses API names a prompt.
func (s *span) managedPrompt(requests ...object) (name, version string) {
	a := s.attributes
	linked := a.object("ai.telemetry.metadata.langfusePrompt")
	name = cmp.Or(s.text(promptName), a.text("prompt.id"), linked.text("name"))
	version = cmp.Or(s.text(promptVersion), a.text("llm.prompt_template.version"), linked.text("version"))
	for _, request := range requests {
		if name == "" {
			name, version = message.StoredPrompt(request)
		}
	}
	return s.short("the prompt's name", name), s.short("the prompt's version", version)
}

// Limits of the application's own metadata that a response keeps.
const (
	maxMetadataEntries    = 20
	maxMetadataEntryBytes = 384
)

// metadataSources are the attributes that hold an application's metadata. A source is sent either as one attribute with
// a JSON object, or as one attribute for each entry, named <source>.<key>. If two sources have the same key, the later
// source in this list overrides the earlier one.
var metadataSources = []string{
	"metadata", "traceloop.association.properties", "ai.telemetry.metadata", "langfuse.trace.metadata", "langfuse.observation.metadata",
}

// markSources are the attributes whose entry can mark a private chat, or a call as the application's own.
var markSources = append([]string{"langsmith.metadata"}, metadataSources...)

// hasPrivateMark reports whether the application's metadata in some attributes marks a private chat.
func hasPrivateMark(attributes object) bool {
	return hasMark(attributes, stored.MemoryMetadata, stored.IsMemoryOff)
}

// hasMark reports whether the application's metadata in some attributes has a key with an accepted value.
func hasMark(attributes object, key string, accepts func(string) bool) bool {
	isMark := func(v any) bool { return v != nil && accepts(unquote(message.JSONText(v))) }
	return slices.ContainsFunc(markSources, func(source string) bool {
		if isMark(attributes[source+"."+key]) {
			return true
		}
		if text, isText := attributes[source].(string); isText && !strings.Contains(text, key) {
			return false // it need not be decoded
		}
		return isMark(asObject(structured(attributes[source]))[key])
	})
}

// metadata returns the metadata that the span's response keeps: the provider's name, and the entries of metadataSources
// within the limits above, with credentials masked.
func (s *span) metadata() map[string]string {
	a := s.attributes
	kept := map[string]string{}
	if provider := a.name(keysOf[providerName]...); provider != "" {
		kept["provider"] = provider
	}
	for _, source := range metadataSources {
		own := s.metadataOf(source)
		for _, key := range s.metadataKeys(own) {
			value := message.MaskCredentials(own.text(key), message.InData.Below(key))
			attribute := source + "." + key
			switch _, replaces := kept[key]; {
			case slices.Contains(sessionKeys, attribute), slices.Contains(userKeys, attribute):
				// The entry names the session or the user, and is read as that instead of as metadata.
			case key == stored.NameMetadata, key == stored.ErrorMetadata, graph.CheckMetadata("", map[string]string{key: ""}) != nil:
				// CheckMetadata gets an empty value so that it tests only the key. The next case limits the entry's size.
				s.warn(unreadable, "an entry of %s was left out: its key is reserved or invalid", source)
			case (replaces || len(kept) < maxMetadataEntries) && len(key)+len(value) <= maxMetadataEntryBytes:
				kept[key] = value
			case s.isLiteLLM() && isLiteLLMState(key):
				// LiteLLM's own entry does not fit. The span keeps it, so there is no warning.
			case !isInternal(key):
				// The application's entry does not fit. An entry of LangChain or LangGraph is dropped without a warning.
				s.warn(cutByServer, "entries of %s were left out: a call keeps %d of up to %d bytes", source, maxMetadataEntries, maxMetadataEntryBytes)
			}
		}
	}
	if hasMark(a, stored.RoleMetadata, func(role string) bool { return role == stored.ApplicationRole }) {
		kept[stored.RoleMetadata] = stored.ApplicationRole
	}
	return kept
}

// metadataKeys returns the keys of metadata in the order in which they are kept: the application's own before LiteLLM's.
func (s *span) metadataKeys(metadata object) []string {
	keys := slices.Sorted(maps.Keys(metadata))
	if !s.isLiteLLM() {
		return keys
	}
	own := slices.DeleteFunc(slices.Clone(keys), isLiteLLMState)
	return append(own, slices.DeleteFunc(keys, func(key string) bool { return !isLiteLLMState(key) })...)
}

// metadataOf returns the entries of one of metadataSources.
func (s *span) metadataOf(source string) object {
	own := object{}
	isLangfuse := strings.HasPrefix(source, "langfuse.")
	maps.Copy(own, s.attributes.object(source))
	if source != "metadata" { // LiteLLM has the state of its proxy below that key
		for key, v := range s.attributes.below(source + ".") {
			if text, isText := v.(string); isText && isLangfuse {
				v = unquote(text)
			}
			own[key] = v
		}
	}
	// In these two sources, LangChain's and LangGraph's own keys arrive mixed with the application's. Drop those keys,
	// and the entries whose value is null.
	if source == "metadata" || source == "langfuse.observation.metadata" {
		maps.DeleteFunc(own, func(key string, v any) bool { return v == nil || isInternal(key) })
	}
	return own
}

// isInternal reports whether LangChain or LangGraph adds a key to the metadata of every call.
func isInternal(key string) bool {
	fromLangChain := strings.HasPrefix(key, "ls_") || strings.HasPrefix(key, "lc_") || key == "tags"
	fromLangGraph := key == "checkpoint_ns" || strings.HasPrefix(key, "langgraph_") && key != "langgraph_node"
	return fromLangChain || fromLangGraph
}

// unquote decodes text that is a JSON string, and returns any other as it is.
func unquote(text string) string {
	var inner string
	if !strings.HasPrefix(text, `"`) || json.Unmarshal([]byte(text), &inner) != nil {
		return text
	}
	return inner
}
