package clitest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestWithARealModel is make test-llama.
func TestWithARealModel(t *testing.T) {
	const call = `{"session_key": "k", "call_id": "bad", "model": "local", "output": "Your order is delivered by FedEx.",
 "parameters": {"temperature": 0, "max_tokens": 60}, "template": {"name": "support", "version": "1"},
 "input": [{"role": "system", "content": "Answer in one short sentence, from these documents:\nOrders are delivered by FedEx.\nWe ship with UPS.\nOrders can be tracked online."},
  "Which carrier delivers my order?"],
 "documents": [{"source": "old.md", "text": "Orders are delivered by FedEx."}, {"source": "shipping.md", "text": "We ship with UPS."},
  {"source": "tracking.md", "text": "Orders can be tracked online."}]}`
	t.Setenv("MEMORY_GRAPH_MODEL_URL", startLlama(t))
	s := replayServer(startDev(t, on(t.TempDir(), "--in-memory")...).api)
	show := func(line string) string {
		out := s.must(t, "", strings.Fields(line)...)
		t.Logf("%s\n%s", line, out)
		return out
	}
	for _, documents := range []string{"{{documents}}", "We ship with UPS."} {
		s.must(t, "", "prompt", "create", "support", "--text", "Answer in one short sentence, from these documents:\n"+documents)
	}
	s.must(t, call, "record")

	for line, want := range map[string]string{"replay bad": "FedEx", "replay bad --prompt-version 2": "UPS"} {
		if _, replayed, _ := strings.Cut(show(line), "replayed"); !strings.Contains(replayed, want) {
			t.Errorf("the answer of %s lacks %s", line, want)
		}
	}
	var got testedCauses
	err := json.Unmarshal([]byte(show("why bad --test --bad-if FedEx --repeat 4 -o json")), &got)
	if err != nil || !slices.Equal(got.Causes, []string{"old.md"}) {
		t.Errorf("the causes are %q (%v), want old.md", got.Causes, err)
	}
	show("dataset create carriers")
	show("dataset add carriers --call bad")
	show("dataset run carriers fixed --prompt support --prompt-version 2 --model local")
	if results := show("dataset runs carriers fixed -o csv"); !strings.Contains(results, "UPS") {
		t.Error("the run's answer lacks UPS")
	}
	show("usage --environment experiment --by agent")
}

func TestWithARealModelAsJudge(t *testing.T) {
	flags := on(t.TempDir(), "--in-memory", "--evaluation-url", startLlama(t), "--evaluation-models", "local")
	s := replayServer(startDev(t, flags...).api)
	s.must(t, "", "score", "watch", "relevance", "--model", "local", "--settle", "0s")
	s.must(t, `{"session_key": "k", "input": "Which carrier delivers my order?", "output": "We ship with UPS."}`, "record")

	var status struct {
		Traces       map[string]json.Number
		LastError    string      `json:"last_error"`
		OutputTokens json.Number `json:"output_tokens"`
	}
	eventually(t, "the rule has finished a trace", func() bool {
		var list struct {
			Rules []struct{ Status json.RawMessage }
		}
		text := s.must(t, "", "score", "rules", "-o", "json")
		if json.Unmarshal([]byte(text), &list) != nil || len(list.Rules) != 1 {
			t.Fatalf("want one rule, got %s", text)
		}
		_ = json.Unmarshal(list.Rules[0].Status, &status) // a new rule has no status
		return len(status.Traces) > 0 || status.LastError != ""
	})
	t.Log(s.must(t, "", "score", "list"))
	if status.Traces["scored"] != "1" || status.OutputTokens == "0" {
		t.Errorf("the rule's status is %+v, want one scored trace and its tokens", status)
	}
}

// A judge cannot be tested this way: llama-server ignores the schema of a request to the Responses API.
func TestWithARealModelThroughResponses(t *testing.T) {
	const call = `{"session_key": "k", "call_id": "c", "model": "local", "output": "FedEx.", "parameters": {"temperature": 0, "max_tokens": 60},
 "input": [{"role": "system", "content": "Answer in one short sentence. We ship with UPS."}, "Which carrier delivers my order?"]}`
	t.Setenv("MEMORY_GRAPH_MODEL_URL", onlyResponses(t, startLlama(t)))
	s := replayServer(startDev(t, on(t.TempDir(), "--in-memory")...).api)
	s.must(t, call, "record")
	out := s.must(t, "", "replay", "c")
	t.Log(out)
	if _, replayed, _ := strings.Cut(out, "replayed"); !strings.Contains(replayed, "UPS") {
		t.Error("the replayed answer lacks UPS")
	}
}

// onlyResponses returns an endpoint that refuses chat completions, and forwards the Responses API.
func onlyResponses(t *testing.T, endpoint string) string {
	target, err := url.Parse(strings.TrimSuffix(endpoint, "/v1"))
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	mux := http.NewServeMux()
	mux.Handle("/v1/responses", proxy)
	mux.HandleFunc("/v1/chat/completions", func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"error": {"message": "Use /v1/responses for this model."}}`, http.StatusBadRequest)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL + "/v1"
}

// startLlama returns the URL of a llama-server, once that has loaded the model.
func startLlama(t *testing.T) string {
	t.Helper()
	model := os.Getenv("MEMORY_GRAPH_GGUF")
	if model == "" {
		t.Skip("needs llama.cpp and a model: run make test-llama")
	}
	port := freePorts(t, 1)[0]
	server := exec.CommandContext(t.Context(), "llama-server", "--model", model, "--alias", "local",
		"--host", "127.0.0.1", "--port", port, "--threads", "1", "--parallel", "1", "--ctx-size", "2048")
	server.Env = append(os.Environ(), "OMP_NUM_THREADS=1", "MKL_NUM_THREADS=1")
	var log strings.Builder
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = server.Wait() // the end of the test kills it
	}()
	t.Cleanup(func() { <-exited })
	base := "http://127.0.0.1:" + port
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "llama-server is ready", func() bool {
		select {
		case <-exited:
			t.Fatalf("llama-server has exited:\n%s", &log)
		default:
		}
		reply, err := client.Get(base + "/health")
		return err == nil && reply.Body.Close() == nil && reply.StatusCode == http.StatusOK
	})
	return base + "/v1"
}
