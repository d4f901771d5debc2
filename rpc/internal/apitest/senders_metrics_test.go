package apitest

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestRefusedRecordingIsCountedOnEveryWayIn(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	w.createTenant("shop", nil)
	revoked := w.newKey("shop", "writer")
	must[*pb.ApiKey](t)(w.keys().Revoke(w.withKey(staticKey), &pb.RevokeKeyRequest{Id: revoked.Id}))
	for _, key := range []string{revoked.Key, revoked.Key[:len(revoked.Key)-1] + "x"} {
		for _, path := range []string{"/v1/calls", "/v1/calls:batch", "/v1/traces", "/api/public/ingestion", "/v1/sessions"} {
			w.call("POST "+path, `{}`, "Authorization", "Bearer "+key).want(401)
		}
		if _, err := w.CreateSession(w.withKey(key), &pb.CreateSessionRequest{}); err == nil {
			t.Fatal("gRPC accepted the key")
		}
	}
	writer := w.newKey("shop", "writer").Key
	w.updateTenant(&pb.UpdateTenantRequest{Name: "shop", Quotas: &pb.TenantQuotas{StoredBytes: new(int64(1))}})
	w.call("POST /v1/calls:batch", `{"calls": [{"input": "q", "output": "r"}]}`, "Authorization", "Bearer "+writer).want(200)

	for series, want := range map[string]float64{"shop/KEY_REVOKED": 6, "/INVALID_CREDENTIAL": 6, "shop/QUOTA_STORED_BYTES": 1} {
		tenant, reason, _ := strings.Cut(series, "/")
		if got := w.metric("memory_graph_recording_refusals_total", "tenant", tenant, "reason", reason); got != want {
			t.Errorf("%s: got %v, want %v", series, got, want)
		}
	}
	w.call("GET /v1/senders", "", "Authorization", "Bearer "+writer).want(200, "refused_revoked_key", revoked.Id)
	w.wantSenders()

	const deleted graph.Tenant = 99
	w.server.Refusals.Count(deleted, "ROLE_REQUIRED")
	w.server.Refusals.Count(graph.DefaultTenant, "NOT_FOUND")
	for _, reason := range []string{"ROLE_REQUIRED", "NOT_FOUND"} {
		if got := w.metric("memory_graph_recording_refusals_total", "reason", reason); got != 0 {
			t.Errorf("%s: got %v, want no series for a deleted tenant or an ordinary error", reason, got)
		}
	}
}

// useExpiringKey creates a key and makes one call with it.
func (r *rig) useExpiringKey(tenant string, life time.Duration) (id string, expires time.Time) {
	r.t.Helper()
	expires = time.Now().Add(life)
	req := &pb.CreateKeyRequest{Tenant: tenant, Role: "writer", ExpiresAt: timestamppb.New(expires)}
	created := must[*pb.CreateKeyResponse](r.t)(r.keys().Create(r.withKey(staticKey), req))
	must[*pb.Session](r.t)(r.CreateSession(r.withKey(created.Key), &pb.CreateSessionRequest{}))
	return created.Id, expires
}

func TestEachTenantExportsOnlyItsNextKeyExpiry(t *testing.T) {
	t.Parallel()
	const gauge = "memory_graph_key_expiry_timestamp_seconds"
	r := start(t)
	r.createTenant("shop", nil)
	later, _ := r.useExpiringKey("shop", 48*time.Hour)
	next, expires := r.useExpiringKey("shop", 24*time.Hour)
	if got := r.metric(gauge, "tenant", "shop", "key", next); got != float64(expires.Unix()) {
		t.Errorf("got %v, want %d", got, expires.Unix())
	}
	if got := r.metric(gauge, "key", later); got != 0 {
		t.Errorf("the later key has a series too: %v", got)
	}
}
