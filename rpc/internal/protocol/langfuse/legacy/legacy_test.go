package legacy

import (
	"encoding/json"
	"testing"
)

func TestAGenerationKeepsTheOrderOfItsSchemas(t *testing.T) {
	const input = `{"messages":[],"tools":[{"type":"function","parameters":{"properties":{"z":{},"a":{}}}}]}`
	const parameters = `{"response_format":{"properties":{"y":{},"b":{}}},"seed":1}`
	e := Event{Text: []byte(`{"type":"generation-create","body":{"id":"g","traceId":"t","input":` + input + `,"modelParameters":` + parameters + `}}`)}
	if err := json.Unmarshal(e.Text, &e); err != nil {
		t.Fatal(err)
	}
	span, err := Span(e)
	got := map[string]string{}
	for _, kv := range span.GetAttributes() {
		got[kv.Key] = kv.Value.GetStringValue()
	}
	if err != nil || got[Observation+"input"] != input || got[Observation+"model.parameters"] != parameters {
		t.Errorf("got %v, %v", got, err)
	}
}
