package fsm_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

func anAPIKey(id string) *logpb.Command {
	return &logpb.Command{Tenant: 1, Operation: &logpb.Command_CreateApiKey{CreateApiKey: &logpb.CreateAPIKey{Key: &logpb.APIKey{
		Name: id, Role: 2, Hash: bytes.Repeat([]byte{7}, 32), Description: "support bot", Expires: 4e18, CreatedBy: "static-01020304",
	}}}}
}

func revokeAPIKey(id string) *logpb.Command {
	return &logpb.Command{Tenant: 1, Operation: &logpb.Command_RevokeApiKey{RevokeApiKey: &logpb.RevokeAPIKey{Name: id}}}
}

func TestAPIKeyCommands(t *testing.T) {
	w := newWorld(t)
	w.must(raise(2))
	w.must(aTenant("acme"))
	w.must(anAPIKey("key-1"))
	if r := w.do(anAPIKey("key-1"))[0]; !errors.Is(r.Err, graph.Exists) {
		t.Errorf("a second key with the same id: %v", r.Err)
	}
	if r := w.do(ofTenant(goldenTenant, revokeAPIKey("key-1")))[0]; !errors.Is(r.Err, graph.NotFound) {
		t.Errorf("revocation by another tenant: %v", r.Err)
	}
	revokedAt := func() int64 {
		snap := w.m.Store().Snapshot()
		defer snap.Close()
		keys, err := snap.APIKeys()
		if err != nil || len(keys) != 1 {
			t.Fatalf("got %v, %v", keys, err)
		}
		return keys[0].Revoked
	}
	before := revokedAt()
	w.must(revokeAPIKey("key-1"))
	first := revokedAt()
	w.must(revokeAPIKey("key-1"))
	if second := revokedAt(); before != 0 || first == 0 || second != first {
		t.Errorf("revoked at %d, %d and %d: want never, then one time", before, first, second)
	}
}
