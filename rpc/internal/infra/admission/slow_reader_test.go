package admission

import (
	"testing"
	"testing/synctest"
	"time"
)

// A reader is cut off by how long the server waits, for one message and in total, relative to the bytes read.
func TestSlowReadersAreDetected(t *testing.T) {
	for name, c := range map[string]struct {
		wait, work time.Duration
		bytes      int
		most       time.Duration // after which it has been cut off, 0 for never
	}{
		"reads nothing":                     {wait: time.Hour, bytes: 300, most: 70 * time.Second},
		"reads little, just in time":        {wait: 50 * time.Second, bytes: 300, most: 130 * time.Second},
		"reads little, often":               {wait: time.Second, bytes: 300, most: 2 * time.Minute},
		"reads enough":                      {wait: 10 * time.Second, bytes: 20 * minReadRate},
		"is served slowly":                  {work: time.Second, bytes: 300},
		"is served slowly and reads enough": {work: time.Second, wait: time.Second, bytes: 2 * minReadRate},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var cut time.Duration
				start := time.Now()
				d := newStallDetector(time.Minute, func() { cut = time.Since(start) })
				for time.Since(start) < time.Hour {
					time.Sleep(c.work)
					d.beginSend()
					time.Sleep(c.wait)
					d.endSend(c.bytes)
				}
				d.stop()
				switch {
				case c.most == 0 && cut != 0:
					t.Errorf("it was cut off after %v", cut)
				case c.most != 0 && (cut < time.Minute-time.Second || cut > c.most):
					t.Errorf("it was cut off after %v, want 1m to %v", cut, c.most)
				}
			})
		})
	}
}
