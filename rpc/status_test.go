package rpc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// The peer port has no request chain, so its service maps errors itself.
func TestThePeerPortMapsErrorsToStatuses(t *testing.T) {
	t.Parallel()
	fake := &fixture.Cluster{Err: &MemberError{Reason: ReasonQuorum, NodeID: "n1", Err: errors.New("two of three are down")}}
	service := PeerClusterService(fake)
	calls := map[string]func() error{
		"remove": func() error {
			_, err := service.Remove(t.Context(), &pb.ClusterRemoveRequest{NodeId: "n1"})
			return err
		},
		"promote": func() error {
			_, err := service.Promote(t.Context(), &pb.ClusterPromoteRequest{NodeId: "n1"})
			return err
		},
		"demote": func() error {
			_, err := service.Demote(t.Context(), &pb.ClusterDemoteRequest{NodeId: "n1"})
			return err
		},
		"transfer": func() error {
			_, err := service.TransferLeader(t.Context(), &pb.ClusterTransferLeaderRequest{})
			return err
		},
		"snapshot": func() error { _, err := service.Snapshot(t.Context(), &pb.ClusterSnapshotRequest{}); return err },
		"digest":   func() error { _, err := service.Digest(t.Context(), &pb.ClusterDigestRequest{}); return err },
		"finalize": func() error { _, err := service.Finalize(t.Context(), &pb.ClusterFinalizeRequest{}); return err },
		"jobs":     func() error { _, err := service.Jobs(t.Context(), &pb.ClusterJobsRequest{}); return err },
		"job": func() error {
			_, err := service.SetJob(t.Context(), &pb.ClusterSetJobRequest{Name: "a", Mode: pb.ClusterJob_MODE_OFF})
			return err
		},
	}
	for name, call := range calls {
		err := call()
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "two of three are down") {
			t.Errorf("%s: %v", name, err)
		}
		// An error from another node reaches the caller unchanged.
		if st, _ := toStatus(err); st.Error() != err.Error() {
			t.Errorf("%s: became %v", name, st)
		}
	}
}

func TestEveryKindHasACode(t *testing.T) {
	t.Parallel()
	want := map[graph.Kind]codes.Code{
		graph.NotFound: codes.NotFound, graph.Invalid: codes.InvalidArgument, graph.Exists: codes.AlreadyExists,
		graph.Precondition: codes.FailedPrecondition, graph.Stale: codes.Aborted, graph.Exhausted: codes.ResourceExhausted,
		graph.OutOfRange: codes.OutOfRange,
	}
	for k := graph.Kind(1); !strings.HasPrefix(k.Error(), "kind "); k++ {
		st, corrupt := toStatus(fmt.Errorf("wrapped: %w", &graph.Error{Kind: k, Message: "m"}))
		if got := status.Code(st); got != want[k] || corrupt {
			t.Errorf("%v becomes %v, want %v", k, got, want[k])
		}
	}
	if len(want) != 7 {
		t.Error("a kind is missing above")
	}
	defer func() {
		if recover() == nil {
			t.Error("an unknown kind has a code")
		}
	}()
	kindRow(99)
}

func TestErrorsThatAreNoRefusals(t *testing.T) {
	t.Parallel()
	bad := errors.New("boom")
	for _, c := range []struct {
		err     error
		code    codes.Code
		retry   time.Duration
		reason  string
		not     string
		damaged bool
	}{
		{&LogError{Kind: NoLeader, NotProposed: true, Err: bad}, codes.Unavailable, time.Second, "NO_LEADER", "true", false},
		{&LogError{Kind: Overloaded, NotProposed: true, RetryAfter: 5 * time.Second, Err: bad}, codes.ResourceExhausted, 5 * time.Second, "OVERLOADED", "true", false},
		{&LogError{Kind: DiskReserve, NotProposed: true, Err: bad}, codes.ResourceExhausted, 30 * time.Second, "DISK_RESERVE", "true", false},
		{&LogError{Kind: Quarantined, NotProposed: true, Err: bad}, codes.Unavailable, time.Second, "NODE_QUARANTINED", "true", false},
		{&LogError{Kind: Removed, NotProposed: true, Err: bad}, codes.Unavailable, time.Second, "NODE_REMOVED", "true", false},
		{&LogError{Kind: ClusterMismatch, NotProposed: true, Err: bad}, codes.Unavailable, time.Second, "CLUSTER_MISMATCH", "true", false},
		{&LogError{Kind: Stopping, Err: bad}, codes.Unavailable, time.Second, "STOPPING", "false", false},
		{&LogError{Kind: Interrupted, Err: context.DeadlineExceeded}, codes.DeadlineExceeded, 0, "DEADLINE_EXCEEDED", "false", false},
		{context.Canceled, codes.Canceled, 0, "CANCELLED", "", false},
		{fmt.Errorf("x: %w", context.DeadlineExceeded), codes.DeadlineExceeded, 0, "DEADLINE_EXCEEDED", "", false},
		{store.ErrClosed, codes.Unavailable, time.Second, "STOPPING", "", false},
		{fmt.Errorf("x: %w", store.ErrDamaged), codes.DataLoss, 0, "DATA_LOSS", "", true},
		{fixture.ErrDisk, codes.DataLoss, 0, "DATA_LOSS", "", true},
		{errStalled, codes.ResourceExhausted, 0, "READ_TOO_SLOWLY", "", false},
		{fmt.Errorf("x: %w", panics.ErrPanic), codes.Internal, 0, "INTERNAL", "", false},
		{status.Error(codes.Unimplemented, "x"), codes.Unimplemented, 0, "", "", false},
	} {
		st, corrupt := toStatus(c.err)
		info := fixture.InfoOf(st)
		if status.Code(st) != c.code || fixture.RetryOf(st) != c.retry || info.Reason != c.reason || info.Metadata["not_proposed"] != c.not || corrupt != c.damaged {
			t.Errorf("%v becomes %v, retry %v, info %v, damaged %v", c.err, st, fixture.RetryOf(st), info, corrupt)
		}
		if strings.Contains(st.Error(), "interrupted") || c.not == "false" && info.Reason == "DEADLINE_EXCEEDED" && !strings.Contains(st.Error(), "may have taken effect") {
			t.Errorf("%v does not say what became of the write", st)
		}
		if strings.Contains(st.Error(), "/dev/") {
			t.Errorf("%v tells what the disk said", st)
		}
	}
	if st, _ := toStatus(nil); st != nil {
		t.Error("no error becomes one")
	}
	long, _ := toStatus(&graph.Error{Kind: graph.Invalid, Field: strings.Repeat("f", 9000), Message: strings.Repeat("é", 9000)})
	if n := len(status.Convert(long).Message()); n > maxMessageBytes+4 {
		t.Errorf("a message of %d bytes is sent", n)
	}
}

func TestRetryUntilLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newUnconnected(t, func(c *Config) { c.LeaderTimeout = 30 * time.Millisecond })
		slow := func(ctx context.Context) error {
			<-ctx.Done()
			return &LogError{Kind: Interrupted, NotProposed: true, Err: ctx.Err()}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var log *LogError
		if err := r.server.engine.RetryUntilLeader(ctx, slow); !errors.As(err, &log) || log.Kind != Interrupted || !errors.Is(err, context.DeadlineExceeded) || !log.NotProposed {
			t.Errorf("a slow log that is led: %v", err)
		}
		lags := fmt.Errorf("n3 lags by 5 entries: %w", context.DeadlineExceeded)
		err := r.server.engine.RetryUntilLeader(ctx, func(context.Context) error { return &LogError{Kind: Interrupted, NotProposed: true, Err: lags} })
		if st, _ := toStatus(err); !strings.HasSuffix(status.Convert(st).Message(), "nothing has changed (n3 lags by 5 entries)") {
			t.Errorf("a node that lags: %v", st)
		}
		r.log.Set(func() { r.log.NotReady = errors.New("no leader") })
		tries := 0
		err = r.server.engine.RetryUntilLeader(t.Context(), func(ctx context.Context) error {
			if tries++; tries == 1 {
				return &LogError{Kind: NoLeader, Err: errors.New("leadership lost")}
			}
			return slow(ctx)
		})
		if !errors.As(err, &log) || log.Kind != NoLeader || log.NotProposed || tries != 2 {
			t.Errorf("a log without a leader, after %d tries: %v", tries, err)
		}
		tries = 0
		err = r.server.engine.RetryUntilLeader(t.Context(), func(context.Context) error {
			tries++
			return &LogError{Kind: Interrupted, Err: fmt.Errorf("lost track: %w", context.DeadlineExceeded)}
		})
		if code := status.Code(func() error { st, _ := toStatus(err); return st }()); tries != 1 || code != codes.DeadlineExceeded {
			t.Errorf("a command that may not be sent again, after %d tries: %v", tries, err)
		}
		r.log.Set(func() { r.log.NotReady = nil })
		tries = 0
		err = r.server.engine.RetryUntilLeader(t.Context(), func(context.Context) error {
			if tries++; tries == 1 {
				return &LogError{Kind: Interrupted, NotProposed: true, Err: errors.New("the leader says: too late")}
			}
			return nil
		})
		if err != nil || tries != 2 {
			t.Errorf("a leader whose clock is a little faster, after %d tries: %v", tries, err)
		}
		full := &LogError{Kind: Overloaded, NotProposed: true, RetryAfter: time.Minute, Err: errors.New("full")}
		if err := r.server.engine.RetryUntilLeader(t.Context(), func(context.Context) error { return full }); !errors.As(err, &log) || *log != *full {
			t.Errorf("a full log: %v", err)
		}
		if err := r.server.engine.RetryUntilLeader(t.Context(), func(context.Context) error { return fixture.ErrDisk }); !errors.Is(err, fixture.ErrDisk) {
			t.Errorf("another error: %v", err)
		}
	})
}
