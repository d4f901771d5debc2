package apitest

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func TestKeyIsShownOnceAndStoredAsAHash(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	ctx := r.withKey(staticKey, keyIdempotency, "same")
	req := &pb.CreateKeyRequest{Role: "Writer", Description: "support bot"}
	key := must[*pb.CreateKeyResponse](t)(r.keys().Create(ctx, req))
	again := must[*pb.CreateKeyResponse](t)(r.keys().Create(ctx, req))
	for _, k := range []*pb.CreateKeyResponse{key, again} { // a retry must not return a key that does not work
		who := must[*pb.WhoAmIResponse](t)(r.keys().WhoAmI(r.withKey(k.Key), &pb.WhoAmIRequest{}))
		if who.CredentialId != k.Id || who.Role != "writer" || who.Tenant != "default" || !who.CredentialsRequired {
			t.Errorf("got %v for key %s", who, k.Id)
		}
	}
	list := must[*pb.ListKeysResponse](t)(r.keys().List(ctx, &pb.ListKeysRequest{}))
	if k := list.Keys[0]; len(list.Keys) != 2 || k.Id != key.Id || k.State != "active" || k.Description != "support bot" || !strings.HasPrefix(k.CreatedBy, "static-") {
		t.Errorf("got %v", list)
	}
	secret := key.Key[len(key.Key)-32:]
	r.log.Set(func() {
		for _, e := range r.log.Applied {
			if bytes.Contains(e.Data, []byte(secret)) || bytes.Contains(e.Data, []byte(staticKey)) {
				t.Errorf("log entry %d holds a key", e.Index)
			}
		}
	})
	_, err := r.keys().Revoke(ctx, &pb.RevokeKeyRequest{Id: key.Key})
	if fixture.RefusedWith(t, err, codes.InvalidArgument, "", "id"); strings.Contains(err.Error(), secret) {
		t.Error("the error repeats a key that was given in place of its id")
	}
}

func TestAdminCannotReachOperatorKeys(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	operator, admin := r.newKey("", "operator"), r.withKey(r.newKey("", "admin").Key)
	_, err := r.keys().Create(admin, &pb.CreateKeyRequest{Role: "operator"})
	fixture.RefusedWith(t, err, codes.PermissionDenied, "", "")
	_, err = r.keys().Revoke(admin, &pb.RevokeKeyRequest{Id: operator.Id})
	fixture.RefusedWith(t, err, codes.NotFound, "API key not found: "+operator.Id, "")
	if list := must[*pb.ListKeysResponse](t)(r.keys().List(admin, &pb.ListKeysRequest{})); len(list.Keys) != 1 || list.Keys[0].Role != "admin" {
		t.Errorf("an admin sees %v", list)
	}
}

func TestRevocationEndsOpenStreams(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	operator := r.withKey(staticKey)
	for _, writeAfterwards := range []bool{true, false} {
		key := r.newKey("", "writer")
		events, err := r.StreamEvents(r.withKey(key.Key), &pb.StreamEventsRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := events.Header(); err != nil {
			t.Fatal(err)
		}
		must[*pb.Session](t)(r.CreateSession(operator, &pb.CreateSessionRequest{}))
		must[*pb.Event](t)(events.Recv())
		revoked := must[*pb.ApiKey](t)(r.keys().Revoke(operator, &pb.RevokeKeyRequest{Id: key.Id}))
		if revoked.State != "revoked" {
			t.Errorf("state is %q", revoked.State)
		}
		late := ""
		if writeAfterwards {
			late = must[*pb.Session](t)(r.CreateSession(operator, &pb.CreateSessionRequest{})).Id
		}
		for err == nil {
			var e *pb.Event
			if e, err = events.Recv(); late != "" && strings.Contains(e.String(), late) {
				t.Errorf("an event from after the revocation was delivered: %v", e)
			}
		}
		if status.Code(err) != codes.Unauthenticated || !strings.Contains(fixture.InfoOf(err).Metadata["cause"], "revoked") {
			t.Errorf("the stream ended with %v", err)
		}
	}
}

func TestRevocationEndsAnImport(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	key := r.newKey("", "admin")
	stream, err := r.transfer.Import(r.withKey(key.Key))
	if err != nil {
		t.Fatal(err)
	}
	must[*pb.ApiKey](t)(r.keys().Revoke(r.withKey(staticKey), &pb.RevokeKeyRequest{Id: key.Id}))
	_ = stream.Send(&pb.ImportRequest{Nodes: []*pb.Node{{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "a"}}}}})
	_, err = stream.CloseAndRecv()
	fixture.RefusedWith(t, err, codes.Unauthenticated, "Invalid API key", "")
}
