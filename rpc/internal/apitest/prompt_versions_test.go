//test:norace-file

package apitest

import (
	"net/url"
	"testing"
)

func TestConsoleRevisesAndReleasesAPrompt(t *testing.T) {
	t.Parallel()
	const name = "a/b&<x-evil>"
	r := start(t)
	w, page := r.browser(), "prompt?name="+url.QueryEscape(name)
	w.submit("prompts", "name", name, "text", "Hello\r\nold").want(200, "Version 1")
	w.submit(page, "text", "typed", "config", "{").want(400, "must be JSON", "typed</textarea>")
	w.submit(page, "text", "Hello\r\n<x-evil>", "message", "<x-evil>").want(200, "<del>- old", "&lt;x-evil&gt;</ins>").without("<x-evil")
	w.submit(page+"&version=1", "label", "production").want(200, "<summary>Remove production</summary><form", "none → 1")
	r.record(obj{"call_id": "c", "input": "Hello", "output": "Hi", "template": obj{"name": name, "version": "2"}})
	r.record(obj{"input": "Plain", "output": "Hi", "template": obj{"name": "plain", "text": "Plain"}})
	w.call("POST /v1/scores", `{"name": "helpful", "value": 0.25, "call_id": "c"}`).want(200)
	w.page(page, "helpful", "0.25", "template_version=2")
	w.page("prompts", "production: 1", "name=plain").without("<x-evil")
	w.page("prompt?name=plain", "Version 1.0.0", "template_version=1.0.0").without("Move to")
	w.call("GET /v1/prompts/"+url.PathEscape(name), "").want(200, "old")
	w.call("GET /v1/audit/records?method=PromptLabelPrompt", "").want(200, "version=1", "label=production")
}

func TestPromptsAreMasked(t *testing.T) {
	t.Parallel()
	w := start(t).redact().browser()
	w.call("POST /v1/prompts", `{"name": "ada@example.com", "text": "x"}`).want(400, "cannot be masked")
	w.call("POST /v1/prompts", `{"name": "p", "messages": [{"role": "user", "content": "to\nada@example.com"}],
		"config": {"to": "ada@example.com"}, "tags": ["ada@example.com"], "commit_message": "ada@example.com"}`).want(200)
	w.call("GET /v1/prompts/p/versions", "").want(200, `to\n[mail]`).without("ada@")
	w.call("GET /v1/audit/records", "").want(200, "name=p").without("ada@")
}

func TestLangfusePromptsIncludeOthers(t *testing.T) {
	t.Parallel()
	const prompts, reference = " /api/public/v2/prompts", "@@@langfusePrompt:name=a/b|label=latest@@@"
	w := start(t).browser()
	w.call("POST"+prompts, `{"name": "a/b", "prompt": "say \"hi\"", "config": {"z":1,"a":2}}`).want(201)
	w.call("POST"+prompts, `{"name": "c", "labels": ["production"], "prompt": [{"role": "user", "content": "`+reference+`"}]}`).want(201)
	w.call("GET"+prompts+"/c", "").want(200, `"content":"say \"hi\""`)
	w.call("GET"+prompts+"/c?resolve=false", "").want(200, reference)
	w.call("GET"+prompts+"?limit=1", "").want(200, `"lastConfig":{"z":1,"a":2}`, `"totalItems":2`)
	w.call("GET /v1/prompts/c", "").want(200, `say \"hi\"`).without(reference)
	w.call("GET /v1/prompt?name=c&resolve=false", "").want(200, reference)
	included := w.call("GET /v1/prompt?name=a/b&version=1", "").matches(`"id": *"([^"]+)"`)[0]
	w.call("DELETE /v1/nodes/"+included, "").want(400, "is a version of the prompt")
	w.call("DELETE"+prompts+"/a/b", "").want(400, "would break version 1 of")

	w.call("POST /v1/prompts/c/labels", `{"version": 1, "remove_labels": ["production"]}`).want(200)
	w.call("POST"+prompts, `{"name": "a/b", "prompt": "`+reference+`"}`).want(201)
	w.call("GET"+prompts+"/c?version=1", "").want(400, "includes itself")
	w.call("DELETE"+prompts+"/a/b?label=", "").want(400)
	w.call("DELETE"+prompts+"/a/b", "").want(204)
	w.call("GET"+prompts+"/c?version=1", "").want(404, "a/b")
}

func TestTenantsHaveTheirOwnPrompts(t *testing.T) {
	t.Parallel()
	w, other := start(t).browser(), []string{"memory-graph-tenant", "acme"}
	w.call("POST /v1/tenants", `{"name": "acme"}`).want(200)
	id := w.call("POST /v1/prompts", `{"name": "p", "text": "private"}`).want(200).matches(`"id": *"([^"]+)"`)[0]
	for _, line := range []string{"GET /v1/prompt?id=" + id, "GET /v1/prompts/p/versions", "DELETE /v1/prompts/p"} {
		w.call(line, "", other...).want(404)
	}
	w.call("DELETE /v1/nodes/"+id, "").want(400, "prompt delete")
	w.call("POST /v1/prompts", `{"name": "p", "text": "own"}`, other...).want(200, `"version": 1,`)
	w.call("GET /v1/prompts/p?label=latest", "").want(200, "private")
}
