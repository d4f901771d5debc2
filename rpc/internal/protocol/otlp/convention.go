package otlp

// This file joins the tables of the conventions. CONTRIBUTING.md says how to add one.

// A convention is the attribute names of one instrumentation standard or library.
type convention struct {
	kinds []kindAttribute
	keys  map[field][]string
	// prepare, if not nil, rewrites what a table cannot describe. It sees every span.
	prepare func(*span)
	// isRepeat, if not nil, reports whether a span only repeats or announces the call of another span.
	isRepeat func(*span) bool
	// isTool, if not nil, reports whether a span is a tool run although it states another kind.
	isTool func(*span) bool
}

// knownConventions is in descending precedence: a field comes from the first attribute that a span has.
var knownConventions = []convention{
	genAI, vercel, openInference, langfuse, openLLMetry, logfire, googleADK, mlflow, langSmith, liteLLM, llamaIndex, beeAI, dify,
}

// A kindAttribute is an attribute in which a convention states the kind of a span.
type kindAttribute struct {
	key string
	// values are in lower case. One that begins with a dot matches the end of a value.
	values map[string]kind
	// open: libraries invent values, so one that is not listed leaves the decision to the evidence.
	open bool
	// overrides: it is more exact than the GenAI operation that its libraries also send.
	overrides bool
}

// A field is what an attribute holds.
type field int

const (
	namespace field = iota // prefixes of the attributes that make a span an AI span

	inputEvidence  // shows that a span has input messages
	outputEvidence // shows that it has output messages
	resultEvidence // shows that a model answered, if the span also names a model or an operation

	responseID
	responseModel
	requestModel
	providerName
	finishReason
	parameterObject
	rawRequest  // a provider's request body, or any other input
	rawReply    // a provider's reply body, or any other output
	messageList // the input as a list of messages
	toolList    // the list of tool definitions
	usageObject
	promptName
	promptVersion

	spanInput
	spanOutput
	toolName
	toolCallID
	toolArguments
	toolResult
	agentName     // on any span
	agentSpanName // on an agent span
	tagList

	otherContent     // further attributes with messages or documents, which a span does not keep a second time
	flattenedContent // prefixes of the numbered attributes with those
	fieldCount
)

// keysOf has the attributes of all conventions for each field.
var keysOf = func() (all [fieldCount][]string) {
	for _, c := range knownConventions {
		for f, keys := range c.keys {
			all[f] = append(all[f], keys...)
		}
	}
	return all
}()

// kindAttributes is in descending precedence.
var kindAttributes = func() []kindAttribute {
	var overriding, others []kindAttribute
	for _, c := range knownConventions {
		for _, k := range c.kinds {
			if k.overrides {
				overriding = append(overriding, k)
			} else {
				others = append(others, k)
			}
		}
	}
	return append(overriding, others...)
}()

func (s *span) value(f field) any { return s.attributes.value(keysOf[f]...) }

func (s *span) text(f field) string { return s.attributes.text(keysOf[f]...) }
