package clitest

import (
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// The example of the guide.
const (
	japaneseFact   = "ピーナッツアレルギーがあります"
	germanQuestion = "Darf ich Erdnüsse essen?"
)

func TestTheMultilingualModelIsSelectedByItsFlag(t *testing.T) {
	hung := startHub(t, func(_ http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "/paraphrase-multilingual-MiniLM-L12-v2/") {
			t.Errorf("unexpected download of %s", r.URL)
		}
		<-r.Context().Done()
	})
	flags := on(t.TempDir(), append(withLocalModel(t.TempDir()), "--local-embeddings-model", "multilingual")...)
	s := startDevWith(t, hung, flags...)
	eventually(t, "the download", func() bool {
		return strings.Contains(diagnoseRunning(t, s.api, flags), "it is being downloaded (0 of 479 MB)")
	}, s)

	r := dev(t, startUnusedHub(t), on(t.TempDir(), "--local-embeddings", "--local-embeddings-model", "german")...)
	wantAll(t, r.err, `--local-embeddings-model is "german": use english or multilingual`)
	r = execute(t, "", "mcp", "--local-dir", t.TempDir(), "--local-embeddings-model", "german")
	wantAll(t, r.err, `--local-embeddings-model is "german"`)
	_, findings := diagnose(t, nil, on(t.TempDir(), "--local-embeddings-model", "multilingual")...)
	wantAll(t, findings, "--local-embeddings-model has no effect without --local-embeddings")
}

// diagnoseRunning returns the findings of doctor for a node that was started with some flags.
func diagnoseRunning(t *testing.T, address string, flags []string) string {
	t.Helper()
	port := address[strings.LastIndex(address, ":")+1:]
	_, findings := diagnose(t, nil, append(flags, "--grpc-port", port)...)
	return findings
}

func TestModelOfEnglishRecommendsTheMultilingualOne(t *testing.T) {
	flags := on(t.TempDir(), withLocalModel(modelDir(t))...)
	s := startDevWith(t, startUnusedHub(t), flags...)
	for _, fact := range []string{carFact, "Has a cat", "Uses pnpm", "Lives in São Paulo", japaneseFact} {
		s.must(t, "memory", "put", fact)
	}
	wantAll(t, diagnoseRunning(t, s.api, flags), "ok embedding:")
	s.must(t, "memory", "put", "Trinkt morgens gerne grünen Tee")
	s.must(t, "memory", "put", "Живёт в Киеве")
	wantAll(t, diagnoseRunning(t, s.api, flags), "warn embedding:", "set --local-embeddings-model multilingual")
}

// `make test-multilingual` runs the tests that begin with TestMultilingual.
func TestMultilingualReplacesTheEnglishModelInItsDirectory(t *testing.T) {
	source := os.Getenv("MEMORY_GRAPH_MULTILINGUAL_DIR")
	if source == "" {
		t.Skip("needs the model: run make test-multilingual")
	}
	hub := startHub(t, func(w http.ResponseWriter, r *http.Request) {
		http.ServeFile(w, r, filepath.Join(source, path.Base(r.URL.Path)))
	})
	dir := t.TempDir()
	for _, name := range []string{"vocab.txt", "model.safetensors"} {
		if err := os.Symlink(filepath.Join(modelDir(t), name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	flags := on(t.TempDir(), withLocalModel(dir)...)
	for i, model := range []string{"english", "multilingual", "english", "multilingual"} {
		env := startUnusedHub(t)
		if i == 1 {
			env = hub
		}
		s := startDevWith(t, env, append(flags, "--local-embeddings-model", model)...)
		if i == 0 {
			s.must(t, "memory", "put", japaneseFact)
			s.must(t, "memory", "put", carFact)
		}
		eventually(t, "a recall by meaning", func() bool { return recalls(t, s.api, carQuestion, carFact) }, s)
		if got, want := recalls(t, s.api, germanQuestion, japaneseFact), model == "multilingual"; got != want {
			t.Errorf("start %d: recalls across languages: %v, want %v", i, got, want)
		}
		if recalls(t, s.api, "Wie hoch ist der höchste Berg der Welt?", "[memory") {
			t.Errorf("start %d: an unrelated question recalls a memory", i)
		}
		s.stop(t)
	}
}
