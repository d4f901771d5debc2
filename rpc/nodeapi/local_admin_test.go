package nodeapi

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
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
