package audit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// fakeLog keeps committed records in memory and computes no hashes. While it is down, a commit takes effect but fails.
type fakeLog struct {
	mu      sync.Mutex
	down    bool
	records []*pb.AuditRecord
}

func (l *fakeLog) prepare(records []*pb.AuditRecord) func(context.Context) error {
	applied := false
	return func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !applied {
			l.records, applied = append(l.records, records...), true
		}
		if l.down {
			return errors.New("outcome unknown")
		}
		return nil
	}
}

// count returns the records of a credential, and the sum of its suppressed counts.
func (l *fakeLog) count(credential string) (recorded, suppressed int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.records {
		if r.CredentialId == credential && r.Outcome != Suppressed {
			recorded++
		} else if r.CredentialId == credential {
			suppressed += int(r.Suppressed)
		}
	}
	return recorded, suppressed
}

func refusal(credential string) *pb.AuditRecord {
	return &pb.AuditRecord{Chain: fsm.AuditRefusal, CredentialId: credential}
}

func TestRefusalsAreLimitedPerCredentialAndCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{}
		r := NewRecorder(log.prepare, hclog.NewNullLogger())
		defer r.Close()
		for minute := 1; minute <= 2; minute++ {
			for range 5000 {
				r.Add(refusal(""))
			}
			r.Add(refusal("key-1"))
			time.Sleep(window + time.Second)
			if recorded, suppressed := log.count(""); recorded != minute*maxRefusals || recorded+suppressed != minute*5000 {
				t.Errorf("minute %d: %d refusals are recorded and %d suppressed", minute, recorded, suppressed)
			}
			if recorded, _ := log.count("key-1"); recorded != minute {
				t.Errorf("minute %d: the flood left %d records of another credential", minute, recorded)
			}
		}
	})
}

func TestManyCredentialsShareALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{}
		r := NewRecorder(log.prepare, hclog.NewNullLogger())
		for i := range 5000 {
			r.Add(refusal(fmt.Sprint("oidc:", i)))
		}
		r.Close()
		recorded := len(log.records) - 1
		if _, suppressed := log.count(otherCredentials); recorded != maxCredentials+maxRefusals || recorded+suppressed != 5000 {
			t.Errorf("%d refusals are recorded and %d suppressed", recorded, suppressed)
		}
	})
}

func TestQueueIsBoundedAndCommitsOnceAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &fakeLog{down: true}
		r := NewRecorder(log.prepare, hclog.NewNullLogger())
		defer r.Close()
		for range maxQueued + 7 {
			r.Add(&pb.AuditRecord{Chain: fsm.AuditData})
		}
		r.Add(&pb.AuditRecord{Chain: fsm.AuditAdmin, CredentialId: "operator"})
		time.Sleep(3 * window)
		if got := r.Pending(); got != maxQueued+1 {
			t.Errorf("%d records are queued, want %d", got, maxQueued+1)
		}
		log.mu.Lock()
		log.down = false
		log.mu.Unlock()
		time.Sleep(2 * window)
		if recorded, suppressed := log.count(""); recorded != maxQueued || suppressed != 7 || r.Pending() != 0 {
			t.Errorf("%d records, %d suppressed, %d still queued", recorded, suppressed, r.Pending())
		}
		if recorded, _ := log.count("operator"); recorded != 1 {
			t.Errorf("the administrative record was committed %d times", recorded)
		}
	})
}
