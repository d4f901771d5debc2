//test:norace-file

package apitest

import (
	"html"
	"net/url"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// saveReview sends the form of a review page with some fields set.
func (w *webClient) saveReview(page webReply, fields ...string) webReply {
	w.t.Helper()
	return w.send(page.form(`id="review"`, fields...))
}

func TestConsoleReviewsAFilterByTheTeamsCriteria(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(2, func(_ int, _, score obj) { score["value"] = 0 })
	const low = "review?score=good%3C0.5"
	w.page(low, "1 of 2", "qc1", "ac1", "faq", `name="score.good"`)
	w.page(low+"&criteria=depth:1-99", "2 to 20 values").without("Save and next")
	first := w.page(low + "&criteria=" + url.QueryEscape("depth: 1-5\ntone: polite, rude"))
	w.saveReview(first, "score.depth", "6", "correction", "typed").want(400, "not a value", "typed</textarea>", "qc1")
	w.saveReview(first, "comment", "alone").want(400, "belongs to a score")
	second := w.saveReview(first, "score.depth", "2", "comment", "shallow", "correction", "better").want(200, "2 of 2", "qc0")
	w.saveReview(second, "score.tone", "rude").want(200, "the last trace")
	w.page("traces?score=depth%3D2", ">1 trace<", "qc1", "ac1", "shallow", "corrected")
	w.page(low, `name="score.tone"`, `value="2" data-key="2" checked`, "better</textarea>")

	rude := w.page("review?score=tone%3Drude", "qc0")
	w.saveReview(rude, "score.tone", "").want(200)
	w.page("review?score=tone", "Nothing to review")

	w.submit("traces?score=good%3C0.5", "dataset", "fixes").want(200, "Added 2 items")
	w.call("GET /v1/dataset-items?dataset=fixes", "").want(200, `"better"`, "qc0").without(`"ac0"`, `"ac1"`)
}

func TestConsoleEditsAChatPromptAsMessages(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	const text = `[{"role":"system","content":"a\n<b>","name":"n"},{"type":"placeholder","name":"history"},` +
		`{"role":"user","content":[{"type":"text","text":"hi"}]}]`
	w.call("POST /v1/prompts", message.JSONText(obj{"name": "p", "type": "chat", "text": text})).want(200)
	page, form := w.page("prompt?name=p"), url.Values{"type": {"chat"}}
	for name, pattern := range map[string]string{
		"role": `value="(\w+)" selected`, "members": `name="members" value="([^"]*)`, "content": `aria-label="Content">\n([^<]*)`,
	} {
		for _, value := range page.matches(pattern) {
			form.Add(name, html.UnescapeString(value))
		}
	}
	save := func() webReply {
		return w.call("POST /ui/prompt?name=p", form.Encode(), "Content-Type", "application/x-www-form-urlencoded")
	}
	save().want(200, "Changes from version 1 to 2", "are the same")
	form["content"][3] = "{{question}}"
	save().want(200, "[user]\n{{question}}")
	form["content"][2] = "{"
	save().want(400, "Message 3 is not valid JSON", "{{question}}</textarea>")
}

func TestConsoleTakesAScaleInAnyCase(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.record(obj{"input": "q", "output": "a"})
	w.page("review?criteria="+url.QueryEscape("q: Yes/No\nr: TRUE / False\ns: Number\ntone: Höflich, Grob"),
		`name="score.q" value="1"`, `name="score.r" value="true"`, `step="any" name="score.s"`, `value="Höflich"`)
}

func TestConsoleRestoresTheItemOfAPickedTrace(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.record(obj{"input": "walnut", "output": "a"})
	add := func() webReply { return w.saveReview(w.page("review"), "dataset", "cases") }
	add().want(200, "Added 1 item")
	add().want(200, "Already there: 1").without("Restored")
	item := w.page("datasets/cases").matches(`href="(dataset-items/[^"]*)"`)[0]
	w.submit(item + "/archive").want(200)
	w.submit("traces", "dataset", "cases").want(200, "Already there: 1", "only if you tick")
	w.page("datasets/cases").without("walnut")
	add().want(200, "Restored 1 archived item").without("Already there")
	w.page("datasets/cases", "walnut")
}
