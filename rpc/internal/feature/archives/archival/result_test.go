package archival

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

type oneTenant struct{}

func (oneTenant) EachTenant(ctx context.Context, do func(context.Context) error) error {
	return do(ctx)
}

func TestAFailedSessionIsReportedAndRetriedEarlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
		defer cancel()
		var failedAt []time.Duration
		began := time.Now()
		runSweeps(ctx, jobs.Loop{Interval: time.Hour, Logger: hclog.NewNullLogger(), OnResult: func(err error) {
			if errors.Is(err, errNoVault) {
				failedAt = append(failedAt, time.Since(began))
			}
		}}, func() (error, error) {
			return sweepEach(ctx, oneTenant{}, func(context.Context) (error, error) { return nil, errNoVault })
		})
		if want := []time.Duration{time.Minute, 11 * time.Minute, 71 * time.Minute}; !slices.Equal(failedAt, want) {
			t.Errorf("failures at %v, want %v", failedAt, want)
		}
	})
}

func TestPausedArchiveDeletionIsNoFailure(t *testing.T) {
	paused := &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchivesKept}
	stopped, failure := sweepEach(t.Context(), oneTenant{}, func(context.Context) (error, error) { return paused, nil })
	if !errors.Is(stopped, paused) || failure != nil {
		t.Errorf("stopped by %v, with the failure %v", stopped, failure)
	}
}
