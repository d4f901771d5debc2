package otlp

// This file corrects the GenAI messages of Gemini CLI, which reports each call as a span and as a log record.

import (
	"maps"
	"strings"
)

const geminiCLI = "gemini-cli"

// correctGeminiCLI makes one output message of the chunks of a stream, which are sent as if they were choices. It also
// restores the role of the model's turns, which log records have as "system".
func (s *span) correctGeminiCLI(instrumentation string) {
	if instrumentation != geminiCLI && s.resource["service.name"] != geminiCLI {
		return
	}
	a := s.attributes
	if input := asList(a.decoded("gen_ai.input.messages")); s.name == detailsEvent && len(input) > 1 {
		for _, item := range input[1:] {
			if m := asObject(item); m["role"] == "system" {
				m["role"] = "assistant"
			}
		}
		a["gen_ai.input.messages"] = input
	}
	choices, _ := a.count("gen_ai.request.choice.count")
	if reply := joinChunks(asList(a.decoded("gen_ai.output.messages"))); reply != nil && choices < 2 {
		a["gen_ai.output.messages"] = []any{reply}
		if reasons := s.finishReasons(); len(reasons) > 1 { // one for each chunk
			a["gen_ai.response.finish_reasons"] = []any{reasons[len(reasons)-1]}
		}
	}
}

// joinChunks returns the message that consists of some chunks, or nil if there are none or they have another form.
func joinChunks(chunks []any) map[string]any {
	var parts []any
	whole := map[string]any{}
	for _, chunk := range chunks {
		if asList(asObject(chunk)["parts"]) == nil {
			return nil
		}
		maps.Copy(whole, asObject(chunk))
		parts = append(parts, asList(asObject(chunk)["parts"])...)
	}
	if parts == nil {
		return nil
	}
	whole["role"] = "assistant"
	whole["parts"] = joinTexts(parts)
	return whole
}

// joinTexts makes one part of each run of texts, and of each run of thoughts.
func joinTexts(parts []any) (joined []any) {
	for len(parts) > 0 {
		member, kind := textMember(asObject(parts[0]))
		if member == "" {
			joined = append(joined, parts[0])
			parts = parts[1:]
			continue
		}
		var text strings.Builder
		whole := map[string]any{}
		for len(parts) > 0 {
			part := asObject(parts[0])
			if nextMember, nextKind := textMember(part); nextMember != member || nextKind != kind {
				break
			}
			maps.Copy(whole, part)
			text.WriteString(part.text(member))
			parts = parts[1:]
		}
		whole[member] = text.String()
		joined = append(joined, whole)
	}
	return joined
}

// textMember returns the member that has the text of a part, or "", and what distinguishes a thought from an answer.
func textMember(part object) (member, kind string) {
	for _, member := range []string{"text", "content"} {
		if _, isText := part[member].(string); isText {
			return member, part.text("type", "thought")
		}
	}
	return "", ""
}
