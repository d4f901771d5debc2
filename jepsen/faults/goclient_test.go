package faults_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	goclient "github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// once makes each call once with the Go client, which handles retries itself. Its errors are final.
type once struct {
	client *goclient.Client
	calls  atomic.Int64
}

func (o *once) Call(
	ctx context.Context, call func(context.Context, graphgrpc.MemoryGraphServiceClient) error,
) (client.Outcome, error) {
	o.calls.Add(1)
	began := time.Now()
	err := call(ctx, o.client.Graph())
	return client.Outcome{Began: began, Sent: began, Ended: time.Now(), Attempts: 1}, err
}

func (o *once) To(string) (graphgrpc.MemoryGraphServiceClient, error) { return o.client.Graph(), nil }

// No call of the Go client fails during a rolling restart, or when the leader is killed.
func TestTheGoClientNoticesNothing(t *testing.T) {
	f := formOf(t)
	for _, fault := range named(t, "rolling-restart", "leader-killed") {
		t.Run(fault.Name, func(t *testing.T) {
			f.parallel(t)
			made := &once{}
			r := rig(t, f, faults.Config{Needs: fault.Needs, Caller: func(addresses []string) (caller workload.Caller, err error) {
				made.client, err = goclient.Dial(addresses...)
				return made, err
			}})
			t.Cleanup(func() {
				if err := made.client.Close(); err != nil {
					t.Error(err)
				}
			})
			fault.Name += ", Go client"
			hurt(t, r, fault, 1)
			stop(t, r)
			if made.calls.Load() == 0 {
				t.Error("the Go client made no call")
			}
		})
	}
}
