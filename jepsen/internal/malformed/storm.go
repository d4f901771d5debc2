package malformed

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
)

// Storm sends the messages of a seed from many concurrent callers, each on its own connection from dial. One call in
// four is cancelled half way, and one in eight is left open until its caller has finished. It checks only that no
// status code blames the server, and passes those that do to report. It returns the number of calls.
func Storm(ctx context.Context, dial func() (*grpc.ClientConn, error), seed uint64, callers, each int, report func(error)) (int, error) {
	var sent atomic.Int64
	var wg sync.WaitGroup
	problems := make([]error, callers)
	for caller := range callers {
		wg.Go(func() {
			if err := storm(ctx, dial, seed+uint64(caller), each, &sent, report); err != nil {
				problems[caller] = fmt.Errorf("caller of seed %d: %w", seed+uint64(caller), err)
			}
		})
	}
	wg.Wait()
	return int(sent.Load()), errors.Join(problems...)
}

func storm(ctx context.Context, dial func() (*grpc.ClientConn, error), seed uint64, each int, sent *atomic.Int64, report func(error)) error {
	conn, err := dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	known, err := newFixture(ctx, conn)
	if err != nil {
		return err
	}
	all := methods()
	var open []context.CancelFunc
	defer func() {
		for _, end := range open {
			end()
		}
	}()
	for i := 0; i < each && !budget.Spent(ctx); i++ {
		sent.Add(1)
		m := newMaker(seed, uint64(i), known.all())
		method := pick(m, all)
		bodies := m.bodies(method, known)
		limited, hurried, cancel := m.headers(ctx)
		switch m.IntN(8) {
		case 0:
			open = append(open, method.begin(limited, conn, bodies))
			if len(open) > mostOpen {
				open[0]()
				open = open[1:]
			}
		case 1, 2:
			method.begin(limited, conn, bodies)()
		default:
			a := method.send(limited, conn, bodies...)
			expired := (hurried || method.waits()) && a.code() == codes.DeadlineExceeded
			if !rawcall.Precise(a.code()) && !expired {
				report(fmt.Errorf("message %d of seed %d, %s %s: %w", i, seed, method.name(), shown(bodies), a.err))
			}
		}
		cancel()
	}
	return nil
}

// mostOpen is how many calls a caller leaves open: a server accepts a hundred per connection.
const mostOpen = 60

// begin sends the messages of a call without waiting for a response. The call stays open until end is called or ctx
// ends.
func (m method) begin(ctx context.Context, conn *grpc.ClientConn, bodies [][]byte) (end context.CancelFunc) {
	ctx, end = context.WithCancel(ctx)
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, m.path, grpc.ForceCodec(rawcall.Codec{}))
	if err != nil {
		return end // the call was already cancelled
	}
	for _, body := range bodies {
		if stream.SendMsg(&body) != nil {
			break // it has ended
		}
	}
	return end
}
