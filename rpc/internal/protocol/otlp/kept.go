package otlp

// This file converts a span to its stored form.

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Limits of a kept span. They leave space in its node for its documents and for what plugins add.
const (
	maxValueBytes   = 256 << 10
	maxContentBytes = 768 << 10
	maxErrorBytes   = 4096
)

// otherKinds maps the kinds that conventions name to ours, for spans that are neither a model call, a tool run nor an agent.
var otherKinds = map[string]string{
	"chain": "chain", "workflow": "chain", "task": "chain", "invoke_workflow": "chain", "execute_task": "chain", "prompt": "chain",
	"retriever": "retriever", "retrieval": "retriever", "retrieve": "retriever", "vector_db_retrieve": "retriever",
	"embedding": "embedding", "embeddings": "embedding", "aembedding": "embedding", "embed": "embedding",
	"reranker": "reranker", "rerank": "reranker", "arerank": "reranker", "guardrail": "guardrail", "evaluator": "evaluator",
}

// keptKind returns the kind of a span as it is stored, or "" if it is not an AI span.
func (s *span) keptKind(k kind) string {
	if k != otherSpan {
		return map[kind]string{modelSpan: "llm", toolSpan: "tool", agentSpan: "agent", suspectSpan: "other"}[k]
	}
	stated := s.otherKind()
	isReplaced := s.isExcluded() && slices.Contains([]string{"", "other", "embedding", "reranker"}, stated)
	switch {
	case !isReplaced:
		return stated
	case s.partial: // a later update has no name, and would make a call of the kind "other"
		return "chain"
	}
	return "other"
}

// otherKind is keptKind for a span that is neither a model call, a tool run nor an agent.
func (s *span) otherKind() string {
	a := s.attributes
	for _, attribute := range kindAttributes {
		if known := otherKinds[strings.ToLower(a.text(attribute.key))]; known != "" {
			return known
		}
	}
	statesOperation := a["gen_ai.operation.name"] != nil && !s.isInfrastructure()
	switch operation := a.text("ai.operationId"); {
	case strings.HasSuffix(operation, ".doEmbed"):
		return "embedding"
	case strings.HasSuffix(operation, ".doRerank"):
		return "reranker"
	case s.isEmbedding() && (s.statedKind() == modelSpan || statesOperation):
		if containsAny(a.text("gen_ai.operation.name")+a.text(modelKeys...), "rerank") {
			return "reranker"
		}
		return "embedding"
	case s.isInfrastructure():
		return "" // baggage copies attributes of a convention onto such spans
	}
	for key := range a {
		if slices.ContainsFunc(keysOf[namespace], func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			return "other"
		}
	}
	return ""
}

// labels returns the environment, the release and the tags that a span states, with those of its resource if it is an AI span.
func (s *span) labels(ai bool) recorded.Labels {
	var l recorded.Labels
	sources := []object{s.attributes}
	if ai {
		sources = append(sources, s.resource)
	}
	if s.attributes.text("langfuse.experiment.id") != "" && s.attributes.text("langfuse.environment") == "" {
		l.Environment = stored.ExperimentEnvironment
	}
	for _, a := range sources {
		l.Environment = cmp.Or(l.Environment, s.short("the environment",
			a.text("langfuse.environment", "deployment.environment.name", "deployment.environment", "gen_ai.environment")))
		l.Release = cmp.Or(l.Release, s.short("the release", a.text("langfuse.release", "service.version")))
	}
	for _, key := range keysOf[tagList] {
		v := s.attributes.decoded(key)
		list := asList(v)
		if errors.Is(whyNot(v, nil), errCutOff) {
			s.leaveOut(key, errCutOff)
		} else if list == nil && v != nil {
			list = []any{v}
		}
		for _, tag := range list {
			if text := message.JSONText(tag); text != "" {
				l.Tags = append(l.Tags, s.short("a tag", text))
			}
		}
	}
	if len(l.Tags) > recorded.MaxTags {
		s.warn(cutByServer, "the span has %d tags, and a call keeps %d", len(l.Tags), recorded.MaxTags)
	}
	return l.Or(recorded.Labels{})
}

// renameAccount moves a user.id that names only the sender's account, which a list of traces would show as their user.
func (s *span) renameAccount(content object) {
	switch user := content.text("user.id"); {
	case user == "":
	case slices.Contains(s.installation, user):
		content.rename("user.id", "installation.id")
	case user == s.liteLLMKeyOwner():
		content.rename("user.id", "user_api_key_user_id")
	}
}

// kept returns what is kept of a span. c is its call, or nil.
func (s *span) kept(l *ingest.Link, c *request.Call, raw *tracepb.Span, withContent bool) *request.Span {
	kept := l.Bare(s.traceID)
	kept.OfCall = c != nil
	switch l.Kind {
	case "":
		return kept
	case "retriever":
		kept.Documents = s.documents()
	case "embedding", "reranker":
		s.countCall(kept.StoredSpan)
	}
	rest := s.attributes
	if withContent {
		s.unread = s.residue(raw, c, kept.Documents)
		content := maps.Clone(s.unread)
		s.renameAccount(content)
		s.maskCredentials(content, l.Kind)
		s.keepContent(kept.StoredSpan, content)
		rest = s.unread
	}
	if c != nil {
		s.checkUnread(c, rest)
		kept.StatedUsage = request.TokenUsage(c.Usage)
	} else if kept.TokenUsage == nil && !s.isFetch() && !s.isExcluded() {
		kept.StatedUsage = request.TokenUsage(s.detached().usage(reply{}))
	}
	kept.Warnings = s.warnings
	return kept
}

// countCall gives an embedding or a reranking span its model and, if it is a call, its tokens.
func (s *span) countCall(kept *pb.StoredSpan) {
	a := s.attributes
	kept.Model = cmp.Or(s.aliasedModel(), s.liteLLMModel(), a.name("gen_ai.response.model", "embedding.model_name", "reranker.model_name", "llm.model_name",
		"langfuse.observation.model.name", "gen_ai.request.model", "ai.model.id"))
	input, counted := a.count("ai.usage.tokens", "gen_ai.usage.total_tokens", "llm.token_count.total", "llm.usage.total_tokens")
	if u := s.usage(reply{}); u != nil && u.Prompt > 0 {
		input = u.Prompt
		counted = true
	}
	// OpenInference gives the kind to every method of an embedding model, and the results only to the outer one.
	hasResults := len(a.indexed("embedding.embeddings.")) > 0
	hasOutcome := counted || hasResults || s.failed
	if hasOutcome || kept.Kind == "reranker" || a["openinference.span.kind"] == nil {
		kept.TokenUsage = &pb.TokenUsage{PromptTokens: input, TotalTokens: input}
		kept.Host = s.host(nil)
	}
}

// The attributes that hold the input and the output of a span.
var (
	inputKeys  = slices.Concat(keysOf[spanInput], keysOf[toolArguments], []string{"gen_ai.retrieval.query.text"})
	outputKeys = slices.Concat(keysOf[spanOutput], keysOf[toolResult])
)

// take returns the first present attribute among keys as text. It removes that attribute, and any others that repeat it.
func (o object) take(keys []string) string {
	text := o.text(keys...)
	for _, key := range keys {
		if o.text(key) == text {
			delete(o, key)
		}
	}
	return text
}

// keepContent stores attributes as the input, the output and the attributes of a span, within the limits. Short values
// come first, so that a long one does not displace them.
func (s *span) keepContent(kept *pb.StoredSpan, a object) {
	const inputKey, outputKey, overhead = "\x00input", "\x00output", 16
	texts := map[string]string{inputKey: a.take(inputKeys), outputKey: a.take(outputKeys)}
	for key := range a {
		texts[key] = a.text(key)
	}
	left := maxContentBytes
	kept.Attributes = map[string]string{}
	for _, key := range slices.SortedFunc(maps.Keys(texts), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(texts[a]), len(texts[b])), strings.Compare(a, b))
	}) {
		left -= 2*len(key) + overhead
		text := shorten(texts[key], max(0, min(left, maxValueBytes)))
		left -= len(text)
		if len(text) < len(texts[key]) || left < 0 {
			s.warn(cutByServer, "the span keeps %d of the %d bytes of %.80s", len(text), len(texts[key]), strings.TrimPrefix(key, "\x00"))
		}
		_, isString := a[key].(string)
		switch {
		case key == inputKey:
			kept.Input = text
		case key == outputKey:
			kept.Output = text
		case left >= 0:
			kept.Attributes[key] = text
			if !isString && a[key] != nil {
				kept.JsonAttributes = append(kept.JsonAttributes, key)
			}
		}
	}
}

// shorten truncates a text to a limit in bytes. JSON stays valid, because plugins must decode it to find text that is
// hidden by escapes.
func shorten(text string, bytes int) string {
	if len(text) <= bytes {
		return text
	}
	v := decoded(text)
	if _, isText := v.(string); isText {
		return truncate.Bytes(text, bytes)
	}
	for share := bytes; share > 0; share /= 2 { // escapes take more than they are counted for
		left := share
		if short := message.JSONText(beginning(v, &left)); len(short) <= bytes {
			return short
		}
	}
	return ""
}

// beginning returns as much of decoded JSON as a number of bytes allows, and counts them down.
func beginning(v any, left *int) any {
	const framing = 8
	*left -= framing
	switch v := v.(type) {
	case string:
		text := truncate.Bytes(v, max(0, *left-*left/8))
		*left -= len(text) + len(text)/8
		return text
	case []any:
		items := []any{}
		for i := 0; i < len(v) && *left > framing; i++ {
			items = append(items, beginning(v[i], left))
		}
		return items
	case map[string]any:
		members := map[string]any{}
		for _, key := range slices.Sorted(maps.Keys(v)) {
			*left -= len(key)
			if *left > framing {
				members[key] = beginning(v[key], left)
			}
		}
		return members
	}
	return v
}
