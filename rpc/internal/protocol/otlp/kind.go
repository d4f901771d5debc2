package otlp

// This file decides what a span is about.

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

type kind int

const (
	otherSpan kind = iota
	modelSpan
	toolSpan
	agentSpan
	// suspectSpan looks like a model call, but has too little that can be read to record one.
	suspectSpan
)

// stepWords are in the names of operations around or beside model calls, which repeat their messages and add up their tokens.
var stepWords = []string{
	"agent", "workflow", "task", "chain", "cycle", "step", "graph", "team", "crew", "swarm", "plan", "tool", "retriev", "vector",
	"memory", "guard", "eval", "moderation", "count_tokens",
}

var modelKeys = slices.Concat(keysOf[requestModel], keysOf[responseModel])

func containsAny(name string, words ...string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

func (s *span) kind() kind {
	k := s.statedKind()
	if (k == modelSpan || k == suspectSpan) && (s.isEmbedding() || s.hasOnlyBaggage()) {
		return otherSpan
	}
	return k
}

// statedKind returns the kind that a convention states, or else the one that the evidence shows.
func (s *span) statedKind() kind {
	if slices.ContainsFunc(knownConventions, func(c convention) bool { return c.isRepeat != nil && c.isRepeat(s) }) {
		return otherSpan
	}
	hasOperation := false
	for _, k := range kindAttributes {
		value := strings.ToLower(s.attributes.text(k.key))
		if value == "" || value == "unknown" {
			continue
		}
		stated := cmp.Or(k.values[value], k.values[path.Ext(value)])
		if stated != otherSpan || !k.open || containsAny(value, stepWords...) {
			return stated
		}
		hasOperation = true
	}
	if !hasOperation && s.attributes["gen_ai.tool.name"] != nil {
		return toolSpan
	}
	label := s.ownLabel()
	switch {
	case label == stepLabel:
		return otherSpan
	case s.showsCall(hasOperation) && (hasOperation || label == modelLabel || !containsAny(s.name, "embed", "rerank", "agent")):
		return modelSpan
	case s.isInfrastructure() && label != modelLabel:
		return otherSpan
	}
	return s.kindByShape(label)
}

// A label is what the words of a name or of an unknown library's span type suggest.
type label int

const (
	noLabel label = iota
	// chatLabel is a word that applications also use for their own requests.
	chatLabel
	modelLabel
	stepLabel
)

// labelOf goes by the last word that says anything: "agent.llm" is a model call, and "LLMChain" is not.
func labelOf(name string) (l label) {
	for _, word := range wordsOf(name) {
		begins := func(prefix string) bool { return strings.HasPrefix(word, prefix) }
		switch {
		case word == "llm", word == "generation", word == "model" && l == chatLabel:
			l = modelLabel
		case slices.ContainsFunc(stepWords, begins), begins("embed"), begins("rerank"), begins("pipeline"), begins("pars"), begins("rout"):
			l = stepLabel
		case l == noLabel && (word == "chat" || word == "inference" || word == "model" || begins("completion")):
			l = chatLabel
		}
	}
	return l
}

// typeEndings end the keys of attributes that state the type of a span.
var typeEndings = []string{
	"spantype", "spankind", "runtype", "observationtype", "operationtype", "operationname", "operation", "subtype", "componenttype",
}

// ownLabel returns what a library that follows no convention states as the type of a span.
func (s *span) ownLabel() (l label) {
	for key, v := range s.attributes {
		if endsWith(key, "spanattributes") {
			v = asObject(decoded(v)).value("type", "kind")
		} else if !endsWith(key, typeEndings...) &&
			(!endsWith(key, "type", "kind") || len(wordsOf(key)) > 2 || labelOf(key) != noLabel || key == "error.type") {
			continue
		}
		text, _ := v.(string)
		l = max(l, labelOf(text))
	}
	return l
}

// kindByShape decides about a span that no convention explains. A function around a call has some of its values too, so
// a span that does not state its type needs both a request and what only a provider returns.
func (s *span) kindByShape(stated label) kind {
	e := s.gather(true)
	s.found = e
	model := cmp.Or(s.attributes.text(modelKeys...), e.model)
	hasModel := model != ""
	hasUsage := e.usage != nil || s.value(resultEvidence) != nil
	hasInput := e.input != nil || e.prompt != ""
	hasAnswer := e.answer != nil || e.answerText != ""
	named := labelOf(s.name)
	switch {
	case containsAny(model, "embed", "rerank"):
		return otherSpan
	case stated == modelLabel && (hasUsage || e.isReplyBody || e.input != nil && (hasAnswer || s.failed) || hasModel && (hasInput || s.failed)),
		stated == chatLabel && hasModel && hasUsage:
		return modelSpan
	case stated == modelLabel:
		return suspectSpan
	case named == stepLabel, e.isState:
		return otherSpan
	case e.isWhole && (e.isReplyBody || hasModel && (hasUsage || s.failed || e.answer != nil) || hasUsage && hasAnswer),
		e.isWhole && s.failed && (stated == chatLabel || e.inputLabel == modelLabel), // only a reply would have named the model
		hasModel && hasUsage && hasInput && hasAnswer && !e.isReplyBody:
		return modelSpan
	case e.isReplyBody, e.usage != nil && (hasModel || hasInput || hasAnswer),
		hasModel && (e.input != nil || e.unread != "" || hasInput && hasAnswer),
		named != noLabel && (hasModel && (hasInput || hasAnswer) || e.usage != nil || e.isWhole && (e.answer != nil || s.failed)),
		stated == chatLabel && hasModel && (s.failed || hasInput || hasAnswer),
		e.isCut && (named == modelLabel || e.isWhole || hasModel && (named == chatLabel || s.hasForeignMessages())),
		named == modelLabel && (hasInput && hasAnswer || e.unread != ""):
		return suspectSpan
	}
	return otherSpan
}

// modelEndpoint matches the paths at which providers serve models.
var modelEndpoint = regexp.MustCompile(`(?i)(/completions|/v1/messages|/responses|generateContent|/converse(-stream)?)(\?|$)`)

// hasOnlyBaggage reports whether an HTTP or database span states an operation only because baggage copied it there. A
// provider's SDK has HTTP attributes too, but does not name its span after the method as HTTP instrumentations do.
func (s *span) hasOnlyBaggage() bool {
	if !s.isInfrastructure() || s.hasMessages() || s.value(resultEvidence) != nil || s.value(rawRequest) != nil || s.found != nil {
		return false
	}
	a := s.attributes
	if s.isServer || s.isLeaf() || !strings.EqualFold(a.text("http.request.method", "http.method"), "POST") {
		return true
	}
	url := a.text("url.path", "url.full", "http.url")
	if hasAny(wordsOf(s.name), "post", "http") {
		return !s.failed || !modelEndpoint.MatchString(url)
	}
	return a.value(modelKeys...) == nil
}

// showsCall reports whether a span of no known kind has the evidence of a model call. The name of a model is none:
// baggage copies it to every span of a request.
func (s *span) showsCall(hasOperation bool) bool {
	a := s.attributes
	model := a.text(modelKeys...)
	hasResult := a.value(keysOf[resultEvidence]...) != nil
	switch {
	case s.hasInput(): // OpenLIT gives any decorated function an output message
		// LangChain's span of a prompt template has the messages that it formatted.
		return model != "" || hasResult || !hasOperation && (a["llm.prompt_template.template"] == nil || s.hasOutput())
	case hasResult:
		return model != "" || hasOperation
	}
	// A call without content that failed, or whose content is in log records.
	hasProvider := a.value("gen_ai.provider.name", "gen_ai.system") != nil
	operation, namesModel := strings.CutSuffix(s.name, " "+model)
	if hasOperation {
		return model != "" && (s.failed || s.hasOutput() || namesModel && labelOf(operation) != stepLabel)
	}
	return model != "" && hasProvider && !s.isInfrastructure() && (s.failed || namesModel && genAI.kinds[0].values[operation] == modelSpan)
}

func (s *span) hasMessages() bool { return s.hasInput() || s.hasOutput() }

func (s *span) hasInput() bool {
	return s.value(inputEvidence) != nil || slices.ContainsFunc(s.events, func(e event) bool { return eventRoles[e.name] != "" })
}

func (s *span) hasOutput() bool {
	return s.value(outputEvidence) != nil || slices.ContainsFunc(s.events, func(e event) bool { return e.name == choiceEvent })
}

// isEmbedding reports whether a span embeds or reranks. Some libraries give those the kind of a model call.
func (s *span) isEmbedding() bool {
	a := s.attributes
	for _, k := range kindAttributes {
		if containsAny(a.text(k.key), "embed", "rerank") {
			return true
		}
	}
	return a.value("embedding.model_name", "reranker.model_name", "gen_ai.embeddings.dimension.count") != nil ||
		!s.hasOutput() && containsAny(a.text(modelKeys...), "embed", "rerank")
}

func (s *span) isInfrastructure() bool {
	return s.attributes.value("db.system", "db.system.name", "http.request.method", "http.method", "messaging.system") != nil
}
