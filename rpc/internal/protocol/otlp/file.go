package otlp

import tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

// SessionKey returns the conversation or thread that a span itself names, or "".
func SessionKey(raw *tracepb.Span) string {
	return newSpan(raw, nil).identify().Session
}

// CallID returns the provider's id of the response that a span reports, or "".
func CallID(raw *tracepb.Span) string {
	if s := newSpan(raw, nil); s.kind() == modelSpan {
		return s.call().CallID
	}
	return ""
}
