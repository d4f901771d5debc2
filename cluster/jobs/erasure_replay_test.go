package jobs

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

func TestNothingRunsBeforeTheErasureReplay(t *testing.T) {
	for _, end := range []string{"the replay succeeds", "an operator turns it off"} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var delivered notes
				var readable, dutyRan atomic.Bool
				w := newTown(t, 1, func(_ int, events []Event) error { delivered.take(events); return nil }, "feed")
				m := w.members[0]
				m.config.Duties = []Duty{{Name: "backups", Run: func(context.Context) { dutyRan.Store(true) }}}
				m.config.ReplayErasures = func(context.Context) error {
					if !readable.Load() {
						return errors.New("the repository is not mounted")
					}
					return nil
				}
				w.write(0)
				w.apply(&logpb.Command{Operation: &logpb.Command_SetJob{SetJob: &logpb.SetJob{State: DutyState(ErasureReplay, logpb.JobMode_JOB_MODE_RUNNING)}}})
				m.lead(1)
				time.Sleep(time.Minute)
				if len(delivered.taken()) > 0 || dutyRan.Load() {
					t.Fatalf("before the replay: delivered %q, duty ran: %v", delivered.taken(), dutyRan.Load())
				}
				if end == "the replay succeeds" {
					readable.Store(true)
				} else if err := m.SetMode(t.Context(), ErasureReplay, logpb.JobMode_JOB_MODE_OFF, false); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Minute)
				if len(delivered.taken()) != 1 || !dutyRan.Load() || ErasureReplayPending(m.machine.Store()) {
					t.Errorf("afterwards: delivered %q, duty ran: %v", delivered.taken(), dutyRan.Load())
				}
				if err := m.SetMode(t.Context(), ErasureReplay, logpb.JobMode_JOB_MODE_RUNNING, false); !errors.Is(err, graph.Invalid) {
					t.Errorf("resuming the replay: %v", err)
				}
			})
		})
	}
}

func TestNothingRunsBelowTheServingLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delivered notes
		var dutyRan atomic.Bool
		w := newTownAt(t, fsm.ServingLevel-1, 1, func(_ int, events []Event) error { delivered.take(events); return nil }, "feed")
		m := w.members[0]
		m.config.Duties = []Duty{{Name: "retention", Run: func(context.Context) { dutyRan.Store(true) }}}
		w.write(0)
		m.lead(1)
		time.Sleep(time.Minute)
		if len(delivered.taken()) > 0 || dutyRan.Load() {
			t.Fatalf("before the raise: delivered %q, duty ran: %v", delivered.taken(), dutyRan.Load())
		}
		w.apply(&logpb.Command{Operation: &logpb.Command_RaiseFeatureLevel{RaiseFeatureLevel: &logpb.RaiseFeatureLevel{Level: fsm.ServingLevel}}})
		time.Sleep(time.Minute)
		if len(delivered.taken()) != 1 || !dutyRan.Load() {
			t.Errorf("afterwards: delivered %q, duty ran: %v", delivered.taken(), dutyRan.Load())
		}
	})
}
