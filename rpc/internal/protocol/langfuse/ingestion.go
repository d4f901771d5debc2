package langfuse

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// maxEvents bounds the events or the scores of a batch.
const maxEvents = legacy.MaxEvents

// An event is an entry of a batch, and its outcome.
type event struct {
	legacy.Event
	id   string
	span *tracepb.Span
	err  error
	// warnings say how an accepted score differs from what was sent.
	warnings []string
}

// withWarnings adds the distinct warnings of the accepted events to a reply. The SDKs allow unknown members.
func withWarnings(reply object, events ...*event) object {
	var all []string
	for _, e := range events {
		if e.err == nil {
			all = append(all, e.warnings...)
		}
	}
	if all != nil {
		slices.Sort(all)
		reply["warnings"] = slices.Compact(all)
	}
	return reply
}

func (e *event) text(member string) string { return message.JSONText(e.Body[member]) }

// ingest stores a batch of events. Storing an event twice changes nothing, so SDKs may send a batch again.
func (a *API) ingest(r *request) (any, error) {
	defer r.scheduleBatch()()
	var body struct{ Batch []json.RawMessage }
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.Batch == nil || len(body.Batch) > maxEvents {
		return nil, graph.Invalidf("batch", "must be a list of at most %d events", maxEvents)
	}
	ctx, done := r.sent.DetachExport(r.ctx)
	defer done()
	r.ctx = ctx
	var events, traced, scores []*event
	for _, raw := range body.Batch {
		e := a.readEvent(raw)
		events = append(events, e)
		switch {
		case e.err != nil, e.Type == "sdk-log":
		case e.Type == "score-create":
			scores = append(scores, e)
		default:
			traced = append(traced, e)
		}
	}
	traced, err := a.translate(r, traced)
	if err == nil {
		err = a.export(r, traced, legacy.Batch{Invalid: countInvalid(events)})
	}
	if err == nil {
		err = a.putScores(r, scores)
	}
	successes, failures := []object{}, []object{}
	for _, e := range events {
		if e.err == nil {
			successes = append(successes, withWarnings(object{"id": e.id, "status": http.StatusCreated}, e))
		} else {
			status, text := r.sent.Explain(e.err)
			failures = append(failures, object{"id": e.id, "status": status, "message": text})
		}
	}
	reply := object{"successes": successes, "errors": failures}
	if len(r.warnings) > 0 {
		reply["warnings"] = r.warnings
	}
	return withStatus{http.StatusMultiStatus, reply}, err
}

func countInvalid(events []*event) (n int) {
	for _, e := range events {
		if e.err != nil {
			n++
		}
	}
	return n
}

func (a *API) readEvent(raw []byte) *event {
	var sent struct {
		ID, Type, Timestamp string
		Body                object
	}
	err := decodeJSON(raw, &sent)
	at, invalid := legacy.ParseTime("timestamp", sent.Timestamp)
	e := &event{Event: legacy.Event{Type: sent.Type, Timestamp: at, Body: sent.Body, Text: raw}, id: sent.ID, err: cmp.Or(err, invalid)}
	if at.IsZero() {
		e.Timestamp = a.cfg.Clock()
	}
	if e.Body == nil {
		e.err = cmp.Or[error](e.err, graph.Invalidf("body", "is required"))
	} else if e.text("id") == "" && strings.HasSuffix(e.Type, "-create") {
		e.Body["id"] = e.id
	}
	return e
}

// translate returns the valid events, with their spans. An observation that names no trace belongs to the trace of its
// other events; a new one becomes a trace of its own.
func (a *API) translate(r *request, events []*event) (valid []*event, err error) {
	traceOf, created := map[string]string{}, map[string]bool{}
	for _, e := range events {
		id := e.text("id")
		traceOf[id] = cmp.Or(e.text("traceId"), traceOf[id])
		created[id] = created[id] || strings.HasSuffix(e.Type, "-create")
	}
	for _, e := range events {
		id := e.text("id")
		if traceOf[id] == "" && !strings.HasPrefix(e.Type, "trace-") {
			traceOf[id], err = a.traceOfObservation(r, id)
			if err != nil && !isNotFound(err) {
				return nil, err
			}
			if err != nil && created[id] {
				traceOf[id] = id
			}
		}
		e.Body["traceId"] = cmp.Or(e.text("traceId"), traceOf[id])
		e.span, e.err = legacy.Span(e.Event)
		if e.err == nil {
			valid = append(valid, e)
		}
	}
	return valid, nil
}

// export stores the spans of events. OTLP does not say which spans it rejected, so they are found by sending the
// events of each trace or observation again.
func (a *API) export(r *request, events []*event, batch legacy.Batch) error {
	if len(events)+batch.Invalid == 0 {
		return nil
	}
	var spans []*tracepb.Span
	var groups [][]*event
	places := map[string]int{}
	for _, e := range events {
		key := string(slices.Concat(e.span.TraceId, e.span.SpanId))
		if _, known := places[key]; !known {
			places[key] = len(groups)
			groups = append(groups, nil)
		}
		spans, groups[places[key]] = append(spans, e.span), append(groups[places[key]], e)
	}
	reply, err := tracecollector.NewTraceServiceClient(a.conn).Export(r.ctx, batch.Export(spans))
	switch outcome := reply.GetPartialSuccess(); {
	case outcome.GetRejectedSpans() == 0:
		if warning := outcome.GetErrorMessage(); warning != "" {
			r.warnings = append(r.warnings, warning)
		}
	case len(groups) == 1:
		for _, e := range events {
			e.err = &graph.Error{Kind: graph.Invalid, Message: outcome.ErrorMessage}
		}
	default:
		for i := 0; i < len(groups) && err == nil; i++ {
			err = a.export(r, groups[i], legacy.Batch{Repeated: true})
		}
	}
	return err
}
