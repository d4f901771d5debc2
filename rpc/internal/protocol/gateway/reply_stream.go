package gateway

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

const (
	ndjsonType = "application/x-ndjson"
	sseType    = "text/event-stream"
	// keepAliveInterval is below the idle timeouts of common proxies.
	keepAliveInterval = 15 * time.Second

	// The fields with which the request of an event stream says where to start, and the header of its reply that has the
	// id of the newest event.
	cursorField        = "after_event_id"
	fromBeginningField = "from_beginning"
	lastEventHeader    = "memory-graph-last-event"
)

// A replyWriter writes the replies of a streaming call: NDJSON or server-sent events if the server streams, and otherwise one
// ordinary reply. Until the first message an error is an ordinary reply too.
type replyWriter struct {
	x            *exchange
	streams, sse bool
	// dirty wakes the goroutine that flushes, so that messages which follow each other closely share a write.
	dirty    chan struct{}
	done     chan struct{}
	flushing sync.WaitGroup

	mu                sync.Mutex
	started, finished bool
	// fromNow is true for an event stream that starts at the time of the call.
	fromNow bool
	// only is the reply of a call whose server does not stream.
	only proto.Message
}

func newReplyWriter(x *exchange, streams bool) *replyWriter {
	// A deadline that passes resets an HTTP/2 stream even while nothing is being written, so each write has its own.
	_ = x.control.SetWriteDeadline(time.Time{})
	return &replyWriter{
		x: x, streams: streams, sse: strings.Contains(strings.Join(x.r.Header.Values("Accept"), ","), sseType),
		dirty: make(chan struct{}, 1), done: make(chan struct{}),
	}
}

// noteRequest records where the caller asked the stream to start.
func (o *replyWriter) noteRequest(req protoreflect.Message) {
	cursor := fieldByName(req.Descriptor(), cursorField)
	beginning := fieldByName(req.Descriptor(), fromBeginningField)
	o.mu.Lock()
	defer o.mu.Unlock()
	hasStartFields := cursor != nil && beginning != nil
	o.fromNow = hasStartFields && !req.Has(cursor) && !req.Has(beginning)
}

// setHeaders adds headers to the reply, and starts the stream if send is true.
func (o *replyWriter) setHeaders(md metadata.MD, send bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.finished || o.started {
		return errStreamEnded
	}
	o.x.setHeaders(md)
	if !send || !o.streams {
		return nil
	}
	return o.startLocked()
}

func (o *replyWriter) startLocked() error {
	o.started = true
	h := o.x.w.Header()
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // nginx would hold events back
	h.Set("Content-Type", ndjsonType)
	var first []byte
	if o.sse {
		h.Set("Content-Type", sseType)
		first = []byte(": connected\n\n")
		// Without an id, a client that reconnects before its first event would miss those in between.
		if last := h.Get(lastEventHeader); o.fromNow && last != "" {
			first = fmt.Appendf(nil, "id: %s\n\n", last)
		}
	}
	o.x.w.WriteHeader(http.StatusOK)
	o.flushing.Go(o.flushLoop)
	return o.writeLocked(first)
}

func (o *replyWriter) send(v any) error {
	m, err := o.message(v)
	if err != nil {
		return err
	}
	var frame []byte
	if o.streams {
		if frame, err = o.frame(m); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.finished:
		return errStreamEnded
	case !o.streams:
		o.only = m
		return nil
	case !o.started:
		if err := o.startLocked(); err != nil {
			return err
		}
	}
	return o.writeLocked(frame)
}

// message decodes a reply that the handler has sent in the protobuf wire format.
func (o *replyWriter) message(v any) (proto.Message, error) {
	encoded, ok := v.(admission.Encoded)
	if !ok {
		return v.(proto.Message), nil
	}
	name := protoreflect.FullName(strings.Replace(o.x.route.fullMethod[1:], "/", ".", 1))
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(name)
	if err != nil {
		return nil, err
	}
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.(protoreflect.MethodDescriptor).Output().FullName())
	if err != nil {
		return nil, err
	}
	m := t.New().Interface()
	return m, proto.Unmarshal(encoded, m)
}

// frame returns a message as it is written. The result must not be modified.
func (o *replyWriter) frame(m proto.Message) ([]byte, error) {
	shared, ok := m.(*admission.Shared)
	switch {
	case !ok:
		return o.newFrame(m)
	case o.sse:
		return shared.Encode(admission.ServerSentEvent, o.newFrame)
	default:
		return shared.Encode(admission.NDJSON, o.newFrame)
	}
}

func (o *replyWriter) newFrame(m proto.Message) ([]byte, error) {
	line, err := encodeJSON(m)
	if err != nil || !o.sse {
		return append(line, '\n'), err
	}
	if e, ok := m.(*pb.SessionEvent); ok {
		m = e.GetEvent()
	}
	if e, ok := m.(*pb.Event); ok {
		return fmt.Appendf(nil, "id: %s\ndata: %s\n\n", e.GetId(), line), nil
	}
	return fmt.Appendf(nil, "data: %s\n\n", line), nil
}

// writeLocked buffers a frame. It has no deadline: as over gRPC, the chain ends the streams whose readers must keep up.
func (o *replyWriter) writeLocked(frame []byte) error {
	if _, err := o.x.w.Write(frame); err != nil {
		return errStreamEnded
	}
	select {
	case o.dirty <- struct{}{}:
	default:
	}
	return nil
}

// flushLoop sends what is buffered, and heartbeats. If a write fails, net/http cancels the call.
func (o *replyWriter) flushLoop() {
	keepAlive := time.NewTicker(keepAliveInterval)
	defer keepAlive.Stop()
	for {
		var heartbeat string
		select {
		case <-o.done:
			return
		case <-o.dirty:
			keepAlive.Reset(keepAliveInterval)
		case <-keepAlive.C:
			heartbeat = " " // it precedes the next JSON value; an empty line would fail a reader that parses every line
			if o.sse {
				heartbeat = ": keep-alive\n\n"
			}
		}
		o.mu.Lock()
		if !o.finished {
			_, _ = o.x.w.Write([]byte(heartbeat))
			_ = o.x.control.Flush()
		}
		o.mu.Unlock()
	}
}

// finish ends the reply with the status of the call.
func (o *replyWriter) finish(err error) {
	o.lockToFinish(err)
	defer o.flushing.Wait()
	defer o.mu.Unlock()
	o.finished = true
	close(o.done)
	switch {
	case !o.started && err != nil:
		o.x.fail(err)
		return
	case !o.streams:
		_ = o.x.reply(o.only) // it sends its own error
		return
	case !o.started:
		_ = o.startLocked() // a stream without messages
	}
	switch {
	case err != nil && o.sse:
		_, _ = fmt.Fprintf(o.x.w, "event: error\ndata: %s\n\n", newErrorBody(status.Convert(err)).encode())
	case err != nil:
		_, _ = fmt.Fprintf(o.x.w, "{\"error\":%s}\n", newErrorBody(status.Convert(err)).encode())
	case o.sse: // EventSource cannot distinguish the end of the body from a lost connection
		_, _ = fmt.Fprint(o.x.w, "event: end\ndata: {}\n\n")
	}
}

// failedStreamGrace is how long the reader of a stream that has failed gets for the rest of it. The call may have failed
// because of that reader, or because the server is shutting down.
const failedStreamGrace = time.Second

// lockToFinish bounds the write in progress, if any, and those of finish, and takes the lock.
func (o *replyWriter) lockToFinish(err error) {
	timeout := o.x.gateway.cfg.Admission.WriteTimeout(0)
	if err != nil {
		timeout = failedStreamGrace
	}
	_ = o.x.control.SetWriteDeadline(time.Now().Add(timeout))
	o.mu.Lock()
}
