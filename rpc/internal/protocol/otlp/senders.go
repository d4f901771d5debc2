package otlp

// This file counts the items of a request for their senders. Package record counts the calls that they make.

import (
	"fmt"
	"slices"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// otherLogs is the instrumentation of ordinary log records, whose scopes are the many loggers of an application.
const otherLogs = "(other logs)"

// An origin is the sender of a span or a log record, and what was counted for it.
type origin struct {
	sender          tally.Sender
	traceID, spanID string
	// kept: it is stored as a span unless it is rejected. freeIDs: its ids may be any text.
	kept, freeIDs bool
	outcomes      []string
}

// A counter counts for one request.
type counter struct {
	tally *tally.Tally
	// sender is that of the items that are being read.
	sender tally.Sender
	// origins is by span id.
	origins map[string]*origin
}

func senderOf(resource object, scope *commonpb.InstrumentationScope) tally.Sender {
	return tally.Sender{Service: resource.name("service.name"), Instrumentation: scope.GetName()}
}

// beginSpans counts the spans of a scope as received.
func (c *counter) beginSpans(resource object, scope *commonpb.InstrumentationScope, spans int) {
	c.sender = senderOf(resource, scope)
	batch := legacy.BatchOf(scope)
	if batch.Repeated {
		c.tally = nil
	}
	c.tally.Add(c.sender, tally.Received, spans+batch.Invalid, nil)
	c.tally.Add(c.sender, tally.Rejected, batch.Invalid, nil)
}

// remember notes the sender of a span or a log record, for the outcomes that follow.
func (c *counter) remember(s *span, kept bool) {
	if c.origins == nil {
		c.origins = map[string]*origin{}
	}
	c.origins[s.id] = &origin{sender: c.sender, traceID: s.traceID, spanID: s.id, kept: kept, freeIDs: s.partial}
}

// addSpan attributes a span and its call to the current sender.
func (c *counter) addSpan(got reading) {
	c.remember(got.span, got.link.Kind != "")
	got.kept.Sender = c.sender
	got.link.Service = c.sender.Service
	if got.call != nil {
		got.call.Instrumentation = c.sender.Instrumentation
	} else {
		c.count(got.span.id, tally.OtherSpans, 1)
	}
}

// count counts an outcome of a span or a log record. Several warnings with one reason count once.
func (c *counter) count(spanID, outcome string, items int) {
	o := c.origins[spanID]
	if o == nil {
		o = &origin{sender: c.sender}
	}
	if c.tally == nil || outcome != tally.Rejected && slices.Contains(o.outcomes, outcome) {
		return
	}
	o.outcomes = append(o.outcomes, outcome)
	var example *tally.Reference
	if o.spanID != "" {
		example = recorded.SpanReference(o.traceID, o.spanID)
		if !o.freeIDs && (!o.kept || outcome == tally.Rejected) {
			example.TraceId, example.SpanId = o.traceID, o.spanID
		}
	}
	c.tally.Add(o.sender, outcome, items, example)
}

// ignoreLog drops a log record that describes nothing that the graph holds.
func (r *Request) ignoreLog() {
	r.ignoredLogs++
	r.counter.tally.Add(r.counter.sender, tally.IgnoredLogs, 1, nil)
}

// reportIgnoredLogs adds the ignored log records to the reply. The operator gets no warning.
func (r *Request) reportIgnoredLogs() {
	if r.ignoredLogs > 0 {
		r.Rejected += r.ignoredLogs
		r.problems = append(r.problems, fmt.Sprintf("log records that were not read as a prompt, a model call or a tool run are not stored: %d", r.ignoredLogs))
	}
}
