package story

import "slices"

// service returns the application that a session's way in names.
func (s *Session) service() string {
	if slices.Contains([]string{"record-call", "record-batch", "langfuse-events", "request-log", "chat-file"}, s.Way) {
		return ""
	}
	return "ferry"
}
