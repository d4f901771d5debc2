package clitest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

func TestSecretsAreCreatedOnce(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "secrets")
	a, b := filepath.Join(dir, "a.key"), filepath.Join(dir, "b.key")
	results := make([]result, 8)
	var runs sync.WaitGroup
	for i := range results {
		runs.Go(func() { results[i] = execute(t, "", "secrets", "create", a, b) })
	}
	runs.Wait()
	var printed string
	for _, r := range results {
		if printed += r.out + r.err; r.code != exitOK {
			t.Fatalf("got %+v", r)
		}
	}
	if n := strings.Count(printed, "created "); n != 2 {
		t.Errorf("%d files were created by concurrent runs, want 2:\n%s", n, printed)
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 2 {
		t.Fatalf("got %v, %v; want the two files only", entries, err)
	}
	seen := map[string]bool{}
	for _, path := range []string{a, b} {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if secret := strings.TrimSpace(string(text)); seen[secret] || strings.Contains(printed, secret) {
			t.Errorf("%s: the secret was repeated or printed", path)
		} else {
			seen[secret] = true
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: got %v, %v; want mode 0600", path, info, err)
		}
		_, clusterErr := config.ReadSecrets(path)
		_, encryptionErr := config.ReadEncryptionKeys(path, "")
		_, archiveErr := archive.ParseKeyring(text)
		if clusterErr != nil || encryptionErr != nil || archiveErr != nil {
			t.Errorf("%s is refused: %v, %v, %v", path, clusterErr, encryptionErr, archiveErr)
		}
	}
}

func TestSecretsNeverReplaceAFile(t *testing.T) {
	dir := t.TempDir()
	own, empty, link := filepath.Join(dir, "own"), filepath.Join(dir, "empty"), filepath.Join(dir, "link")
	writeFile(t, own, "my own key")
	writeFile(t, empty, "")
	if err := os.Symlink("unmounted", link); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		empty: "is empty", dir: "not a regular file", link: "no such file", own + "/x": "not a directory",
		dir + "/new/": "not a file name", "": "not a file name",
	} {
		if r := execute(t, "", "secrets", "create", own, path); r.code != exitFailed || !strings.Contains(r.err, want) {
			t.Errorf("%q: got %+v, want %q", path, r, want)
		}
	}
	if text, err := os.ReadFile(own); err != nil || string(text) != "my own key" {
		t.Errorf("the existing file now has %q, %v", text, err)
	}
}

func TestHealthOfAURL(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/health", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("/hangs", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() })
	mux.Handle("/moved", http.RedirectHandler("/health", http.StatusFound))
	s := httptest.NewServer(mux)
	defer s.Close()
	for _, c := range []struct {
		args string
		code int
		want string
	}{
		{s.URL + "/health --timeout 1m", exitOK, "healthy"},
		{s.URL + "/other", exitFailed, "404 Not Found"},
		{s.URL + "/moved", exitFailed, "302 Found"},
		{s.URL + "/hangs --timeout 10ms", exitFailed, ""},
		{s.URL + "/health --probe", exitUsage, "no other flag"},
		{s.Listener.Addr().String(), exitUsage, "want http://"},
	} {
		r := execute(t, "", strings.Fields("health --url "+c.args)...)
		if r.code != c.code || !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s: got %+v, want exit code %d and %q", c.args, r, c.code, c.want)
		}
	}
}
