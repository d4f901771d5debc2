package transport

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestAStreamThatStandsStillIsEnded checks that a stalled snapshot is aborted soon without heartbeats, later with them,
// and never because the receiver is slow.
func TestAStreamThatStandsStillIsEnded(t *testing.T) {
	const beats = 300 * time.Millisecond
	for _, c := range []struct {
		name string
		// heard is how long heartbeats keep arriving.
		heard time.Duration
		want  time.Duration
	}{
		{"nobody is heard", 0, maxSilentChecks * beats},
		{"the leader goes later", 3 * time.Second, 3*time.Second + maxSilentChecks*beats},
		{"the leader is there", time.Hour, snapshotStallTimeout + 200*time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var beat atomic.Pointer[time.Time]
				ended := make(chan struct{})
				r, w := io.Pipe()
				p := newStallReader(r, beats, &beat, func() {
					close(ended)
					w.Close()
				})
				go func() {
					for time.Since(began) < c.heard {
						now := time.Now()
						beat.Store(&now)
						select {
						case <-time.After(beats / 10):
						case <-ended:
							return
						}
					}
				}()
				if _, err := p.Read(make([]byte, 1)); err != io.EOF {
					t.Errorf("got %v, want the end", err)
				}
				if took := time.Since(began); took < c.want-beats || took > c.want+beats {
					t.Errorf("ended after %v, want %v", took, c.want)
				}
			})
		})
	}
	synctest.Test(t, func(t *testing.T) {
		var beat atomic.Pointer[time.Time]
		r, w := io.Pipe()
		p := newStallReader(r, beats, &beat, func() { t.Error("a stream was ended while nobody waited for it") })
		go func() { _, _ = w.Write([]byte{1}) }()
		if _, err := p.Read(make([]byte, 1)); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
	})
}
