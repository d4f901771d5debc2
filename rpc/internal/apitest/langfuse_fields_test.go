//test:norace-file

package apitest

import (
	"testing"
)

func TestALangfuseTextScoreHasNoNumber(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.call("POST /api/public/scores", `[{"id": "TEXT", "name": "n", "value": "fine", "dataType": "TEXT", "traceId": "t"},
		{"id": "CORRECTION", "name": "output", "value": "Paris", "dataType": "CORRECTION", "traceId": "t"},
		{"id": "CATEGORICAL", "name": "n", "value": "rude", "traceId": "t"}]`).want(202)
	w.call("GET /api/public/v2/scores/TEXT", "").want(200, `"stringValue":"fine"`, `"value":null`)
	w.call("GET /api/public/v2/scores/CORRECTION", "").want(200, `"stringValue":"Paris"`, `"value":0`)
	w.call("GET /api/public/v2/scores/CATEGORICAL", "").want(200, `"stringValue":"rude"`, `"value":0`)
	w.call("GET /api/public/v2/scores?value=1&operator=%3C", "").want(200, `"totalItems":2`).without("fine")
	w.call("GET /api/public/v3/scores?id=TEXT", "").want(200, `"value":"fine"`)
}

func TestAListedLangfuseScoreDescribesItsTrace(t *testing.T) {
	t.Parallel()
	const described = `"trace":{"environment":"default","sessionId":"chat","tags":["a","b"],"userId":"ada"}`
	w := start(t).web(nil)
	w.sendEvents(updatedTrace()...)
	w.call("POST /api/public/scores", `[{"name": "known", "value": 1, "traceId": "Order/7", "observationId": "G 1"},
		{"name": "early", "value": 1, "traceId": "later"}, {"name": "chat", "value": 1, "sessionId": "chat"}]`).want(202)
	for _, query := range []string{"scores?name=known", "v2/scores?name=known", "v2/scores?userId=ada&fields=score,trace"} {
		w.call("GET /api/public/"+query, "").want(200, `"totalItems":1`, described)
	}
	for _, query := range []string{"name=early", "name=chat", "name=known&fields=score"} {
		w.call("GET /api/public/v2/scores?"+query, "").want(200, `"totalItems":1`, `"trace":{}`)
	}
}

func TestALangfusePromptIsActiveWhileItIsInProduction(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for range 2 {
		w.call("POST /api/public/prompts", `{"name": "p", "prompt": "Hi", "isActive": true}`).want(201, `"isActive":true`)
	}
	w.call("GET /api/public/prompts?name=p", "").want(200, `"version":2`, `"isActive":true`)
	w.call("GET /api/public/prompts?name=p&version=1", "").want(200, `"isActive":false`)
}

func TestALangfuseObservationHasTheIDOfItsPromptOrNull(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	id := w.call("POST /api/public/v2/prompts", `{"name": "p", "prompt": "Hi"}`).want(201).field("id")
	w.sendEvents(
		langfuseEvent("generation-create", 0, obj{"id": "linked", "traceId": "t", "promptName": "p", "promptVersion": 1}),
		langfuseEvent("generation-create", 1, obj{"id": "unknown", "traceId": "t", "promptName": "p", "promptVersion": 2}),
		langfuseEvent("generation-create", 2, obj{"id": "plain", "traceId": "t"}),
	)
	w.call("GET /api/public/observations/linked", "").want(200, `"promptId":"`+id+`"`)
	for _, name := range []string{"unknown", "plain"} {
		w.call("GET /api/public/observations/"+name, "").want(200,
			`"promptId":null`, `"modelId":null`, `"inputPrice":null`, `"outputPrice":null`, `"totalPrice":null`)
	}
}
