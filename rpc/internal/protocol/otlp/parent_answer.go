package otlp

// This file reads the answer in a span that is not a call. Package ingest gives it to a call below that has none.

import (
	"cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// mayAnswer reports whether a span that is not a call may have the answer of one, without decoding anything.
func (s *span) mayAnswer() bool {
	if s.failed || s.partial || s.isInfrastructure() {
		return false
	}
	hasKnownOutput := s.hasOutput() || s.value(spanOutput) != nil || s.value(rawReply) != nil
	return hasKnownOutput || s.hasForeignMessages()
}

// answer returns the model's reply that a span has. Bare text counts only on an agent: a chain may have rewritten it.
func (s *span) answer() []message.Message {
	s = s.detached()
	if messages := s.gather(false).answer; messages != nil {
		return messages
	}
	if messages := message.AsOutput(s.statedOutput("")); len(messages) > 0 && len(s.warnings) == 0 {
		return messages[len(messages)-1:]
	}
	text := unquote(cmp.Or(s.text(spanOutput), s.text(rawReply)))
	if s.kind() != agentSpan || isAbsent(text) || isSerialized(text) {
		return nil
	}
	return []message.Message{message.NewText(message.Assistant, text)}
}

// keptAnswer is an [ingest.AnswerReader].
func keptAnswer(kept *pb.StoredSpan, output string) []message.Message {
	s := &span{attributes: object{"output.value": output}}
	for key, value := range kept.Attributes {
		s.attributes[key] = value
	}
	return s.answer()
}
