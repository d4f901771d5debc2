package otlp

// This file warns about attributes that have a meaning, but not a value of their type. The readers pass over those.

import (
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

var (
	errNoAmount = errors.New("it is not a number, or is negative or too large")
	errNoObject = errors.New("it is not a JSON object")
	errNoList   = errors.New("it is not a list")
	errNoTime   = errors.New("it is not a time in RFC 3339 form")
)

// The attributes of a model call, by the type of their value.
var (
	amountKeys = []string{
		"gen_ai.usage.cost", "operation.cost", "gen_ai.cost.total_cost", "litellm.cost.total",
		"llm.cost.total", "llm.cost.prompt", "llm.cost.completion",
		"gen_ai.response.time_to_first_chunk", "gen_ai.client.operation.time_to_first_chunk", "gen_ai.server.time_to_first_token",
		"ai.response.msToFirstChunk", "ai.stream.msToFirstChunk",
	}
	objectKeys = slices.Concat(metadataSources, []string{
		"llm.invocation_parameters", "langfuse.observation.model.parameters", "llm.prompt_template.variables",
		"langfuse.observation.usage_details", costDetailsKey, "gen_ai.usage.raw", "ai.response.providerMetadata",
		"ai.telemetry.metadata.langfusePrompt",
	})
)

const (
	costDetailsKey = "langfuse.observation.cost_details"
	firstTokenKey  = "langfuse.observation.completion_start_time" // #nosec G101 -- the name of an attribute
)

// checkValues warns about what an AI span of a kind lacks, or has in a form that is not read.
func (s *span) checkValues(raw *tracepb.Span, k kind) {
	for _, kv := range raw.GetAttributes() {
		if n := kv.GetValue().GetDoubleValue(); math.IsNaN(n) || math.IsInf(n, 0) {
			s.warn(unreadable, "%.100s was left out: it is %v", kv.GetKey(), n)
		}
	}
	if len(s.name) > maxErrorBytes {
		s.warn(cutByServer, "the span's name was cut to %d bytes", maxErrorBytes)
	}
	if s.truncated && k != modelSpan { // a call may recover them from its raw request
		s.warn(cutBySender, "the SDK dropped attributes; raise OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT")
	}
	if k == modelSpan {
		s.checkCallValues()
	}
}

func (s *span) checkCallValues() {
	a := s.attributes
	for _, key := range amountKeys {
		s.checkAmount(key, a, key)
	}
	for _, key := range objectKeys {
		s.checkObject(key, a.value(key))
	}
	costs := a.object(costDetailsKey)
	for _, key := range slices.Sorted(maps.Keys(costs)) {
		s.checkAmount("an entry of "+costDetailsKey, costs, key)
	}
	if text := unquote(a.text(firstTokenKey)); !isAbsent(text) {
		if _, err := time.Parse(time.RFC3339Nano, text); err != nil {
			s.leaveOut(firstTokenKey, errNoTime)
		}
	}
	const reasons = "gen_ai.response.finish_reasons"
	if errors.Is(whyNot(a[reasons], nil), errCutOff) {
		s.leaveOut(reasons, errCutOff)
	}
}

// isAbsent reports whether a value is empty, or a library's text for a null or masked value.
func isAbsent(v any) bool {
	text, isText := v.(string)
	if !isText {
		return v == nil
	}
	switch text {
	case "", "null", "None", message.Redacted:
		return true
	}
	return strings.HasPrefix(text, "[Scrubbed due to ")
}

func (s *span) checkAmount(what string, o object, key string) {
	if _, ok := o.amount(key); !ok && !isAbsent(o[key]) {
		s.leaveOut(what, errNoAmount)
	}
}

// checkObject warns about a value that is neither an object nor the JSON of one.
func (s *span) checkObject(what string, v any) {
	text, _ := v.(string)
	if strings.HasPrefix(text, "{") && checkShape(text) == nil && json.Valid([]byte(text)) {
		return // without the cost of decoding it
	}
	if !isAbsent(v) && asObject(decoded(v)) == nil {
		s.leaveOut(what, whyNot(v, errNoObject))
	}
}

// whyNot returns the error of a value that begins as JSON and cannot be decoded, or else wrongType.
func whyNot(v any, wrongType error) error {
	if text, isText := v.(string); isText && looksLikeJSON(text) {
		if _, err := decodeJSON(text); err != nil {
			return err
		}
	}
	return wrongType
}
