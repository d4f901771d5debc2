package otlp

// This file reads the events with which Dify reports the title of a chat to Langfuse's API. They have the user's question,
// but name neither the user nor, on the span, the session.

import "cmp"

var dify = convention{prepare: (*span).joinDifyChat}

const difyTitle = "generate_conversation_name"

// joinDifyChat gives a title the key of its chat, and removes the workspace that its trace states as the user. The
// metadata has both.
func (s *span) joinDifyChat() {
	if s.name != difyTitle {
		return
	}
	a := s.attributes
	entry := func(key string) string {
		return cmp.Or(s.metadataOf("langfuse.trace.metadata").text(key), s.metadataOf("langfuse.observation.metadata").text(key))
	}
	if a.text("user.id") == entry("tenant_id") {
		delete(a, "user.id")
	}
	if chat := entry("conversation_id"); chat != "" {
		s.addAttributes(object{"session.id": chat})
	}
}
