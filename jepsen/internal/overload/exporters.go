// Package overload sends servers more spans than they can store, and checks which were stored or rejected.
//
// Its exporters retry and time out as OpenTelemetry's do. It knows only the API.
package overload

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// An exporter gives a batch up after this time or this many attempts.
const (
	timeout     = 10 * time.Second
	maxAttempts = 6
)

// An Outcome is what became of a batch.
type Outcome int

// The outcomes. A batch is Refused if admission control refused every attempt.
const (
	Acknowledged Outcome = iota
	Refused
	Failed
)

// Exporters each send one batch after another into a tenant that has no other spans.
type Exporters struct {
	// Traces is the number of traces in a batch.
	Traces int
	// Timeout is how long an exporter tries a batch; 0 for OpenTelemetry's default.
	Timeout time.Duration
	// Refusals counts the refused attempts, and Counts the batches by their outcome.
	Refusals atomic.Int64
	Counts   [Failed + 1]atomic.Int64

	batches  atomic.Uint64
	outcomes sync.Map
	stopped  atomic.Bool
	running  sync.WaitGroup
}

// Add starts another exporter.
func (e *Exporters) Add(ctx context.Context, conn *grpc.ClientConn) {
	e.running.Go(func() {
		for !e.stopped.Load() && ctx.Err() == nil {
			number := e.batches.Add(1)
			outcome := e.send(ctx, conn, newBatch(number, e.Traces))
			e.outcomes.Store(number, outcome)
			e.Counts[outcome].Add(1)
		}
	})
}

// Stop waits for the attempts in flight.
func (e *Exporters) Stop() {
	e.stopped.Store(true)
	e.running.Wait()
}

func (e *Exporters) send(ctx context.Context, conn *grpc.ClientConn, batch *collector.ExportTraceServiceRequest) Outcome {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(e.Timeout, timeout))
	defer cancel()
	for range maxAttempts {
		_, err := collector.NewTraceServiceClient(conn).Export(ctx, batch, grpc.WaitForReady(true))
		if err == nil {
			return Acknowledged
		}
		delay, isShed := readRefusal(err)
		if !isShed || delay == 0 {
			_ = workload.Pause(ctx, delay) // the batch has failed in any case
			return Failed
		}
		e.Refusals.Add(1)
		if workload.Pause(ctx, delay) != nil || e.stopped.Load() {
			break
		}
	}
	return Refused
}

func readRefusal(err error) (delay time.Duration, isShed bool) {
	for _, detail := range status.Convert(err).Details() {
		switch d := detail.(type) {
		case *errdetails.RetryInfo:
			delay = d.GetRetryDelay().AsDuration()
		case *errdetails.ErrorInfo:
			isShed = d.GetReason() == "OVERLOADED" && d.GetMetadata()["not_proposed"] != "false"
		}
	}
	return delay, isShed
}

// Verify checks the first, middle and last trace of each batch after Stop. One that was acknowledged must be whole, one
// that was refused absent, and any other whole, absent or marked as incomplete.
func (e *Exporters) Verify(ctx context.Context, conn *grpc.ClientConn) error {
	for number, outcome := range e.outcomes.Range {
		for _, i := range []int{0, e.Traces / 2, e.Traces - 1} {
			id := fmt.Sprintf("%x", traceID(number.(uint64), i))
			trace, err := graphgrpc.NewTraceServiceClient(conn).GetTrace(ctx, &pb.GetTraceRequest{TraceId: id, WithoutContent: true})
			isAbsent := status.Code(err) == codes.NotFound
			isWhole := len(trace.GetSpans()) == spansPerTrace && !trace.GetIncomplete()
			switch {
			case err != nil && !isAbsent:
				return fmt.Errorf("read trace %s: %w", id, err)
			case outcome == Acknowledged && !isWhole:
				return fmt.Errorf("trace %s was acknowledged, but is not whole: %v", id, trace)
			case outcome == Refused && !isAbsent:
				return fmt.Errorf("trace %s was refused, but is stored: %v", id, trace)
			case !isAbsent && !isWhole && !trace.GetIncomplete():
				return fmt.Errorf("trace %s is stored in part, and not marked as incomplete: %v", id, trace)
			}
		}
	}
	return nil
}
