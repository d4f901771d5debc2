package apitest

import (
	"html"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// missCache records the calls KEY-1 and KEY-2, whose system prompts differ, and returns their session.
func (r *rig) missCache(key, before, after string) string {
	call := obj{"session_key": key, "model": "gpt-4o", "output": "a1", "usage": obj{"prompt_tokens": 4000}}
	call["call_id"], call["system"], call["input"] = key+"-1", before, say("q1")
	r.record(call)
	call["call_id"], call["system"], call["input"] = key+"-2", after, say("q1", "a:a1", "q2")
	return r.record(call).SessionId
}

// cachePaths returns every address that can show the difference of those calls.
func cachePaths(key, sessionID string) []string {
	return []string{
		"/v1/responses/" + key + "-2/cache", "/v1/cache?session_key=" + key, "/v1/responses/" + key + "-1/diff/" + key + "-2",
		"/ui/context/" + key + "-2", "/ui/cache?session_id=" + sessionID, "/ui/context/" + key + "-2/diff?with=" + key + "-1",
	}
}

func TestADifferenceShowsNoMaskedDeletedOrErasedText(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	r := f.redact()
	w := r.browser()
	for _, path := range cachePaths("only", r.missCache("only", "Serve ada@example.com.", "Serve bob@example.com.")) {
		w.call("GET "+path, "").want(200, "is masked").without("ada@", "bob@")
	}
	paths := cachePaths("both", r.missCache("both", "Serve ada@example.com in Oslo.", "Serve bob@example.com in Rome."))
	imported := startOtherCluster(t, fsm.FeatureLevel)
	imported.importFrom(r)
	for _, path := range paths {
		w.call("GET "+path, "").want(200, "Rome").without("ada@", "bob@")
		imported.browser().call("GET "+path, "").want(200, "Rome").without("ada@", "bob@")
	}
	seen := must[*pb.GetContextResponse](t)(r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: "both-2"}))
	w.call("DELETE /v1/nodes/"+seen.NodeIds[0], "").want(200)
	for _, path := range paths {
		w.call("GET "+path, "").want(200, "deleted").without("Rome")
	}
	f.eraseNow(&pb.EraseRequest{SessionId: seen.SessionId})
	for _, path := range paths {
		w.call("GET "+path, "").without("Oslo", "system_changed")
	}
}

func TestConsoleExplainsACacheMissWithinItsTenant(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	r.missCache("k", "It is <x-evil> 09:14.", "It is <x-evil> 09:15.")
	page := w.page("cache?days=all&model=gpt-4o", "system changed", "09:15.", "4,000", "0.0050 USD").without("<x-evil")
	calls := page.matches(`href="(calls\?[^"]*cache_cause=system_changed[^"]*)"`)[0]
	w.page(html.UnescapeString(calls), page.matches(`href="context/([^"]*)"`)[0])
	w.page("context/k-2", "Show all differences", "4,000 tokens").without("<x-evil")
	w.page("context/k-2/diff?with=k-1", "09:14.</del>", "09:15.</ins>", "q2</ins>").without("<x-evil", "q1</ins>")
	w.page("context/k-2/diff?with=k-2", "The contexts are equal")
	w.page("context/k-2/diff", "Name a call")
	w.page("cache?days=all&model=other", "No calls match").without("Show all time")
	w.page("cache?model=other", "No calls match", "Show all time", "model=other")

	must[*pb.Tenant](t)(r.tenants().Create(r.ctx(), &pb.CreateTenantRequest{Name: "acme"}))
	w.page("t/acme/cache?days=all", "No calls match")
	w.call("GET /ui/t/acme/context/k-2/diff?with=k-1", "").want(404)
}
