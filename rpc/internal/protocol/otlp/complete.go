package otlp

// This file decides whether the input of a call is all that the model saw.

import (
	"cmp"
	"errors"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxPrintedBytes bounds the beginning of a text that is searched for the marks of serialized messages.
const maxPrintedBytes = 1024

var (
	// printedObject matches the beginning of an object as Python, Java, C# or JavaScript print it.
	printedObject = regexp.MustCompile(`^[\[("]*([A-Z][\w.]* ?[({\[]\s*\w+ ?=|<[\w.]+ object |object Object\]|\w+=['"\[<].*['"\]>] \w+=)`)
	// printedData matches the beginning of JSON, or of a dictionary or list in another syntax.
	printedData = regexp.MustCompile(`^\s*([\[(\s]*\{\s*(\\?["']|\w+ ?[:=])|\[[\[(\s]*["'])`)
	// printedMessage matches a role or a message class in serialized text.
	printedMessage = regexp.MustCompile(`\b[Rr]ole\\?['"]? ?[:=]|Message ?[({\[]|\[object Object\]`)
	// transcript matches messages that were joined into one text.
	transcript = regexp.MustCompile(`(?i)^\W{0,3}(system|user|human)[\]>:]`)
)

// isSerialized reports whether a text is the printed form of a structure.
func isSerialized(text string) bool {
	text = text[:min(len(text), maxPrintedBytes)]
	return strings.ContainsAny(text, "{[<=") && (printedData.MatchString(text) || printedObject.MatchString(text))
}

// statesRole reports whether an object is a message with a role that providers define.
func statesRole(o object) bool {
	name := cmp.Or(o.text("role"), asObject(o["message"]).text("role"), o.text("type"))
	if class := asList(o["id"]); name == "constructor" && len(class) > 0 {
		name = message.JSONText(class[len(class)-1])
	}
	role, known := message.LangChainRole(name)
	return known && (role != message.Tool || o["role"] != nil)
}

// lacksRole reports whether an item of an input has content, and does not say whose it is.
func lacksRole(item any) bool {
	o := asObject(item)
	if o == nil {
		return true
	}
	typeImpliesRole := o["type"] == "reasoning" || o["type"] == "tool"
	if o["role"] != nil || typeImpliesRole {
		return false
	}
	return o.value("content", "parts") != nil && !statesRole(o)
}

// doubt marks the input as incomplete, with a warning that only the span keeps.
func (s *span) doubt(why string) {
	s.incomplete = true
	s.note(incomplete, why)
}

func (s *span) keptAsText() {
	s.unaligned = true
	s.lacks(unreadable, "the input is structured, and is kept as text; send it as a JSON list of messages with role and content")
}

// checkText checks an input that is one text without a role. isRequest is true for the prompt of a provider's request.
func (s *span) checkText(c *request.Call, text string, isRequest bool) {
	// A token has at least one byte, and a chat template adds a few.
	const framingTokens = 100
	switch {
	case isCutOff(text), isRequest && !printedObject.MatchString(text[:min(len(text), maxPrintedBytes)]):
	case isSerialized(text), transcript.MatchString(text):
		s.keptAsText()
	case c.Usage != nil && c.Usage.Prompt > int64(len(text))+framingTokens:
		s.doubt("the input is a text without a role, and is too short for its token count")
	}
}

// checkRoles marks an input whose messages were parsed, but not understood.
func (s *span) checkRoles(input []message.Message) {
	const unknownRole = "the input has a role that no provider defines"
	if s.skipped.gaps.HasUnknownRole {
		s.doubt(unknownRole)
	}
	for _, m := range input {
		if _, known := message.ParseRole(string(m.Role)); !known {
			s.doubt(unknownRole)
		}
		if m.Role == message.Tool || m.Role == message.Assistant || len(m.Parts) != 1 {
			continue
		}
		p := m.Parts[0]
		if _, hidesText := asObject(otherPart(p)).value("content", "text", "value").(string); hidesText || p.Text == "[object Object]" {
			s.keptAsText()
		}
	}
}

// otherPart returns a part of an unknown kind as decoded JSON, and nil for any other.
func otherPart(p message.Part) any {
	if p.Kind != message.Other {
		return nil
	}
	return decoded(p.Text)
}

// wrapsMessages reports whether an input is one message whose text is a serialized list of messages.
func wrapsMessages(input []message.Message) bool {
	if len(input) != 1 {
		return false
	}
	text := input[0].Text()
	beginsWithMessage := isSerialized(text) && printedMessage.MatchString(text[:min(len(text), maxPrintedBytes)])
	return beginsWithMessage && containsAny(text, "content", "parts") && !isCutOff(text)
}

// checkInput marks an input that is visibly incomplete.
func (s *span) checkInput(c *request.Call, input []message.Message, isRaw bool) {
	gaps := s.skipped.gaps
	gaps.Extend(message.GapsOf(input))
	if gaps.HasPlaceholder {
		s.lacks(incomplete, "the input has a placeholder for content that was hidden or is stored elsewhere")
	}
	// The SDK cuts all values to one length, and the raw request reaches it first.
	text, _ := s.value(rawRequest).(string)
	isDecoded := asObject(s.bodies[text]) != nil || asList(s.bodies[text]) != nil
	isBodyCut := !isDecoded && isCutOff(text)
	if isBodyCut && (isRaw || s.hasValueOfLength(text)) {
		s.lacks(cutBySender, "the input is cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT")
	}
	s.hasRawInput = isRaw
	s.checkRoles(input)
	if gaps.ResultFirst && c.PreviousCallID == "" { // as in every history of OpenLIT
		s.doubt("the input has tool results without their calls")
		return
	}
	isPaired := gaps.PairsTools()
	if gaps.ResultFirst { // the provider has the calls of the first results
		s.unaligned = true
		isPaired = message.PairsTools(input, true)
	}
	if !isPaired {
		s.doubt("the input does not have one result for each tool call")
	}
}

// withoutRepeats drops the second copy of a tool result.
func (s *span) withoutRepeats(input []message.Message) []message.Message {
	kept := message.WithoutRepeatedResults(input)
	s.unaligned = s.unaligned || len(kept) < len(input)
	return kept
}

// isCutOff reports whether a text is the beginning of a JSON object, or of a list of them.
func isCutOff(text string) bool {
	if !strings.HasPrefix(text, `{"`) && !strings.HasPrefix(text, `[{`) || isClosed(text) {
		return false
	}
	_, err := decodeJSON(text)
	return errors.Is(err, errCutOff)
}

// isClosed is a cheap test that nearly all valid JSON passes, and little that is cut off.
func isClosed(text string) bool {
	return text[len(text)-1] == text[0]+2 && strings.Count(text, "{") == strings.Count(text, "}") // } is { + 2, and ] is [ + 2
}
