package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

func TestALeaderServesWhileItsDutyPanics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := start(t, testConfig(t))
		var failures atomic.Int64
		runner := jobs.New(jobs.Config{
			Machine: n.Machine(), LeadingTerm: n.LeadingTerm, Logger: hclog.NewNullLogger(),
			Duties: []jobs.Duty{{Name: jobs.Alerts, Run: func(context.Context) { panic("planted") }}},
			OnResult: func(job string, err error) {
				if job == jobs.Alerts && errors.Is(err, panics.ErrPanic) {
					failures.Add(1)
				}
			},
		})
		propose(t, n, createSession(t, sessionID(0)))
		term, _ := n.LeadingTerm()
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { runner.Run(ctx) })
		defer running.Wait()
		defer stop()
		time.Sleep(10 * time.Second)
		propose(t, n, createSession(t, sessionID(1)))
		if now, _ := n.LeadingTerm(); failures.Load() != 4 || now != term {
			t.Errorf("%d failures in term %d, want 4 in term %d", failures.Load(), now, term)
		}
		_, err := n.recoverPeerCall(ctx, nil, nil, func(context.Context, any) (any, error) { panic("planted") })
		if grpcstatus.Code(err) != codes.Internal {
			t.Errorf("a member's call that panics got %v", err)
		}
	})
}
