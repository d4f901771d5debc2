package otlp

import "strings"

const mlflowUsageKey = "mlflow.chat.tokenUsage"

// mlflow is the default export of MLflow Tracing.
var mlflow = convention{
	kinds: []kindAttribute{{
		key:    "mlflow.spanType",
		values: map[string]kind{"chat_model": modelSpan, "llm": modelSpan, "tool": toolSpan, "agent": agentSpan},
	}},
	prepare: (*span).unquoteMLflow,
	keys: map[field][]string{
		namespace:     {"mlflow.span"},
		requestModel:  {"mlflow.llm.model"},
		rawRequest:    {"mlflow.spanInputs"},
		rawReply:      {"mlflow.spanOutputs"},
		toolList:      {"mlflow.chat.tools"},
		usageObject:   {mlflowUsageKey},
		spanInput:     {"mlflow.spanInputs"},
		spanOutput:    {"mlflow.spanOutputs"},
		toolArguments: {"mlflow.spanInputs"},
		toolResult:    {"mlflow.spanOutputs"},
	},
}

// unquoteMLflow decodes the strings of an MLflow span, which has every value as JSON.
func (s *span) unquoteMLflow() {
	if !strings.HasPrefix(s.attributes.text("mlflow.spanType"), `"`) {
		return
	}
	for key, v := range s.attributes {
		if v == "null" {
			s.attributes[key] = nil
		} else if text, isText := v.(string); isText {
			s.attributes[key] = unquote(text)
		}
	}
}
