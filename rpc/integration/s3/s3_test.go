package s3

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

func openAt(t *testing.T, path, secret string, service http.HandlerFunc) *Bucket {
	t.Helper()
	host := httptest.NewServer(service)
	t.Cleanup(host.Close)
	a := Access{Endpoint: host.URL + path, Credentials: func() (string, string, string) { return "id", secret, "token" }}
	b, err := Open(&url.URL{Scheme: "s3", Host: "bucket"}, a, outbound.Config{Name: "test"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = b.Close() })
	return b
}

// validSignature checks AWS Signature Version 4, independently of minio-go, for a request without a query.
func validSignature(r *http.Request, secret string) bool {
	m := regexp.MustCompile(`Credential=[^/]+/(\S+), ?SignedHeaders=(\S+), ?Signature=(\S+)`).FindStringSubmatch(r.Header.Get("Authorization"))
	if m == nil {
		return false
	}
	scope, names, signature := m[1], m[2], m[3]
	r.Header.Set("Host", r.Host)
	var headers strings.Builder
	for name := range strings.SplitSeq(names, ";") {
		fmt.Fprintf(&headers, "%s:%s\n", name, r.Header.Get(name))
	}
	canonical := []string{r.Method, r.URL.EscapedPath(), "", headers.String(), names, r.Header.Get("X-Amz-Content-Sha256")}
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", r.Header.Get("X-Amz-Date"), scope, sha256.Sum256([]byte(strings.Join(canonical, "\n"))))
	key := []byte("AWS4" + secret)
	for _, part := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}
	return hex.EncodeToString(key) == signature
}

func TestTheEndpointPathIsSentAndSigned(t *testing.T) {
	for path, want := range map[string]string{
		"":               "/bucket/a%20b%25",
		"/":              "/bucket/a%20b%25",
		"/bucket":        "/bucket/a%20b%25",
		"/storage/v1/s3": "/storage/v1/s3/bucket/a%20b%25",
		"/my%20s3/":      "/my%20s3/bucket/a%20b%25",
	} {
		b := openAt(t, path, "secret", func(_ http.ResponseWriter, r *http.Request) {
			if got := r.URL.EscapedPath(); got != want || !validSignature(r, "secret") || r.Header.Get("X-Amz-Security-Token") != "token" {
				t.Errorf("endpoint path %q: got %s with %v, want %s with a valid signature", path, got, r.Header, want)
			}
		})
		if err := b.Put(t.Context(), "a b%", strings.NewReader("text"), 4, minio.PutObjectOptions{}); err != nil {
			t.Errorf("endpoint path %q: %v", path, err)
		}
	}
}

func TestAListingCancelledBetweenPagesIsAnError(t *testing.T) {
	b := openAt(t, "", "secret", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>n</NextContinuationToken>`+
			`<Contents><Key>a</Key></Contents></ListBucketResult>`)
	})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var last minio.ObjectInfo
	for last = range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{}) {
		cancel()
	}
	if !errors.Is(last.Err, context.Canceled) {
		t.Errorf("the listing ended with %q, %v", last.Key, last.Err)
	}
}

func TestARefusedUnsignedRequestNamesTheMissingCredentials(t *testing.T) {
	b := openAt(t, "", "", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
	err := b.Put(t.Context(), "a", strings.NewReader("text"), 4, minio.PutObjectOptions{})
	if err == nil || !strings.Contains(err.Error(), "no AWS credentials") {
		t.Errorf("got %v", err)
	}
}

func TestNotImplementedDoesNotOpenTheCircuitBreaker(t *testing.T) {
	b := openAt(t, "", "secret", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNotImplemented) })
	for range 10 {
		if _, err := b.GetBucketVersioning(t.Context(), b.Name); minio.ToErrorResponse(err).StatusCode != http.StatusNotImplemented {
			t.Fatalf("got %v", err)
		}
	}
}
