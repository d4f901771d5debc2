package outbound

import (
	"context"
	"io"
	"sync"
	"time"
)

// minTransferRate is the average rate, in bytes per second, that a large transfer must reach after its first Timeout.
const minTransferRate = 64 << 10

// A transferDeadline extends the deadline of an attempt for each byte that is transferred. A nil one does nothing.
type transferDeadline struct {
	mu    sync.Mutex
	end   time.Time
	timer *time.Timer
}

// attemptContext returns the context of an attempt and, for a large transfer, its deadline.
func (c *Client) attemptContext(caller context.Context, r Request) (context.Context, *transferDeadline, context.CancelFunc) {
	if !r.Large {
		ctx, cancel := context.WithTimeout(caller, c.config.Timeout)
		return ctx, nil, cancel
	}
	ctx, stop := context.WithCancelCause(caller)
	d := &transferDeadline{end: time.Now().Add(c.config.Timeout), timer: time.AfterFunc(c.config.Timeout, func() { stop(context.DeadlineExceeded) })}
	return ctx, d, func() {
		d.timer.Stop()
		stop(nil)
	}
}

// track returns a reader that extends the deadline by the bytes read from in.
func (d *transferDeadline) track(in io.Reader) io.Reader {
	if d == nil {
		return in
	}
	return trackedReader{in, d}
}

type trackedReader struct {
	in       io.Reader
	deadline *transferDeadline
}

func (r trackedReader) Read(p []byte) (int, error) {
	n, err := r.in.Read(p)
	r.deadline.extend(n)
	return n, err
}

func (d *transferDeadline) extend(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.end = d.end.Add(time.Duration(n) * time.Second / minTransferRate)
	// A timer that has fired is not restarted: the attempt is already cancelled.
	if d.timer.Stop() {
		d.timer.Reset(time.Until(d.end))
	}
}
