package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

func TestSnapshotsAreSentInTurnAndNotTooFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		leads := true
		th := newThrottle(ctx, 1<<20, func(uint64) bool { return leads })
		leave, err := th.acquire(1)
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		ended := 0
		slow := &throttledReader{from: bytes.NewReader(make([]byte, 5<<20)), throttle: th, term: 1, onEOF: func() { ended++ }}
		if n, err := io.Copy(io.Discard, slow); n != 5<<20 || err != nil {
			t.Errorf("copied %d: %v", n, err)
		}
		if took := time.Since(began); took < 4*time.Second || took > 6*time.Second {
			t.Errorf("5 MiB at 1 MiB/s took %v", took)
		}
		if ended != 1 {
			t.Errorf("told %d times that all is sent", ended)
		}
		second := make(chan error, 1)
		go func() {
			leave, err := th.acquire(1)
			if err == nil {
				leave()
			}
			second <- err
		}()
		synctest.Wait()
		select {
		case <-second:
			t.Error("two snapshots at once")
		default:
		}
		leave()
		if err := <-second; err != nil {
			t.Error(err)
		}
		leads = false
		if _, err := slow.Read(make([]byte, 1)); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("read when another node leads: %v", err)
		}
		hold, _ := th.acquire(1)
		if _, err := th.acquire(1); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("turn when another node leads: %v", err)
		}
		hold()
		cancel()
		if _, err := slow.Read(make([]byte, 1)); !errors.Is(err, context.Canceled) {
			t.Errorf("read when the node goes: %v", err)
		}
	})
}
