package clitest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// The question and the fact share no word.
const (
	carQuestion = "Which car do I have?"
	carFact     = "Drives a Volvo"
)

// modelDir returns a directory with the local model's files. `make test-model` runs the tests that begin with TestModel.
func modelDir(t *testing.T) string {
	t.Helper()
	dir := os.Getenv("MEMORY_GRAPH_MODEL_DIR")
	if dir == "" {
		t.Skip("needs the model: run make test-model")
	}
	return dir
}

// startHub returns an environment in which a handler stands for Hugging Face.
func startHub(t *testing.T, serve http.HandlerFunc) map[string]string {
	hub := httptest.NewServer(serve)
	t.Cleanup(hub.Close)
	return map[string]string{"HF_ENDPOINT": hub.URL}
}

// assumeIdleVariable makes a server embed prompts although other tests keep the machine busy.
const assumeIdleVariable = "MEMORY_GRAPH_TEST_ASSUME_IDLE"

// startConstantEndpoint returns the URL of an endpoint that gives every text the same vector, so that any query finds it.
func startConstantEndpoint(t *testing.T) string {
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Input []string }
		_ = json.NewDecoder(r.Body).Decode(&request) // the server may have stopped
		data := slices.Repeat([]map[string]any{{"embedding": []int{1, 2}}}, len(request.Input))
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data}) // likewise
	}))
	t.Cleanup(endpoint.Close)
	return endpoint.URL
}

func startUnusedHub(t *testing.T) map[string]string {
	return startHub(t, func(_ http.ResponseWriter, r *http.Request) { t.Errorf("unexpected download of %s", r.URL) })
}

func withLocalModel(dir string) []string {
	return []string{"--local-embeddings", "--local-embeddings-dir", dir}
}

// recalls reports whether a recall has a text. It must give no warning.
func recalls(t *testing.T, address, question, text string) bool {
	t.Helper()
	r := execute(t, "", "recall", question, "--address", address)
	if r.code != exitOK || strings.Contains(r.err, "warning") {
		t.Fatalf("recall: %+v", r)
	}
	return strings.Contains(r.out, text)
}

func TestANodeWithoutTheLocalModelRecallsByWords(t *testing.T) {
	damaged := t.TempDir()
	writeFile(t, filepath.Join(damaged, "vocab.txt"), "mine")
	hung := startHub(t, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	for _, c := range []struct {
		env              map[string]string
		dir              string
		running, stopped string
	}{
		{startHub(t, http.NotFound), t.TempDir(), "the download of vocab.txt failed (HTTP 404)", "lacks the local model"},
		{hung, t.TempDir(), "it is being downloaded (0 of 91 MB)", "lacks the local model"},
		{startUnusedHub(t), damaged, "vocab.txt has the wrong checksum", "vocab.txt has the wrong checksum"},
	} {
		flags := on(t.TempDir(), withLocalModel(c.dir)...)
		s := startDevWith(t, c.env, flags...)
		s.must(t, "memory", "put", carFact)
		if !recalls(t, s.api, "Is my Volvo red?", carFact) || recalls(t, s.api, carQuestion, carFact) {
			t.Errorf("%s: recall does not rank by words", c.running)
		}
		var findings string
		eventually(t, c.running, func() bool {
			findings = diagnoseRunning(t, s.api, flags)
			return strings.Contains(findings, c.running)
		}, s)
		wantAll(t, findings, "warn embedding:", "ok jobs:")
		s.stop(t)
		_, findings = diagnose(t, nil, flags...)
		wantAll(t, findings, "warn embedding:", c.stopped)
	}
	if got, err := os.ReadFile(filepath.Join(damaged, "vocab.txt")); string(got) != "mine" {
		t.Errorf("the file with the wrong checksum now has %q (%v)", got, err)
	}
}

func TestTheLocalModelNeedsItsFlagAndItsMemory(t *testing.T) {
	s := startDevWith(t, startUnusedHub(t), on(t.TempDir(), "--in-memory", "--local-embeddings-dir", t.TempDir())...)
	wantAll(t, s.must(t, "cluster", "jobs"), "set --embedding-url or --local-embeddings")
	r := dev(t, startUnusedHub(t), on(t.TempDir(), append(withLocalModel(t.TempDir()), "--memory", "256MiB")...)...)
	wantAll(t, r.err, "too little for --local-embeddings: the minimum is 320MiB")
}

func TestModelIsDownloadedByTwoProcessesThatShareADirectory(t *testing.T) {
	source := modelDir(t)
	var requests atomic.Int32
	var both sync.WaitGroup
	both.Add(2)
	env := startHub(t, func(w http.ResponseWriter, r *http.Request) {
		name := path.Base(r.URL.Path)
		if name == "model.safetensors" {
			switch requests.Add(1) {
			case 1:
				w.Header().Set("Content-Length", "90868376")
				_, _ = io.WriteString(w, "cut off") // the process retries in any case
				return
			case 2, 3:
				both.Done()
				both.Wait()
			}
		}
		http.ServeFile(w, r, filepath.Join(source, name))
	})
	t.Setenv("HF_ENDPOINT", env["HF_ENDPOINT"])
	binary, err := server.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var nodes []*server.Node
	for range 2 {
		n := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir(), Args: append(withLocalModel(dir), "--log-level", "info")})
		mustAt(t, n.Address(), "memory", "put", carFact)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		eventually(t, "a recall by meaning", func() bool { return recalls(t, n.Address(), carQuestion, carFact) })
		wantAll(t, n.Logs(), "downloading the local embedding model")
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) != 2 {
		t.Errorf("the directory has %v (%v), want two files", files, err)
	}
}

func TestModelRanksMemoriesAndTheMessagesOfUsersInEnglish(t *testing.T) {
	env := startUnusedHub(t)
	env[assumeIdleVariable] = "1"
	s := startDevWith(t, env, on(t.TempDir(), withLocalModel(modelDir(t))...)...)
	execute(t, `{"input": "My automobile is a Saab", "output": "Nice"}`, "record", "--address", s.api)
	for _, fact := range []string{"Trinkt morgens gerne grünen Tee", "我住在東京", strings.Repeat("long ", 20_000), carFact} {
		s.must(t, "memory", "put", fact)
	}
	eventually(t, "a recall by meaning", func() bool { return recalls(t, s.api, carQuestion, carFact) }, s)
	execute(t, `{"input": "My automobile is a Fiat", "output": "Nice", "session_metadata": {"user_id": "ada"}}`, "record", "--address", s.api)
	eventually(t, "a message by meaning", func() bool { return strings.Contains(s.must(t, "recall", carQuestion, "--user", "ada"), "Fiat") }, s)
	wantAll(t, s.must(t, "search", carQuestion), "Fiat", "Volvo")
	if recalls(t, s.api, carQuestion, "Saab") || strings.Contains(s.must(t, "search", carQuestion), "Saab") {
		t.Error("a turn without a user was ranked by meaning")
	}
	if recalls(t, s.api, "Wie hoch ist der höchste Berg der Welt?", "[memory") || recalls(t, s.api, "大阪天气", "[memory") {
		t.Error("an unrelated question in another language recalls a memory")
	}
	if !recalls(t, s.api, "東京", "我住在東京") || !recalls(t, s.api, strings.Repeat(carQuestion+" ", 3000), carFact) {
		t.Error("a memory in another script, or that of a long question, is not found")
	}
}

func TestModelAndEndpointReplaceEachOther(t *testing.T) {
	flags := on(t.TempDir(), append(withLocalModel(modelDir(t)), "--embedding-min-similarity", "0.3")...)
	for i, url := range []string{"", startConstantEndpoint(t), ""} {
		s := startDevWith(t, startUnusedHub(t), append(flags, "--embedding-url", url)...)
		if i == 0 {
			s.must(t, "memory", "put", carFact)
		}
		eventually(t, "a recall by meaning", func() bool { return recalls(t, s.api, carQuestion, carFact) }, s)
		if got, want := recalls(t, s.api, "Explain photosynthesis", carFact), url != ""; got != want {
			t.Errorf("start %d: ranked with the endpoint's vectors: %v, want %v", i, got, want)
		}
		s.stop(t)
	}
}

func TestModelOnAFollowerUsesTheLeadersVectors(t *testing.T) {
	source := modelDir(t)
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, goodSecret)
	leader := startHere(t, startUnusedHub(t), "server", nodeFlags(t, "n1", secret, append(withLocalModel(source), "--bootstrap-expect", "1")...)...)
	dir := t.TempDir()
	follower := startHere(t, startHub(t, http.NotFound), "server",
		nodeFlags(t, "n2", secret, append(withLocalModel(dir), "--read-replica", "--join", leader.gossip)...)...)
	follower.must(t, "memory", "put", carFact)
	eventually(t, "a recall on the leader", func() bool { return recalls(t, leader.api, carQuestion, carFact) }, leader)
	if recalls(t, follower.api, carQuestion, carFact) {
		t.Error("a node without the files ranks by meaning")
	}
	for _, name := range []string{"vocab.txt", "model.safetensors"} {
		if err := os.Symlink(filepath.Join(source, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "a recall on the follower", func() bool { return recalls(t, follower.api, carQuestion, carFact) }, follower)
}
