package vault_test

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

func listPrefixes(t *testing.T, v vault.Vault, prefixes ...string) (ids []string) {
	t.Helper()
	for id, err := range vault.ListPrefixes(t.Context(), v, prefixes) {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

func TestABucketListsByPrefix(t *testing.T) {
	first, second := inBucket(t, fakeS3(t)), inBucket(t, fakeS3(t))
	for _, id := range []string{"a-1", "a-Encoded", "ab-1", "t2.a-1", "c-1"} {
		store(t, first, seal(t, id, "text"))
	}
	for _, id := range []string{"a-2", "d-1"} {
		store(t, second, seal(t, id, "text"))
	}
	if got := listPrefixes(t, first, "a-", "c-"); !slices.Equal(got, []string{"a-1", "a-Encoded", "c-1"}) {
		t.Errorf("one bucket: %v", got)
	}
	if got := listPrefixes(t, vault.Failover(first, second), "a-"); !slices.Equal(got, []string{"a-1", "a-2", "a-Encoded"}) {
		t.Errorf("two buckets: %v", got)
	}
	folder := directory(t)
	store(t, folder, seal(t, "d-2", "text"))
	if got := listPrefixes(t, vault.Failover(folder, second), "d-"); !slices.Equal(got, []string{"d-1", "d-2"}) {
		t.Errorf("a directory and a bucket: %v", got)
	}
}

// The policy is a legal hold, so that a deletion shows whether an archive is under it.
func TestAnUploadCarriesItsPolicy(t *testing.T) {
	for kind, v := range map[string]vault.Vault{
		"directory": directory(t), "s3": inBucket(t, fakeS3(t)), "failover": vault.Failover(directory(t), remote(t)),
	} {
		hold, err := v.CreatePolicy(t.Context(), vault.Policy{PolicyID: "hold", ComplianceLevel: "standard", LegalHold: true})
		if err != nil {
			t.Fatal(err)
		}
		store(t, v, seal(t, "earlier", "text"))
		for _, c := range []struct {
			id, policy string
			held       bool
		}{{"new", hold, true}, {"new", hold, true}, {"earlier", hold, false}, {"other", "missing", false}} {
			id, applied, err := vault.StoreWithPolicy(t.Context(), v, seal(t, c.id, "text"), c.policy)
			if err != nil || applied != c.held {
				t.Errorf("%s, %v: applied %v, %v", kind, c, applied, err)
			}
			if err := v.Delete(t.Context(), id); errors.Is(err, vault.ErrHeld) != c.held || !c.held && err != nil {
				t.Errorf("%s, %v: the deletion returns %v", kind, c, err)
			}
		}
	}
}

func TestUploadsCheckTheirPolicyOnceAMinute(t *testing.T) {
	var reads atomic.Int64
	endpoint := watchedS3(t, func(r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "policies/") {
			reads.Add(1)
		}
	})
	now := time.Now()
	v := open(t, "s3://archives", vault.Options{
		S3: vault.S3{Endpoint: endpoint, Credentials: credentials}, Now: func() time.Time { return now },
	})
	policy, err := v.CreatePolicy(t.Context(), vault.Policy{PolicyID: "year", ComplianceLevel: "standard"})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"a", "b", "c", "d"} {
		if _, applied, err := vault.StoreWithPolicy(t.Context(), v, seal(t, id, "text"), policy); err != nil || !applied {
			t.Fatalf("applied %v, %v", applied, err)
		}
		now = now.Add(25 * time.Second)
	}
	if reads.Load() != 2 {
		t.Errorf("the policy was read %d times", reads.Load())
	}
}

// The second deletion runs inside a request of the first, and would never end under a lock of the whole vault.
func TestChangesOfTwoArchivesOverlap(t *testing.T) {
	var v vault.Vault
	var ready atomic.Bool
	v = inBucket(t, watchedS3(t, func(r *http.Request) {
		if r.Method == http.MethodDelete && ready.CompareAndSwap(true, false) {
			if err := v.Delete(t.Context(), "b"); err != nil {
				t.Error(err)
			}
		}
	}))
	store(t, v, seal(t, "a", "text"))
	store(t, v, seal(t, "b", "text"))
	ready.Store(true)
	if err := v.Delete(t.Context(), "a"); err != nil || len(list(t, v)) != 0 {
		t.Errorf("%v, and the vault has %v", err, list(t, v))
	}
}
