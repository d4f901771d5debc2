package apitest

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

func (r recorder) exportSpans(b *testing.B, list ...*tracepb.Span) {
	reply, err := (&otlp.TraceService{Graph: r.server.Engine}).Export(b.Context(), spans(list...).(*tracecollector.ExportTraceServiceRequest))
	if err != nil || reply.PartialSuccess != nil {
		b.Fatal(reply, err)
	}
}

// numberedSpan returns a span below the root of a trace.
func numberedSpan(trace byte, i int, attributes obj) *tracepb.Span {
	s := testSpan(trace, 2, 1, attributes)
	s.SpanId = fmt.Appendf(nil, "%08d", i)
	return s
}

// BenchmarkSpanOfALongTrace sends one span in a request, to traces that have a key and a number of spans already.
func BenchmarkSpanOfALongTrace(b *testing.B) {
	const perTrace = 20
	r, _ := onPebble(b)
	next := 0
	span := func(trace byte) *tracepb.Span {
		next++
		return numberedSpan(trace, next, obj{"openinference.span.kind": "CHAIN", "input.value": "state", "session.id": fmt.Sprint(trace)})
	}
	fill := func(trace byte, count int) {
		for ; count > 0; count -= 500 {
			var list []*tracepb.Span
			for range min(count, 500) {
				list = append(list, span(trace))
			}
			r.exportSpans(b, list...)
		}
	}
	fill(1, 20_000)
	var short, long time.Duration
	for i := range b.N {
		trace := byte(2 + i%250)
		fill(trace, 10)
		for total, trace := range map[*time.Duration]byte{&short: trace, &long: 1} {
			before := processTime(b)
			for range perTrace {
				r.exportSpans(b, span(trace))
			}
			*total += processTime(b) - before
		}
	}
	b.ReportMetric(float64(short.Microseconds())/float64(b.N*perTrace), "cpu-µs/span-at-20")
	b.ReportMetric(float64(long.Microseconds())/float64(b.N*perTrace), "cpu-µs/span-at-20000")
}

func processTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkTraceThatRepeatsItsState sends 30 turns as LangGraph reports them: a model span, and two chain spans whose
// input is the whole conversation so far. It reports the sizes as multiples of the distinct text.
func BenchmarkTraceThatRepeatsItsState(b *testing.B) {
	for range b.N {
		r, log := onPebble(b)
		text, distinct := prose(true), 0
		var history []any
		for turn := range 30 {
			history, distinct = append(history, text(290), "a:"+text(798)), distinct+290+798
			before, after := message.JSONText(obj{"messages": say(history[:len(history)-1]...)}), message.JSONText(obj{"messages": say(history...)})
			call := chatSpan(1, 2, 1, slices.Clone(history)...)
			call.SpanId = numberedSpan(1, 3*turn, nil).SpanId
			node := obj{"openinference.span.kind": "CHAIN", "input.value": before, "output.value": message.JSONText(say(history[len(history)-1]))}
			graph := obj{"openinference.span.kind": "CHAIN", "input.value": before, "output.value": after, "session.id": "k"}
			r.exportSpans(b, call, numberedSpan(1, 3*turn+1, node), numberedSpan(1, 3*turn+2, graph))
		}
		reportDisk(b, log, float64(distinct))
	}
}
