package rpc

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func (r *rig) apply(c *logpb.Command) {
	r.t.Helper()
	if result := r.log.Apply(txntest.Must(fsm.EncodeCommand(c))(r.t)); result.Err != nil {
		r.t.Fatal(result.Err)
	}
}

func (r *rig) bootAt(level uint32) *rig {
	boot := &logpb.Bootstrap{ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: level}
	r.apply(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}})
	return r
}

func (r *rig) raise() {
	r.apply(&logpb.Command{Operation: &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: fsm.ServingLevel}}})
}

func (r *rig) createSession() error {
	_, _, err := enter(r.t.Context(), r.server, "CreateSession", r.server.graph.CreateSession, &pb.CreateSessionRequest{})
	return err
}

func TestBelowTheServingLevelOnlyOperationsReachTheirHandlers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newUnconnectedOn(t, fixture.NewBlankLog(t)).bootAt(fsm.ServingLevel - 1)
		handler := func(context.Context, any) (any, error) { return &pb.Session{}, nil }
		for method := range methodRoles {
			_, _, err := r.server.serveUnary(t.Context(), method, &pb.Session{}, handler)
			name := strings.TrimPrefix(method, ownServices)
			isOperation := strings.HasPrefix(name, "/grpc.") || strings.HasPrefix(name, "ClusterService/") || strings.HasPrefix(name, "BackupService/") ||
				name == "EncryptionService/Status" || name == "KeyService/WhoAmI" || name == "MemoryGraphService/Health"
			if isOperation {
				if err != nil {
					t.Errorf("%s: %v", name, err)
				}
				continue
			}
			info := fixture.InfoOf(err)
			isRetryable := status.Code(err) == codes.Unavailable && info.GetMetadata()["not_proposed"] == "true" && fixture.RetryOf(err) > 0
			if !isRetryable || info.GetReason() != "UPGRADE_INCOMPLETE" || !strings.Contains(err.Error(), "cluster finalize") {
				t.Errorf("%s: got %v with %v", name, err, info)
			}
		}
		if n := len(r.log.Applied); n != 1 {
			t.Errorf("the log has %d entries, want only the bootstrap", n)
		}
	})
}

func TestBelowTheServingLevelANodeIsNotReady(t *testing.T) {
	t.Parallel()
	r := newUnconnectedOn(t, fixture.NewBlankLog(t)).bootAt(1)
	probe := func() int {
		reply := httptest.NewRecorder()
		r.server.serveBalancerProbe(reply, httptest.NewRequest(http.MethodGet, "/v1/ready", nil))
		return reply.Code
	}
	if err := r.server.ready(); !errors.Is(err, txn.ErrUpgradeIncomplete) || probe() != http.StatusServiceUnavailable {
		t.Errorf("ready: %v; the probe answers %d", err, probe())
	}
	r.raise()
	if err := r.server.serving(); err != nil {
		t.Errorf("after the raise: %v", err)
	}
}

// A node that replays an old log passes through the old levels, so a call that arrived before the first entry waits too.
func TestACallWaitsForTheRaise(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newUnconnectedOn(t, fixture.NewBlankLog(t))
		results := make(chan error, 2)
		go func() { results <- r.createSession() }()
		synctest.Wait()
		r.bootAt(1)
		go func() { results <- r.createSession() }()
		time.Sleep(time.Second)
		if len(results) > 0 {
			t.Fatalf("a call returned before the raise: %v", <-results)
		}
		r.raise()
		if err := errors.Join(<-results, <-results); err != nil {
			t.Error(err)
		}
	})
}

// A member of level 1 cannot apply an audit record, and would stop.
func TestClusterCommandsAreAuditedOnlyAtLevelsWithAnAuditLog(t *testing.T) {
	t.Parallel()
	for level, audited := range map[uint32]bool{1: false, auditLogLevel: true} {
		r := newUnconnectedOn(t, fixture.NewBlankLog(t)).bootAt(level)
		c := newCall(graphgrpc.ClusterService_Remove_FullMethodName)
		c.Identity.CredentialID = "operator"
		if got := r.server.newAuditedCall(t.Context(), c, auditRepair).enabled(); got != audited {
			t.Errorf("level %d: audited is %v", level, got)
		}
	}
}
