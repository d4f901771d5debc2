package apitest

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	secretguard "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/secret_guard"
)

const testCard = "4111 1111 1111 1111"

// guarded enables pii_redactor, and secret_guard with an action.
func guarded(t *testing.T, action string) func(*rpc.Config) {
	host := plugged(t)
	if err := errors.Join(host.Install(plugin.BuiltIn(piiredactor.New)), host.Install(plugin.BuiltIn(secretguard.New))); err != nil {
		t.Fatal(err)
	}
	host.Follow([]plugin.Setting{
		{Name: "pii_redactor", Enabled: true}, {Name: "secret_guard", Enabled: true, Config: []byte(`{"action":"` + action + `"}`)},
	})
	return with(host)
}

func TestQueriesPassPluginsBeforeTheEmbeddingEndpoint(t *testing.T) {
	t.Parallel()
	// Recall removes quotes and dashes, without which the guard recognizes neither secret.
	const secrets = ` {"password": "hunter2-Xk29!q"} -----BEGIN PRIVATE KEY-----` +
		"\nMIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7VJTUt9Us8cKj\nMzEfYyjiWA4R4/M2bS1GB4t7NXp98C3SC6dVMvDuictGeurT8jNbvJZHtCSuYEvu\n-----END PRIVATE KEY-----"
	for _, action := range []string{"mask", "refuse"} {
		f := newFakeEmbedder(t)
		r := start(t, f.model("m"), guarded(t, action))
		r.remember("notes/refund", "refund")
		r.prompt(r.session().Id, "refund")
		q := "refund " + planted + " " + testCard + " -unwanted" + secrets
		for name, ask := range map[string]func() (hits int, warnings []string){
			"Search": func() (int, []string) {
				reply := must[*pb.SearchResponse](t)(r.trySearch(&pb.SearchRequest{Q: "refund " + planted + " -unwanted" + secrets + "?"}))
				return len(reply.Hits), reply.Warnings
			},
			"List": func() (int, []string) {
				reply := must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{Q: q + "?"}))
				return len(reply.Memories), reply.Warnings
			},
			"Recall": func() (int, []string) {
				reply := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: q, MinRelevance: new(0.0)}))
				return len(reply.Items), reply.Warnings
			},
			"Recall with an earlier message": func() (int, []string) {
				reply := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{EarlierMessages: []string{"a " + q}, MinRelevance: new(0.0)}))
				return len(reply.Items), reply.Warnings
			},
		} {
			hits, warnings := ask()
			f.mu.Lock()
			sent := strings.Join(f.embedded, "|")
			f.embedded = nil
			f.mu.Unlock()
			leaks := slices.ContainsFunc([]string{planted, "4111", "hunter2", "MIIE"}, func(s string) bool { return strings.Contains(sent, s) })
			wantSent := action == "mask"
			if hits == 0 || leaks || strings.Contains(sent, "refund [mail]") != wantSent || (sent == "") == wantSent || (len(warnings) == 0) != wantSent ||
				!strings.HasPrefix(name, "Recall") && strings.Contains(sent, "unwanted") {
				t.Errorf("%s, %s: %d hits, warnings %q; the endpoint got %q", action, name, hits, warnings, sent)
			}
		}
	}
}

func TestTextFilesAreStoredMasked(t *testing.T) {
	t.Parallel()
	r := start(t, guarded(t, "mask"))
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	const text, masked = planted + " pays with " + testCard, "[mail] pays with [card]"
	user := func(part obj) obj { return obj{"role": "user", "content": []any{part}} }
	for i, input := range [][]any{
		{user(obj{"type": "document", "source": obj{"type": "content", "content": text}})},
		{user(obj{"type": "document", "source": obj{"type": "content", "content": []any{obj{"type": "text", "text": text}}}})},
		{user(obj{"type": "document", "source": obj{"type": "base64", "media_type": "text/plain", "data": b64(text)}})},
		{user(obj{"type": "file", "file": obj{"filename": "a.csv", "file_data": "data:text/csv;base64," + b64(text)}})},
		{user(obj{"type": "input_file", "filename": "a.txt", "file_data": b64(text)})},
		{user(obj{"type": "blob", "modality": "document", "mime_type": "text/plain", "content": text})},
		{user(obj{"inlineData": obj{"mimeType": "application/json", "data": b64(text)}})},
		{user(obj{"document": obj{"format": "txt", "source": obj{"bytes": b64(text)}}})},
		{"q", callsTools("t1"), obj{"role": "tool", "tool_call_id": "t1", "content": []any{obj{"type": "resource", "resource": obj{"blob": b64(text)}}}}},
	} {
		call := obj{"session_key": fmt.Sprint("k", i), "input": say(input...), "output": "ok"}
		reply := r.record(call)
		if got := fmt.Sprint(r.contextMessages(reply.ResponseId)); !strings.Contains(got, "changed:true") ||
			!strings.Contains(got, masked) && !strings.Contains(got, b64(masked)) {
			t.Errorf("%v is stored as %s", input, got)
		}
		if again := r.record(call); again.ResponseId != reply.ResponseId {
			t.Errorf("%v is not recognized when it is sent again", input)
		}
	}
	r.ingest(messageLogs(1, 1, user(obj{"type": "blob", "mime_type": "text/plain", "content": b64(text)}), "a:ok")...)
	responses := r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)
	if got := fmt.Sprint(r.contextMessages(responses[0].Id), r.contextMessages(responses[len(responses)-1].Id)); strings.Contains(got, b64(text)) {
		t.Errorf("a log record is stored as %s", got)
	}
	if n := r.logged(testCard) + r.logged(b64(text)); n > 0 {
		t.Errorf("%d commands have the text", n)
	}
}
