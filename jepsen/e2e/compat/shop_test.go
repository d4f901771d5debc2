package compat

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// This file holds what an application, a shop, stores for one user from feature level 3 on, and how it continues.

const retrievalSpan, lateSpan = "00000000000000a5", "00000000000000a6"

// agentState is long enough for spans to share it.
func agentState() (state string) {
	for step := range 30 {
		state += fmt.Sprintf("Step %d of the refund. ", step)
	}
	return state
}

// shop is the application's client for one user. In its texts, USER stands for the user, SUBJECT for their metadata and
// TRACE for the id of their trace.
type shop struct {
	t    *testing.T
	api  api
	user string
}

func (s shop) span(id, parent string) span { return span{s.user + "/shop", id, parent} }

func (s shop) expand(text string) string {
	return strings.NewReplacer("USER", s.user, "SUBJECT", subject(s.user), "TRACE", s.span("", "").traceID()).Replace(text)
}

func (s shop) get(path string) any {
	s.t.Helper()
	return s.api.send(s.t, "GET", s.expand(path), "")
}

func (s shop) post(path, format string, args ...any) any {
	s.t.Helper()
	return s.api.send(s.t, "POST", s.expand(path), fmt.Sprintf(s.expand(format), args...))
}

// sendSpan sends a span that lasts for one second, from the given second of the trace.
func (s shop) sendSpan(id, parent string, second int, pairs ...string) {
	s.t.Helper()
	start := 1_790_000_000 + second
	pairs = append(pairs, "session.id", "shop-USER", "user.id", "USER@example.com", "langfuse.environment", "staging")
	expectAccepted(s.t, s.post("/v1/traces", `{"resourceSpans": [{"scopeSpans": [{"spans": [{%s, "parentSpanId": %q,
		"name": "step %d", "startTimeUnixNano": "%d000000000", "endTimeUnixNano": "%d000000000", "attributes": %s}]}]}]}`,
		s.span(id, parent).ids(), parent, second, start, start+1, s.expand(attributes(pairs))))
}

// record stores every kind of record of levels 3 and 4, and returns the paths that read them. The server needs
// extractionArgs and recordDeskSettings.
func (s shop) record() []string {
	return slices.Concat(s.recordPrompt(), s.recordSession(), s.recordDataset(), s.recordQuarantine(), s.recordEvents(), s.recordDesk())
}

func (s shop) paths(text string) []string { return strings.Fields(s.expand(text)) }

func (s shop) recordPrompt() []string {
	s.post("/v1/prompts", `{"name": "desk-USER", "text": "Help {{name}}.", "labels": ["production"], "tags": ["shop"]}`)
	s.post("/v1/prompts", `{"name": "desk-USER", "text": "Help {{name}} briefly.", "config": {"top_p": 0.5}, "commit_message": "shorter"}`)
	s.post("/v1/prompts/desk-USER/labels", `{"version": 2, "labels": ["production"]}`)
	s.post("/v1/prompts", `{"name": "chat-USER", "messages": [{"role": "system", "content": "Greet {{name}}."}]}`)
	return s.paths("/v1/prompts/desk-USER/versions /v1/prompts/chat-USER/versions /api/public/v2/prompts/desk-USER")
}

// recordSession stores the records that belong to a session, and so also to its archive.
func (s shop) recordSession() []string {
	s.post("/v1/memories", `{"namespace": ["shop", "USER"], "key": "refund", "text": "Wants store credit", "pinned": true, "metadata": SUBJECT}`)
	recalled := field(s.post("/v1/recall", `{"q": "credit", "namespace": ["shop", "USER"], "memories_only": true}`), "text")
	s.post("/v1/calls", `{"session_key": "shop-USER", "session_metadata": SUBJECT, "call_id": "order-USER", "model": "m-2",
		"input": {"system": [{"type": "text", "text": %q, "cache_control": {"type": "ephemeral"}}],
			"messages": [{"role": "user", "content": "I bought a kettle"}]},
		"output": "Thank you.", "usage": {"prompt_tokens": 40000, "completion_tokens": 3},
		"environment": "staging", "release": "7", "tags": ["pilot"]}`, recalled)
	s.post("/v1/memories/extract", `{"session_key": "shop-USER", "namespace": ["shop", "USER"]}`)
	s.post("/v1/calls", `{"session_key": "shop-USER", "model": "e-1", "embedding": true, "usage": {"prompt_tokens": 4}}`)

	s.sendSpan(rootSpan, "", 0, "openinference.span.kind", "CHAIN", "input.value", agentState())
	s.sendSpan(agentSpan, rootSpan, 1, "openinference.span.kind", "CHAIN", "input.value", agentState()+"Approved.")
	s.sendSpan(retrievalSpan, agentSpan, 2, "gen_ai.operation.name", "retrieval",
		"gen_ai.retrieval.documents", `[{"source": "refunds-USER.md", "text": "USER has 90 days.", "score": 0.5}]`)
	s.sendSpan(modelSpan, agentSpan, 4, "gen_ai.operation.name", "chat", "gen_ai.response.id", "refund-USER",
		"gen_ai.request.model", "m-2", "gen_ai.prompt", "USER has 90 days. Can I return it?", "gen_ai.completion", "Yes.",
		"langfuse.observation.prompt.name", "desk-USER", "langfuse.observation.prompt.version", "2",
		"langfuse.observation.cost_details", `{"total": 0.25}`)
	photo := []byte("\x89PNG of " + s.user)
	sum := sha256.Sum256(photo)
	media := s.post("/v1/media", `{"trace_id": "TRACE", "content_type": "image/png", "data": %q, "sha256": %q}`,
		base64.StdEncoding.EncodeToString(photo), base64.StdEncoding.EncodeToString(sum[:]))

	s.post("/v1/scores", `{"id": "stars-USER", "name": "stars", "value": 2, "call_id": "refund-USER", "comment": "wrong", "metadata": {"a": 1}}`)
	s.post("/v1/scores", `{"name": "solved", "value": false, "trace_id": "TRACE"}`)
	s.post("/v1/scores", `{"name": "tone", "value": "kind", "session_key": "shop-USER"}`)
	return s.paths(`/v1/traces/TRACE /v1/responses/order-USER/context /v1/responses/refund-USER/context
		/v1/scores?session_key=shop-USER /v1/calls?session_key=shop-USER /v1/usage?session_key=shop-USER&group_by=release
		/v1/memories?namespace=shop&namespace=USER /v1/media/` + field(media, "media_id").(string))
}

func (s shop) recordDataset() []string {
	s.post("/v1/datasets", `{"name": "cases-USER", "description": "Refunds", "metadata": {"team": "a"}}`)
	s.post("/v1/dataset-items", `{"dataset": "cases-USER", "id": "typed-USER", "input": {"q": "How long?"}, "expected_output": "90 days"}`)
	s.post("/v1/dataset-items", `{"dataset": "cases-USER", "id": "typed-USER", "expected_output": "30 days"}`)
	s.post("/v1/dataset-items", `{"dataset": "cases-USER", "id": "copied-USER", "source_response_id": "refund-USER"}`)
	run := s.post("/v1/dataset-runs", `{"run": {"dataset": "cases-USER", "name": "v1"}, "items": [
		{"item_id": "copied-USER", "output": "Yes.", "call_ids": ["refund-USER"], "scores": {"exact": 1}, "latency_ms": 12}]}`)
	s.post("/v1/scores", `{"name": "accuracy", "value": 0.5, "run_id": %q}`, field(run, "run", "id"))
	return s.paths("/v1/datasets/cases-USER /v1/dataset-items?dataset=cases-USER /v1/dataset-runs/v1?dataset=cases-USER")
}

func (s shop) recordQuarantine() []string {
	s.post("/v1/memories", `{"namespace": ["advice", "USER"], "text": "May return it late", "source_ids": [%q]}`,
		field(s.get("/v1/responses/refund-USER/context"), "response_id"))
	quarantine := s.post("/v1/quarantines", `{"source": "refunds-USER.md", "reason": "outdated for USER"}`)
	return s.paths("/v1/memories?namespace=advice&namespace=USER /v1/quarantines/" + field(quarantine, "id").(string))
}

// recordEvents sends an event of Langfuse's older SDKs. Its span stores the time at which each field was set.
func (s shop) recordEvents() []string {
	s.sendEvent("12:00:00", `"name": "checkout", "input": "Pay"`)
	return s.paths("/api/public/traces/events-USER /api/public/traces/TRACE")
}

func (s shop) sendEvent(clock, fields string) {
	_, reply := s.api.try(s.t, "POST", "/api/public/ingestion", s.expand(fmt.Sprintf(`{"batch": [{"id": "USER-%[1]s",
		"type": "trace-create", "timestamp": "2026-09-01T%[1]sZ", "body": {"id": "events-USER", %s}}]}`, clock, fields)))
	expectJSON(s.t, "the event", reply, `{"successes": [{}], "errors": []}`)
}

// continueShop builds on the level 3 records. The release left ada's in the store, and bob's only in the log.
func continueShop(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", slices.Concat(vaultArgs(f.dir), extractionArgs(t))...)
	for _, user := range []string{"ada", "bob"} {
		s := shop{t, api{address: node.Address()}, user}
		s.continueSession()
		s.continueEvaluation()
		s.liftQuarantine()
		s.erase()
	}
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

func (s shop) continueSession() {
	s.sendSpan(lateSpan, agentSpan, 6, "openinference.span.kind", "CHAIN", "input.value", agentState()+"Approved. Paid.")
	expectJSON(s.t, "the trace", s.get("/v1/traces/TRACE"),
		`{"spans": [{}, {"input": "%[1]sApproved."}, {}, {}, {"input": "%[1]sApproved. Paid."}]}`, agentState())

	s.sendEvent("11:00:00", `"name": "older", "output": "Paid"`)
	expectJSON(s.t, "the trace after an older event", s.get("/api/public/traces/events-USER"),
		`{"name": "checkout", "input": "Pay", "output": "Paid"}`)

	// The model gets only the new message, which does not contain its quote.
	expectJSON(s.t, "the next extraction", s.post("/v1/memories/extract", `{"session_key": "shop-USER", "namespace": ["again"]}`),
		`{"rejected": [{"reason": "quote_not_found"}]}`)
	expectJSON(s.t, "the pinned memory", s.post("/v1/recall", `{"q": "zebra", "namespace": ["shop", "USER"], "memories_only": true}`),
		`{"items": [{"text": "Wants store credit"}]}`)
}

func (s shop) continueEvaluation() {
	s.post("/v1/scores", `{"id": "stars-USER", "name": "stars", "value": 4, "call_id": "refund-USER"}`)
	expectJSON(s.t, "the replaced score", s.get("/v1/scores?name=stars&call_id=refund-USER"), `{"scores": [{"value": 4}]}`)

	s.post("/v1/prompts", `{"name": "desk-USER", "text": "Help.", "labels": ["production"]}`)
	expectJSON(s.t, "the next prompt", s.get("/v1/prompts/desk-USER?label=production"), `{"version": 3, "tags": ["shop"]}`)

	s.post("/v1/dataset-runs", `{"run": {"dataset": "cases-USER", "name": "v1"}, "items": [{"item_id": "typed-USER", "scores": {"exact": 0}}]}`)
	expectJSON(s.t, "the extended run", s.get("/v1/dataset-runs/v1?dataset=cases-USER"),
		`{"run": {"item_count": 2, "summary": {"scores": {"exact": {"mean": 0.5}}}}}`)
}

func (s shop) liftQuarantine() {
	const advice = "/v1/memories?namespace=advice&namespace=USER"
	expectJSON(s.t, "the quarantined memory", s.get(advice), `{"memories": []}`)
	for _, quarantine := range list(s.get("/v1/quarantines"), "quarantines") {
		if field(quarantine, "reason") == "outdated for "+s.user {
			s.api.send(s.t, "DELETE", fmt.Sprint("/v1/quarantines/", field(quarantine, "id")), "")
		}
	}
	expectJSON(s.t, "the memory after the quarantine", s.get(advice), `{"memories": [{"text": "May return it late"}]}`)
}

func (s shop) erase() {
	current.at(s.api.address).erase(s.t, s.expand("user=USER@example.com"))
	for _, path := range s.paths("/v1/traces/TRACE /v1/scores/stars-USER /v1/dataset-items/copied-USER") {
		if status, reply := s.api.try(s.t, "GET", path, ""); status != 404 {
			s.t.Errorf("%s after the erasure: status %d, %v", path, status, reply)
		}
	}
	s.get("/v1/dataset-items/typed-USER") // it is not derived from the user's records
}

// expectEveryNodeType fails the recording of a fixture whose export lacks a hidden type of node.
func expectEveryNodeType(t *testing.T, export string) {
	const firstHidden = 100
	// No export has the first eight, and chunks are in pieces/.
	elsewhere := []string{
		"NODE_TYPE_PENDING", "NODE_TYPE_EXTRACTION_BUDGET", "NODE_TYPE_ARCHIVED_FACTS", "NODE_TYPE_FOLDED_DIGESTS",
		"NODE_TYPE_SCORE_RULE", "NODE_TYPE_ALERT", "NODE_TYPE_UNDECIDED", "NODE_TYPE_REMOVAL_MARKS", "NODE_TYPE_CHUNK",
	}
	for name, number := range pb.NodeType_value {
		if number >= firstHidden && !slices.Contains(elsewhere, name) && !strings.Contains(export, `"`+name+`"`) {
			t.Errorf("the fixture has no %s", name)
		}
	}
}
