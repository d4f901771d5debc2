package load

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/traffic"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// defaultTraces have 504 spans. An exporter's full batch has 512.
	defaultTraces = 84
	// maxTraces keeps an export below 4 MiB.
	maxTraces = 150
	// sessionAge dates a session far enough back that its last call has ended.
	sessionAge = (traffic.TurnsPerSession + 1) * time.Minute
)

func (b *bench) calls(ctx context.Context) error {
	return b.record(ctx, func(q *turnQueue) script { return &callSender{q} })
}

func (b *bench) traces(ctx context.Context) error {
	return b.record(ctx, func(q *turnQueue) script { return &traceSender{q, b.Batch} })
}

// record measures clients that each send their own sessions, and then reads every acknowledged call back.
func (b *bench) record(ctx context.Context, newSender func(*turnQueue) script) error {
	var queues []*turnQueue
	senders := b.each(func() script {
		// A server would deduplicate the sessions of an earlier run, so the numbers are random.
		q := &turnQueue{firstSession: rand.Uint64()}
		queues = append(queues, q)
		return newSender(q)
	})
	if err := b.measure(ctx, senders); err != nil {
		return err
	}
	b.result.Size = 0
	b.result.Sessions = 0
	var verifiers []script
	for _, q := range queues {
		b.result.Sessions += q.sessions
		b.result.Acknowledged += int64(q.done)
		verifiers = append(verifiers, &callVerifier{queue: turnQueue{firstSession: q.firstSession}, total: q.done})
	}
	if err := b.target.exhaust(ctx, verifiers); err != nil {
		return fmt.Errorf("read back: %w", err)
	}
	b.result.ReadBack = b.result.Acknowledged
	return nil
}

// A turnQueue generates the turns of consecutive sessions. A turn stays until its calls are done, so a refused request is
// repeated unchanged.
type turnQueue struct {
	firstSession uint64
	sessions     int // generated so far
	done         int // calls
	turns        []traffic.Turn
}

func (q *turnQueue) peek(turns int) []traffic.Turn {
	for len(q.turns) < turns {
		q.turns = append(q.turns, traffic.Session(q.firstSession+uint64(q.sessions), time.Now().Add(-sessionAge))...)
		q.sessions++
	}
	return q.turns[:turns]
}

// nextCall returns the first call that is not done, as its turn and its index in that turn.
func (q *turnQueue) nextCall() (traffic.Turn, int) {
	return q.peek(1)[0], q.done % traffic.CallsPerTurn
}

func (q *turnQueue) advance(calls int) {
	finishedTurns := (q.done%traffic.CallsPerTurn + calls) / traffic.CallsPerTurn
	q.turns = q.turns[finishedTurns:]
	q.done += calls
}

// A callSender sends one RecordCall at a time.
type callSender struct{ queue *turnQueue }

func (s *callSender) next(b []byte) (method, []byte) {
	turn, call := s.queue.nextCall()
	return methodRecordCall, appendRequest(b, turn.RecordCall(call))
}

func (s *callSender) took(data []byte) error {
	var reply pb.RecordCallResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	if len(reply.Refused) > 0 {
		return fmt.Errorf("a call was not stored whole: %v", reply.Refused)
	}
	s.queue.advance(1)
	return nil
}

func (s *callSender) operations() int64 { return 1 }

// A traceSender sends OTLP exports, with a trace for each turn.
type traceSender struct {
	queue  *turnQueue
	traces int
}

func (s *traceSender) next(b []byte) (method, []byte) {
	return methodExportTraces, appendRequest(b, traffic.Export(s.queue.peek(s.traces)))
}

func (s *traceSender) took(data []byte) error {
	var reply collector.ExportTraceServiceResponse
	if err := proto.Unmarshal(data, &reply); err != nil {
		return err
	}
	if reply.PartialSuccess.GetRejectedSpans() > 0 {
		return fmt.Errorf("an export was not stored whole: %v", reply.PartialSuccess)
	}
	s.queue.advance(int(s.operations()))
	return nil
}

func (s *traceSender) operations() int64 { return int64(s.traces * traffic.CallsPerTurn) }

func appendRequest(b []byte, request proto.Message) []byte {
	b, err := proto.MarshalOptions{}.MarshalAppend(b, request)
	if err != nil {
		panic(err) // only invalid UTF-8 fails, and each text is generated or was decoded
	}
	return b
}
