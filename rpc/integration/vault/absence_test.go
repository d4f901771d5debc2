package vault_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/vaultserver"
)

// A proxyFault answers a request in place of the backend, and reports whether it did.
type proxyFault func(http.ResponseWriter, *http.Request) bool

// answering returns a fault that gives one response to the requests that match.
func answering(status int, body string, match func(*http.Request) bool) proxyFault {
	return func(w http.ResponseWriter, r *http.Request) bool {
		if !match(r) {
			return false
		}
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(status)
		_, _ = io.WriteString(w, body)
		return true
	}
}

func always(*http.Request) bool { return true }

// behindProxy returns the URL of a proxy for backend, and a function that sets its fault or, with nil, clears it.
func behindProxy(t *testing.T, backend string) (string, func(proxyFault)) {
	t.Helper()
	target, err := url.Parse(backend)
	if err != nil {
		t.Fatal(err)
	}
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{DisableKeepAlives: true}
	var fault atomic.Value
	fault.Store(proxyFault(nil))
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f := fault.Load().(proxyFault); f == nil || !f(w, r) {
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(host.Close)
	return host.URL, func(f proxyFault) { fault.Store(f) }
}

// wantFailure fails unless err is an error that no caller takes for absence.
func wantFailure(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || errors.Is(err, vault.ErrNotFound) || errors.Is(err, vault.ErrUnsupported) {
		t.Errorf("%s: got %v, want an error that does not claim absence", what, err)
	}
}

func listError(t *testing.T, v vault.Vault) error {
	for _, err := range v.List(t.Context()) {
		if err != nil {
			return err
		}
	}
	return nil
}

func TestAProxyWithoutABackendIsNotAnEmptyVault(t *testing.T) {
	overHTTP := func(t *testing.T, where string) vault.Vault { return open(t, where, options(t)) }
	for kind, c := range map[string]struct {
		backend string
		open    func(*testing.T, string) vault.Vault
	}{"http": {honest(t), overHTTP}, "s3": {fakeS3(t), inBucket}} {
		where, setFault := behindProxy(t, c.backend)
		v, item := c.open(t, where), seal(t, "a", "text")
		store(t, v, item)
		holds(t, v, "a", item, "text")
		for name, fault := range map[string]proxyFault{
			"text":       answering(404, "404 page not found", always),
			"empty":      answering(404, "", always),
			"html":       answering(404, "<html><body>Not Found</body></html>", always),
			"json":       answering(404, `{"error":"not found"}`, always),
			"gone":       answering(410, "", always),
			"own health": answering(404, "", func(r *http.Request) bool { return r.URL.Path != "/health" }),
		} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				setFault(fault)
				defer setFault(nil)
				_, err := v.Stat(t.Context(), "a")
				wantFailure(t, "stat", err)
				_, _, err = v.Open(t.Context(), "a")
				wantFailure(t, "open", err)
				_, err = v.Store(t.Context(), item)
				wantFailure(t, "store", err)
				wantFailure(t, "delete", v.Delete(t.Context(), "a"))
				wantFailure(t, "list", listError(t, v))
				wantFailure(t, "set manifest", v.SetManifest(t.Context(), "a", item.Manifest))
				wantFailure(t, "apply policy", v.ApplyPolicy(t.Context(), "a", "p"))
			})
		}
		t.Run(kind+"/default page", func(t *testing.T) {
			setFault(answering(200, "<html><body>It works</body></html>", always))
			wantFailure(t, "list", listError(t, v))
		})
		t.Run(kind+"/DELETE is not routed", func(t *testing.T) {
			setFault(answering(404, "", func(r *http.Request) bool { return r.Method == http.MethodDelete }))
			wantFailure(t, "delete", v.Delete(t.Context(), "a"))
		})
		setFault(nil)
		holds(t, v, "a", item, "text")
	}
}

func TestTheListDecidesWhenAProxyHidesArchives(t *testing.T) {
	where, setFault := behindProxy(t, honest(t))
	v := open(t, where, options(t))
	store(t, v, seal(t, "a", "text"))
	setFault(answering(404, "", func(r *http.Request) bool { return strings.HasPrefix(r.URL.Path, "/api/v1/archive/") }))
	wantFailure(t, "delete a listed archive", v.Delete(t.Context(), "a"))
	is(t, "delete an unlisted archive", v.Delete(t.Context(), "b"), nil)
}

func TestVaultServersOwn404NeedsNoConfirmation(t *testing.T) {
	where, setFault := behindProxy(t, honest(t))
	setFault(answering(403, "", func(r *http.Request) bool { return r.URL.Path != "/api/v1/archive/a" }))
	_, err := open(t, where, options(t)).Stat(t.Context(), "a")
	is(t, "stat", err, vault.ErrNotFound)
}

func TestAThirdPartyVaultIdentifiesItselfByAnEmptyBatch(t *testing.T) {
	for _, c := range []struct {
		status     int
		body       string
		identified bool
	}{
		{200, `[]`, true},
		{200, `{"archived":[],"total":0}`, true},
		{422, `{"error":"the batch is empty"}`, true},
		{200, `{"status":"ok"}`, false},
		{200, ``, false},
		{400, `<html>Bad Request</html>`, false},
		{405, ``, false},
	} {
		batch := answering(c.status, c.body, func(r *http.Request) bool { return r.URL.Path == "/api/v1/archive/batch" })
		host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !batch(w, r) {
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(host.Close)
		if err := open(t, host.URL, options(t)).Delete(t.Context(), "a"); (err == nil) != c.identified {
			t.Errorf("batch response %d %s: delete returned %v", c.status, c.body, err)
		}
	}
}

func TestA404IsRepeatedAfterTheVaultIdentifiesItself(t *testing.T) {
	theirs := httptest.NewServer(&others{archives: map[string]map[string]any{}, batch: func([]string, []string) any { return []string{} }})
	t.Cleanup(theirs.Close)
	where, setFault := behindProxy(t, theirs.URL)
	v := open(t, where, options(t))
	id := store(t, v, seal(t, "a", "text"))
	var requests atomic.Int64
	setFault(answering(404, "", func(*http.Request) bool { return requests.Add(1) == 1 }))
	_, err := v.Stat(t.Context(), id)
	is(t, "stat", err, nil)
}

func TestAnUnmountedDirectoryDeletesNothing(t *testing.T) {
	local, served := t.TempDir(), t.TempDir()
	for dir, v := range map[string]vault.Vault{
		local:  open(t, "file://"+local, vault.Options{}),
		served: open(t, serve(t, served, inbound.Faults{}, vaultserver.Lies{}), withoutRetries(t)),
	} {
		store(t, v, seal(t, "a", "text"))
		if err := os.Rename(filepath.Join(dir, "archives"), filepath.Join(dir, "elsewhere")); err != nil {
			t.Fatal(err)
		}
		wantFailure(t, "delete", v.Delete(t.Context(), "a"))
	}
}

func withoutRetries(t *testing.T) vault.Options {
	o := options(t)
	o.HTTP.Retries = -1
	return o
}
