package vault_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

func s3Error(code string) string {
	return "<Error><Code>" + code + "</Code><Message>" + code + "</Message></Error>"
}

// faultyS3 is a fakeS3 that gives the faults a chance to answer first.
func faultyS3(t *testing.T, faults ...proxyFault) string {
	return guardedS3(t, func(w http.ResponseWriter, r *http.Request) bool {
		for _, answered := range faults {
			if answered(w, r) {
				return false
			}
		}
		return true
	})
}

func hasQuery(name string) func(*http.Request) bool {
	return func(r *http.Request) bool { return r.URL.Query().Has(name) }
}

func isConditional(r *http.Request) bool {
	return r.Method == http.MethodPut && r.Header.Get("If-Match")+r.Header.Get("If-None-Match") != ""
}

// bucketListing returns the fake's listing of all objects.
func bucketListing(t *testing.T, endpoint string) string {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, endpoint+"/archives", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestS3ServicesWithRestrictions(t *testing.T) {
	for service, faults := range map[string][]proxyFault{
		"Object Lock": {answering(400, s3Error("InvalidRequest"), func(r *http.Request) bool {
			return r.Method == http.MethodPut && r.Header.Get("Content-MD5") == ""
		})},
		"Cloudflare R2": {
			answering(501, s3Error("NotImplemented"), hasQuery("versions")),
			answering(501, s3Error("NotImplemented"), hasQuery("versioning")),
		},
		"Backblaze B2": {answering(501, s3Error("NotImplemented"), isConditional)},
		"no quoted ETags": {answering(412, s3Error("PreconditionFailed"), func(r *http.Request) bool {
			return strings.HasPrefix(r.Header.Get("If-Match"), `"`)
		})},
	} {
		t.Run(service, func(t *testing.T) {
			for _, claim := range []func(*testing.T, vault.Vault){twiceIsOnce, deletedIsGone, keyIsReplaced, holdKeeps, manyAtOnce} {
				claim(t, inBucket(t, faultyS3(t, faults...)))
			}
			endpoint := faultyS3(t, faults...)
			v := inBucket(t, endpoint)
			store(t, v, seal(t, "a", "text"))
			is(t, "delete", v.Delete(t.Context(), "a"), nil)
			if left := bucketListing(t, endpoint); strings.Contains(left, "<Key>") {
				t.Errorf("objects remain: %s", left)
			}
		})
	}
}

func TestWithoutConditionalWritesAnExistingRecordIsKept(t *testing.T) {
	var racer atomic.Pointer[vault.Vault]
	winner := seal(t, "a", "first")
	endpoint := faultyS3(t, answering(501, s3Error("NotImplemented"), func(r *http.Request) bool {
		if !isConditional(r) {
			return false
		}
		if other := racer.Swap(nil); other != nil {
			_, err := (*other).Store(t.Context(), winner)
			is(t, "the other node's store", err, nil)
		}
		return true
	}))
	v, other := inBucket(t, endpoint), inBucket(t, endpoint)
	racer.Store(&other)
	_, err := v.Store(t.Context(), seal(t, "a", "second"))
	is(t, "store", err, vault.ErrConflict)
	holds(t, v, "a", winner, "first")
}

func TestVersionsThatCannotBeListedAreNotErased(t *testing.T) {
	v := inBucket(t, faultyS3(t,
		answering(501, s3Error("NotImplemented"), hasQuery("versions")),
		answering(200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>", hasQuery("versioning")),
	))
	store(t, v, seal(t, "a", "text"))
	wantFailure(t, "delete", v.Delete(t.Context(), "a"))
}

func TestALockedVersionFailsDeletionUntilTheLockEnds(t *testing.T) {
	var expired atomic.Bool
	endpoint := faultyS3(t, answering(403, s3Error("AccessDenied"), func(r *http.Request) bool {
		return r.Method == http.MethodDelete && strings.Contains(r.URL.Path, "/payloads/") && !expired.Load()
	}))
	v := inBucket(t, endpoint)
	store(t, v, seal(t, "a", "text"))
	for range 2 { // the second attempt finds no record
		if err := v.Delete(t.Context(), "a"); err == nil || !strings.Contains(err.Error(), "Object Lock") {
			t.Errorf("got %v, want an error that names Object Lock", err)
		}
	}
	expired.Store(true)
	is(t, "delete", v.Delete(t.Context(), "a"), nil)
	if left := bucketListing(t, endpoint); strings.Contains(left, "<Key>") {
		t.Errorf("objects remain: %s", left)
	}
}

func TestACancelledListingIsAnError(t *testing.T) {
	v := inBucket(t, fakeS3(t))
	store(t, v, seal(t, "a", "text"))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var last error
	for _, last = range v.List(ctx) {
	}
	if !errors.Is(last, context.Canceled) {
		t.Errorf("the listing ended with %v", last)
	}
}

func TestOnlyColdStorageMakesAPayloadUnsupported(t *testing.T) {
	for code, want := range map[string]bool{"InvalidObjectState": true, "AccessDenied": false} {
		v := inBucket(t, faultyS3(t, answering(403, s3Error(code), func(r *http.Request) bool {
			return r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/payloads/")
		})))
		store(t, v, seal(t, "a", "text"))
		if _, _, err := v.Open(t.Context(), "a"); err == nil || errors.Is(err, errors.ErrUnsupported) != want {
			t.Errorf("%s: %v", code, err)
		}
	}
}
