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
	mayBeCall := k == modelSpan || k == suspectSpan
	if !mayBeCall {
		return k
	}
	if s.isExcluded() || s.isEmbedding() || s.hasOnlyBaggage() {
		return otherSpan
	}
	return k
}

// statedKind returns the kind that a convention states, or else the one that the evidence shows.
func (s *span) statedKind() kind {
	if slices.ContainsFunc(knownConventions, func(c convention) bool { return c.isRepeat != nil && c.isRepeat(s) }) {
		return otherSpan
	}
	if slices.ContainsFunc(knownConventions, func(c convention) bool { return c.isTool != nil && c.isTool(s) }) {
		return toolSpan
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
	isStated := hasOperation || label == modelLabel
	switch {
	case label == stepLabel:
		return otherSpan
	case s.showsCall(hasOperation) && (isStated || !containsAny(s.name, "embed", "rerank", "agent")):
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

// labelOf uses the last significant word: "agent.llm" is a model call, and "LLMChain" is not.
func labelOf(name string) (l label) {
	for _, word := range wordsOf(name) {
		begins := func(prefix string) bool { return strings.HasPrefix(word, prefix) }
		isChatWord := word == "chat" || word == "inference" || word == "model"
		switch {
		case word == "llm", word == "generation", word == "model" && l == chatLabel:
			l = modelLabel
		case slices.ContainsFunc(stepWords, begins), begins("embed"), begins("rerank"), begins("pipeline"), begins("pars"), begins("rout"):
			l = stepLabel
		case l == noLabel && (isChatWord || begins("completion")):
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
		} else if !statesSpanType(key) {
			continue
		}
		text, _ := v.(string)
		l = max(l, labelOf(text))
	}
	return l
}

// statesSpanType reports whether a key names the type of its span, and not that of a model, a step or an error.
func statesSpanType(key string) bool {
	if endsWith(key, typeEndings...) {
		return true
	}
	isShortTypeKey := endsWith(key, "type", "kind") && len(wordsOf(key)) <= 2
	return isShortTypeKey && labelOf(key) == noLabel && key != "error.type"
}

// kindByShape decides about a span that no convention explains. A function around a call has some of its values too, so
// a span that does not state its type needs both a request and what only a provider returns.
func (s *span) kindByShape(stated label) kind {
	e := s.gather(true)
	s.found = e
	model := cmp.Or(s.aliasedModel(), s.attributes.text(modelKeys...), e.model)
	c := callSigns{
		evidence:  e,
		stated:    stated,
		named:     labelOf(s.name),
		hasModel:  model != "",
		hasUsage:  e.usage != nil || s.value(resultEvidence) != nil,
		hasInput:  e.input != nil || e.prompt != "",
		hasAnswer: e.answer != nil || e.answerText != "",
		failed:    s.failed,
	}
	switch {
	case containsAny(model, "embed", "rerank"):
		return otherSpan
	case c.confirmsStatedType():
		return modelSpan
	case stated == modelLabel:
		return suspectSpan
	case c.named == stepLabel, e.isState:
		return otherSpan
	case c.provesCall():
		return modelSpan
	case c.valuesSuggestCall(), e.isCut && c.limitMayHideCall(s), c.labelsSuggestCall():
		return suspectSpan
	}
	return otherSpan
}

// callSigns says which parts of a model call a span has.
type callSigns struct {
	*evidence
	// stated is the label of the span's type, and named that of its name.
	stated, named label

	hasModel, hasUsage, hasInput, hasAnswer, failed bool
}

func (c callSigns) hasContent() bool  { return c.hasInput || c.hasAnswer }
func (c callSigns) hasExchange() bool { return c.hasInput && c.hasAnswer }

// hasOutcome reports whether the span has an assistant's message or an error.
func (c callSigns) hasOutcome() bool { return c.answer != nil || c.failed }

// confirmsStatedType reports whether the type of the span suggests a model call, and its values agree.
func (c callSigns) confirmsStatedType() bool {
	if c.stated != modelLabel {
		return c.stated == chatLabel && c.hasModel && c.hasUsage
	}
	providerReplied := c.hasUsage || c.isReplyBody
	sentMessages := c.input != nil && (c.hasAnswer || c.failed)
	askedModel := c.hasModel && (c.hasInput || c.failed)
	return providerReplied || sentMessages || askedModel
}

// provesCall reports whether the span has both a request and what only a provider returns.
func (c callSigns) provesCall() bool {
	if !c.isWhole {
		hasAllParts := c.hasModel && c.hasUsage && c.hasExchange()
		return hasAllParts && !c.isReplyBody
	}
	providerReplied := c.isReplyBody || c.hasUsage && c.hasAnswer
	modelRan := c.hasModel && (c.hasUsage || c.hasOutcome())
	// Only a reply would have named the model.
	callFailed := c.failed && (c.stated == chatLabel || c.inputLabel == modelLabel)
	return providerReplied || modelRan || callFailed
}

// valuesSuggestCall reports whether the span resembles a model call, whatever its name and type.
func (c callSigns) valuesSuggestCall() bool {
	countsTokens := c.usage != nil && (c.hasModel || c.hasContent())
	hasMessages := c.input != nil || c.unread != "" || c.hasExchange()
	askedModel := c.hasModel && hasMessages
	return c.isReplyBody || countsTokens || askedModel
}

// labelsSuggestCall reports whether the name or the type of the span suggests a model call, and some value supports that.
func (c callSigns) labelsSuggestCall() bool {
	askedModel := c.hasModel && c.hasContent()
	modelFailed := c.hasModel && c.failed
	requestEnded := c.isWhole && c.hasOutcome()
	switch {
	case c.stated == chatLabel && (askedModel || modelFailed):
		return true
	case c.named == modelLabel && (c.hasExchange() || c.unread != ""):
		return true
	case c.named == noLabel:
		return false
	}
	return askedModel || c.usage != nil || requestEnded
}

// limitMayHideCall reports whether a search that reached a limit may have missed the rest of a call.
func (c callSigns) limitMayHideCall(s *span) bool {
	if c.named == modelLabel || c.isWhole {
		return true
	}
	return c.hasModel && (c.named == chatLabel || s.hasForeignMessages())
}

// modelEndpoint matches the paths at which providers serve models.
var modelEndpoint = regexp.MustCompile(`(?i)(/completions|/v1/messages|/responses|generateContent|/converse(-stream)?)(\?|$)`)

// hasOnlyBaggage reports whether an HTTP or database span states an operation only because baggage copied it there. A
// provider's SDK has HTTP attributes too, but does not name its span after the method as HTTP instrumentations do.
func (s *span) hasOnlyBaggage() bool {
	if !s.isInfrastructure() || s.found != nil {
		return false
	}
	if s.hasMessages() || s.value(resultEvidence) != nil || s.value(rawRequest) != nil {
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

// showsCall reports whether a span of no known kind has the evidence of a model call. The name of a model is not evidence:
// baggage copies it to every span of a request.
func (s *span) showsCall(hasOperation bool) bool {
	a := s.attributes
	model := a.text(modelKeys...)
	hasResult := a.value(keysOf[resultEvidence]...) != nil
	switch {
	case s.hasInput(): // OpenLIT gives any decorated function an output message
		// LangChain's span of a prompt template has the messages that it formatted.
		isTemplate := a["llm.prompt_template.template"] != nil && !s.hasOutput()
		inputSuffices := !hasOperation && !isTemplate
		return model != "" || hasResult || inputSuffices
	case hasResult:
		return model != "" || hasOperation
	case model == "":
		return false
	}
	// A call without content that failed, or whose content is in log records.
	operation, namesModel := strings.CutSuffix(s.name, " "+model)
	if hasOperation {
		hasOutcome := s.failed || s.hasOutput()
		return hasOutcome || namesModel && labelOf(operation) != stepLabel
	}
	hasProvider := a.value("gen_ai.provider.name", "gen_ai.system") != nil
	if !hasProvider || s.isInfrastructure() {
		return false
	}
	return s.failed || namesModel && genAI.kinds[0].values[operation] == modelSpan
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
