package legacy

import "testing"

func TestAnExportedObservationKeepsItsAgentName(t *testing.T) {
	span, err := Span(Event{Type: "span-create", Body: map[string]any{
		"id": "run", "traceId": "trace", "metadata": map[string]any{"attributes": map[string]any{"gen_ai.agent.name": "joke_agent"}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for _, attribute := range span.Attributes {
		if attribute.Key == "gen_ai.agent.name" && attribute.Value.GetStringValue() == "joke_agent" {
			return
		}
	}
	t.Errorf("no agent name in %v", span.Attributes)
}
