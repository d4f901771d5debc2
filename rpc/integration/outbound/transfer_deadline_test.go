package outbound

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowHost is a fake host that sends left-1 parts, one every ten seconds. If left is 0, it stalls.
type slowHost struct{ left int }

func (s *slowHost) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(&slowBody{r.Context(), s.left})}, nil
}

type slowBody struct {
	ctx  context.Context
	left int
}

func (b *slowBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		<-b.ctx.Done()
		return 0, context.Cause(b.ctx)
	}
	if b.left == 1 { // every further read returns EOF too
		return 0, io.EOF
	}
	b.left--
	return len(p), wait(b.ctx, 10*time.Second)
}

// A stalled transfer still times out.
func TestALargeTransferExtendsItsDeadline(t *testing.T) {
	for _, c := range []struct {
		name  string
		large bool
		parts int
		ok    bool
		least time.Duration
		most  time.Duration
	}{
		{"large", true, 100, true, 990 * time.Second, 990 * time.Second},
		{"small", false, 100, false, 30 * time.Second, 30 * time.Second},
		{"stalled", true, 0, false, 30 * time.Second, 30 * time.Second},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := client(t, Config{Transport: &slowHost{c.parts}, Retries: -1, MaxReplyBytes: 1 << 40})
				began := time.Now()
				err := host.Do(t.Context(), Request{Operation: "read", Method: http.MethodGet, Large: c.large, Read: func(r io.Reader) error {
					part := make([]byte, 1<<20)
					for {
						if _, err := r.Read(part); err == io.EOF {
							return nil
						} else if err != nil {
							return err
						}
					}
				}})
				took := time.Since(began)
				if (err == nil) != c.ok || took < c.least || took > c.most || !c.ok && !strings.Contains(err.Error(), "no complete response") {
					t.Errorf("%v after %s", err, took)
				}
			})
		})
	}
}
