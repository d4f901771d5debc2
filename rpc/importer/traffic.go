package importer

// This file sends spans and calls to the server, which records them as it records those of an application.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	logspb "go.opentelemetry.io/proto/otlp/logs/v1"
	resourcepb "go.opentelemetry.io/proto/otlp/resource/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

const (
	maxBatchEvents = 500
	// maxEventBytes leaves space for the rest of a request.
	maxEventBytes = graph.MaxCallBytes - 64<<10
)

func eventSize(e records.Event) int {
	return proto.Size(e.Call) + proto.Size(e.Answer) + proto.Size(e.Span) + proto.Size(e.Resource) + proto.Size(e.Logs) +
		len(e.Scope) + 4*recordOverhead
}

// A recorder sends events. It uses a preview to count the records that they produce.
type recorder struct {
	ctx    context.Context
	run    *importRun
	client graphgrpc.GraphTransferServiceClient
	// queue has the graphs of source that wait to be sent together; bytes is their size.
	queue  []Graph
	source string
	bytes  int
	// placeholders wait for the end of the import, because another file may have the observations of their traces.
	placeholders     []sourcedGraph
	placeholderBytes int
	observed         records.IDSet
	// reported has the sessions and the warnings that the caller has got.
	reported records.IDSet
	preview  preview
	created  int64
}

func (r *recorder) add(g Graph, source string) error {
	if source != r.source || len(r.queue) >= batchChats || r.bytes >= batchBytes {
		if err := r.flush(); err != nil {
			return err
		}
	}
	r.source = source
	r.queue = append(r.queue, g)
	for _, e := range g.events {
		r.bytes += eventSize(e)
	}
	return nil
}

// flush sends the queue, except what an earlier release has imported.
func (r *recorder) flush() error {
	queue := r.queue
	r.queue, r.bytes = nil, 0
	earlier, err := earlierSessions(r.run.stored, queue)
	if err != nil {
		return err
	}
	var fresh, known []records.Event
	for _, g := range queue {
		added, old := splitImported(g.events, earlier, func(session string) {
			r.session(session)
			if r.reported.Add(r.source + legacyNote) {
				reason := fmt.Sprintf("session %s %s; only new traces are added, in a separate session", session, legacyNote)
				r.run.note(Note{Source: r.source, Reason: reason})
			}
		})
		fresh = append(fresh, slices.DeleteFunc(added, r.postpone)...)
		known = append(known, old...)
	}
	if err := r.record(known, r.source, false); err != nil {
		return err
	}
	if err := r.record(fresh, r.source, true); err != nil {
		return err
	}
	if err := r.sendScores(fresh); err != nil || r.placeholderBytes < MaxConversationBytes {
		return err
	}
	return r.sendPlaceholders()
}

// postpone reports whether an event is a placeholder, and keeps it if so.
func (r *recorder) postpone(e records.Event) bool {
	if e.Observation {
		r.observed.Add(e.Trace)
	}
	if !e.Placeholder {
		return false
	}
	if n := len(r.placeholders); n == 0 || r.placeholders[n-1].source != r.source {
		r.placeholders = append(r.placeholders, sourcedGraph{source: r.source})
	}
	last := &r.placeholders[len(r.placeholders)-1]
	last.events = append(last.events, e)
	r.placeholderBytes = r.placeholderBytes + eventSize(e)
	return true
}

func (r *recorder) sendPlaceholders() error {
	for _, g := range r.placeholders {
		needed := slices.DeleteFunc(g.events, func(e records.Event) bool { return r.observed.IDs[e.Trace] })
		if err := r.record(needed, g.source, true); err != nil {
			return err
		}
	}
	r.placeholders = nil
	r.placeholderBytes = 0
	return nil
}

// finish sends the remaining events.
func (r *recorder) finish() error {
	if err := r.flush(); err != nil {
		return err
	}
	return r.sendPlaceholders()
}

// record passes events to the preview in batches and, if they are new, to the server.
func (r *recorder) record(events []records.Event, source string, isNew bool) error {
	for len(events) > 0 {
		n, size := nextBatch(events)
		if size > maxEventBytes {
			r.run.problem(tooLarge(events[0], source, size))
		} else if err := r.batch(events[:n], source, isNew); err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

func tooLarge(e records.Event, source string, size int) Problem {
	return Problem{Source: source, Where: e.Where, Reason: fmt.Sprintf("has %d bytes, at most %d", size, maxEventBytes)}
}

// nextBatch returns the number and the size of the first events that fit one message, at least one.
func nextBatch(events []records.Event) (n, size int) {
	for _, e := range events {
		grown := size + eventSize(e)
		full := n == maxBatchEvents || grown > maxChunkBytes
		isOtherKind := e.Request != events[0].Request
		if n > 0 && (isOtherKind || full) {
			break
		}
		n++
		size = grown
	}
	return n, size
}

func (r *recorder) batch(events []records.Event, source string, isNew bool) error {
	traffic, positions, err := encodeEvents(events)
	if err != nil {
		return err
	}
	req := &pb.ImportRequest{Traffic: traffic, WithoutPlugins: r.run.options.WithoutPlugins}
	var reply *pb.ImportResponse
	if isNew && !r.run.options.DryRun {
		reply, err = records.SendOne(r.ctx, r.client, req)
		if err != nil {
			return err
		}
		r.created += reply.NodesCreated + reply.EdgesCreated
	}
	if kept := withoutErased(events, reply.GetTraffic().GetWarnings()); len(kept) < len(events) {
		events = kept
		req.Traffic, _, err = encodeEvents(kept)
		if err != nil {
			return err
		}
	}
	previewed, err := r.preview.add(r.ctx, req, events, source)
	if err != nil || !isNew {
		return err
	}
	reply = cmp.Or(reply, previewed)
	for _, id := range reply.Traffic.SessionIds {
		r.session(id)
	}
	for _, w := range reply.Traffic.Warnings {
		p := Problem{Source: source, Reason: w.Message}
		if w.Call != nil && *w.Call >= 0 && int(*w.Call) < len(positions) {
			p.Where = positions[*w.Call]
		}
		r.report(p, w)
	}
	return nil
}

// report passes on each refusal, and the first warning of its kind in a file.
func (r *recorder) report(p Problem, w *pb.ImportWarning) {
	if isErased(w) {
		p.Kind = KindErased
	}
	withoutSpan := strings.Replace(w.Message, w.SpanId, "", 1)
	switch {
	case w.Refused:
		r.run.problem(p)
	case !r.reported.Add(p.Source + withoutSpan):
	case w.Reason == recorded.UnreadableReason, w.Reason == tally.Tokens:
		r.run.warn(p)
	default:
		r.run.note(Note(p))
	}
}

func (r *recorder) session(id string) {
	if r.run.options.Session != nil && r.reported.Add(id) {
		r.run.options.Session(id)
	}
}

// encodeEvents returns events as one message, and the position of each call.
func encodeEvents(events []records.Event) (t *pb.ImportTraffic, positions []string, err error) {
	t = &pb.ImportTraffic{}
	logs := &logspb.LogsData{}
	type sender struct {
		resource *resourcepb.Resource
		scope    string
	}
	traces := &tracepb.TracesData{}
	scopes := map[sender]*tracepb.ScopeSpans{}
	for _, e := range events {
		from := sender{e.Resource, e.Scope}
		switch {
		case e.Call != nil:
			t.Calls = append(t.Calls, e.Call)
			positions = append(positions, e.Where)
		case e.Logs != nil:
			logs.ResourceLogs = append(logs.ResourceLogs, e.Logs)
		case scopes[from] == nil:
			scopes[from] = &tracepb.ScopeSpans{Scope: &commonpb.InstrumentationScope{Name: e.Scope}}
			traces.ResourceSpans = append(traces.ResourceSpans,
				&tracepb.ResourceSpans{Resource: e.Resource, ScopeSpans: []*tracepb.ScopeSpans{scopes[from]}})
			fallthrough
		default:
			scopes[from].Spans = append(scopes[from].Spans, e.Span)
		}
	}
	t.Logs, err = proto.Marshal(logs)
	if err != nil {
		return t, positions, err
	}
	t.Traces, err = proto.Marshal(traces)
	return t, positions, err
}
