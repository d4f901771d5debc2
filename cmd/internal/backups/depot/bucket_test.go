package depot

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

func inService(t *testing.T, path string, service http.Handler) *Depot {
	t.Helper()
	host := httptest.NewServer(service)
	t.Cleanup(host.Close)
	return open(t, "s3://backups/graph", s3.Access{
		Endpoint: host.URL + path, Credentials: func() (id, secret, token string) { return "tests", "canary", "" },
	})
}

func TestABucketWithObjectLockBelowAnEndpointPath(t *testing.T) {
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	fake := http.StripPrefix("/s3", gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	d := inService(t, "/s3", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && r.Header.Get("Content-MD5") == "" {
			t.Errorf("PUT %s has no Content-MD5", r.URL)
		}
		fake.ServeHTTP(w, r)
	}))
	name := nameOf(time.Unix(1e9, 0), ours, 1)
	write(t, d, name, "text") // a multipart upload
	if err := d.PutReceipt(t.Context(), "e", []byte("{}")); err != nil {
		t.Error(err)
	}
	if got := content(t, d, name); got != "text" {
		t.Errorf("got %q", got)
	}
}

func TestAProxyWithoutABackendIsNotAnEmptyRepository(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound} {
		d := inService(t, "", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "<html><body>default backend</body></html>")
		}))
		if receipts, err := d.Receipts(t.Context()); err == nil {
			t.Errorf("status %d: got %d receipts and no error", status, len(receipts))
		}
	}
}
