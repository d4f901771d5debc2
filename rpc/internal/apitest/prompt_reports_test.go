//test:norace-file

package apitest

import (
	"testing"
)

func TestReportsNameAnInstantiatedPromptByItsNumber(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	create := func(path, body string) string {
		return w.call("POST /v1/"+path, body).want(200).matches(`"id": *"([^"]+)"`)[0]
	}
	version := create("prompts", `{"name": "p", "text": "Hello"}`)
	prompt := create("templates/"+version+"/instantiate", `{"session_id": "`+create("sessions", "{}")+`"}`)
	response := create("prompts/"+prompt+"/responses", `{"content": "Hi", "token_usage": {}}`)
	w.call("GET /v1/usage?group_by=template_version", "").want(200, `"template_version": "1"`)
	w.call("GET /v1/nodes/"+response+"/provenance", "").want(200, `"version": "1"`)
}
