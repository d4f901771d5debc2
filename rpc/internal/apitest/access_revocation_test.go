package apitest

import (
	"context"
	"errors"
	"regexp"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// missRevocation makes the node one that was away, and that applies the revocation of a key when it next uses the log.
func (r *rig) missRevocation(id string) {
	revoke := &logpb.Command{
		Operation: &logpb.Command_RevokeApiKey{RevokeApiKey: &logpb.RevokeAPIKey{Name: id}},
	}
	r.log.Set(func() {
		r.log.Away = true
		r.log.Fault = func() error {
			r.log.Away = false
			r.log.Fault = nil
			commitLocked(r.t, r.log, revoke)
			return nil
		}
	})
}

func TestMissedRevocationOnEveryProtocol(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		line, body string
		status     int
	}{
		{"GET /v1/sessions", "", 401},
		{"POST /v1/calls", `{"input":"a","output":"b"}`, 401},
		{"POST /v1/traces", "{}", 401},
		{"GET /api/public/traces", "", 401},
		{"POST /api/public/ingestion", `{"batch":[{"id":"e","type":"trace-create","body":{"id":"t"}}]}`, 401},
		{"POST /api/public/ingestion", `{"batch":[{"id":"e","type":"score-create","body":{"traceId":"t","name":"n","value":1}}]}`, 207},
		{"POST /mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"read_graph","arguments":{}}}`, 200},
	} {
		t.Run(c.line, func(t *testing.T) {
			r := start(t, requireKeys)
			key := r.newKey("", "writer")
			r.missRevocation(key.Id)
			r.web(nil).call(c.line, c.body, "Authorization", "Bearer "+key.Key,
				"Content-Type", "application/json", "Accept", "application/json, text/event-stream").want(c.status, "Invalid API key")
		})
	}
	t.Run("console", func(t *testing.T) {
		r := start(t, requireKeys)
		key := r.newKey("", "reader")
		w := r.browser()
		w.signIn(key.Key, "").want(200, "Signed in as reader")
		r.missRevocation(key.Id)
		w.page("", "expired or was revoked")
	})
	t.Run("gRPC", func(t *testing.T) {
		r := start(t, requireKeys)
		key := r.newKey("", "writer")
		r.missRevocation(key.Id)
		if _, err := r.CreateSession(r.withKey(key.Key), &pb.CreateSessionRequest{}); status.Code(err) != codes.Unauthenticated {
			t.Errorf("got %v", err)
		}
	})
}

func TestWhichCallsWaitForAMissedRevocation(t *testing.T) {
	t.Parallel()
	exempt := regexp.MustCompile(`^/grpc\.|/(Health|WhoAmI|Reload|Key)$|(Encryption|Registry)Service|` +
		`ClusterService/(Status|Members|Remove|Promote|Demote|TransferLeader|Snapshot|Compact|Digest|Debug|Jobs)`)
	r := start(t, requireKeys)
	key := r.newKey("", "operator").Key
	r = startOn(t, r.log, requireKeys)
	r.server.Intercept("stop", "revocation", func(context.Context, *txn.Call, func() error) error { return status.Error(codes.Aborted, "passed") })
	r.log.Set(func() { r.log.Fault = func() error { return txn.ErrStopping } })
	methods := r.servedMethods()
	check := func(name, key, consistency string, away, waits bool) {
		t.Helper()
		r.log.Set(func() { r.log.Away = away })
		want := codes.Aborted
		if waits {
			want = codes.Unavailable
		}
		m := methods[name]
		_, err := r.invokeAny(r.withKey(key, "memory-graph-consistency", consistency), name, m, dynamicpb.NewMessage(m.Input()))
		if status.Code(err) != want {
			t.Errorf("%s, %s, away %v: got %v, want %v", name, consistency, away, err, want)
		}
	}
	for name := range methods {
		check(name, key, "linearizable", true, !exempt.MatchString(name))
		check(name, key, "linearizable", false, false)
		check(name, staticKey, "linearizable", true, false)
	}
	check(ownServices+"MemoryGraphService/Query", key, "local", true, false)
	check(ownServices+"MemoryGraphService/Query", key, "bounded", true, false)
	check(ownServices+"BackupService/Create", key, "local", true, false)
	check(ownServices+"CallService/RecordCall", key, "local", true, true)
	check(ownServices+"KeyService/Create", key, "local", true, true)
}

func TestRevocationCheckWithoutALeaderFailsLikeTheWrite(t *testing.T) {
	t.Parallel()
	first := start(t, requireKeys)
	key := first.newKey("", "writer").Key
	r := startOn(t, first.log, requireKeys, func(c *rpc.Config) { c.LeaderTimeout = time.Millisecond })
	r.log.Set(func() {
		r.log.Away = true
		r.log.Fault = func() error {
			return &rpc.LogError{Kind: rpc.NoLeader, NotProposed: true, Err: errors.New("no leader")}
		}
	})
	_, got := r.CreateSession(r.withKey(key), &pb.CreateSessionRequest{})
	_, want := r.CreateSession(r.withKey(staticKey), &pb.CreateSessionRequest{})
	if status.Code(got) != codes.Unavailable || !proto.Equal(fixture.InfoOf(got), fixture.InfoOf(want)) {
		t.Errorf("got %v, want %v", got, want)
	}
}
