package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestMemberErrorKeepsItsCause(t *testing.T) {
	for _, tt := range []struct {
		err  error
		want string
	}{
		{memberError("n1", errors.New("no")), "no"},
		{memberError("n1", &cluster.Error{Kind: cluster.NoLeader, NotProposed: true}), "no leader"},
		{memberError("n1", context.DeadlineExceeded), "deadline"},
	} {
		if !strings.Contains(tt.err.Error(), tt.want) {
			t.Errorf("%v, want %q", tt.err, tt.want)
		}
	}
}

func TestATimeoutWithoutALeaderSaysSoInItsMetadata(t *testing.T) {
	cause := fmt.Errorf("%w: %w", cluster.ErrLeaderWait, context.DeadlineExceeded)
	err := LogError(&cluster.Error{Kind: cluster.Interrupted, Err: cause})
	extra, ok := errors.AsType[*txn.MetadataError](err)
	if !ok || extra.Metadata["waiting_for"] != "leader" || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %#v, want an exceeded deadline with waiting_for: leader", err)
	}
}
