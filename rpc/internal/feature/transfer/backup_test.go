package transfer

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

func TestFullBackupsAreBounded(t *testing.T) {
	t.Parallel()
	b := &BackupService{Engine: txntest.New(t).Engine}
	// Each backup starts the next one while it sends its header.
	stream := &graphtest.Stream[pb.CreateBackupRequest, pb.CreateBackupResponse]{Ctx: t.Context()}
	stream.OnSend = func() error { return b.Create(&pb.CreateBackupRequest{}, stream) }
	if err := stream.OnSend(); !errors.Is(err, admission.ErrTooManySnapshots) || len(stream.Replies) != maxBackups {
		t.Errorf("after %d backups: %v", len(stream.Replies), err)
	}
	txntest.Must(graphtest.Collect(t.Context(), b.Create, &pb.CreateBackupRequest{}))(t)
}

func TestLocalBackupBehindTheLogIsRefused(t *testing.T) {
	t.Parallel()
	b := &BackupService{
		Engine: txntest.New(t).Engine, History: struct{ History }{}, // it is never read
		WaitLogApplied: func(context.Context) error { return context.DeadlineExceeded },
	}
	txntest.Must(graphtest.Collect(t.Context(), b.Create, &pb.CreateBackupRequest{}))(t) // a linearizable one needs only the read index
	local := txn.WithCall(t.Context(), &txn.Call{Tenant: graph.DefaultTenant, Consistency: txn.Local})
	_, fullErr := graphtest.Collect(local, b.Create, &pb.CreateBackupRequest{})
	_, incrementErr := graphtest.Collect(local, b.Follow, &pb.FollowBackupRequest{UntilNow: true})
	for _, err := range []error{fullErr, incrementErr} {
		if !errors.Is(err, graph.Precondition) || !strings.Contains(err.Error(), "cluster recover") {
			t.Errorf("got %v, want a refusal that names cluster recover", err)
		}
	}
}
