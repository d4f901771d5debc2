package program

import (
	"encoding/json"
	"net/http"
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
	url := startLlama(t)
	t.Setenv("MEMORY_GRAPH_MODEL_URL", url)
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
	url := "http://127.0.0.1:" + port
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "llama-server is ready", func() bool {
		select {
		case <-exited:
			t.Fatalf("llama-server has exited:\n%s", &log)
		default:
		}
		reply, err := client.Get(url + "/health")
		return err == nil && reply.Body.Close() == nil && reply.StatusCode == http.StatusOK
	})
	return url + "/v1"
}
