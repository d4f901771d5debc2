package client

import (
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client/internal/modelcall"
)

// Session describes the model calls that [Client.Transport] records. Every field is optional.
type Session struct {
	// Key is the application's name for the conversation. Without it, a call joins a session by its history.
	Key string
	// User is the end user, which is stored as the metadata user_id.
	User string
	// Metadata is added to that of the session. The entry "memory": "off" marks a private chat.
	Metadata map[string]string
	// These label each call, like the fields of RecordCall with the same names.
	Agent, Service, Environment, Release string
	Tags                                 []string
}

type sessionKey struct{}

// WithSession returns a context whose model calls are recorded in a session. It replaces any session of ctx.
func WithSession(ctx context.Context, s Session) context.Context {
	metadata := map[string]string{}
	maps.Copy(metadata, s.Metadata)
	if s.User != "" {
		metadata["user_id"] = s.User
	}
	s.Metadata = metadata
	s.Tags = slices.Clone(s.Tags)
	return context.WithValue(ctx, sessionKey{}, s)
}

type applicationKey struct{}

// WithApplicationCalls returns a context whose model calls are the application's own, such as a grader's or a title's.
// They are neither learned from nor recalled, and keep their session and its user for erasure and cost.
func WithApplicationCalls(ctx context.Context) context.Context {
	return context.WithValue(ctx, applicationKey{}, true)
}

// callMetadata returns the metadata of the calls of a context.
func callMetadata(ctx context.Context) map[string]string {
	if ctx.Value(applicationKey{}) == nil {
		return nil
	}
	return map[string]string{"memory_graph.role": "application"}
}

// Transport returns an HTTP transport that records the model calls of OpenAI's, Anthropic's and Google's SDKs in the
// background, and never waits for the cluster. It sends every request through base; nil is http.DefaultTransport.
// Its only change is to ask OpenAI for the tokens of a chat stream, whose report it then removes from the response.
//
// All transports of a client share one bounded queue: see [Client.Flush] and [Client.Dropped].
func (c *Client) Transport(base http.RoundTripper) http.RoundTripper {
	if base == nil {
		base = http.DefaultTransport
	}
	return &recordingTransport{base: base, recorder: c.recorder}
}

type recordingTransport struct {
	base     http.RoundTripper
	recorder *recorder
}

func (t *recordingTransport) CloseIdleConnections() {
	(&http.Client{Transport: t.base}).CloseIdleConnections()
}

func (t *recordingTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	isCaptured := req.Context().Value(t.recorder) != nil // by a transport that wraps this one
	hasBody := req.Body != nil && req.Body != http.NoBody
	if req.Method != http.MethodPost || !hasBody || isCaptured {
		return t.base.RoundTrip(req)
	}
	switch kind, _ := modelcall.Endpoint(req.URL.Path); kind {
	case modelcall.Other:
	case modelcall.Unsupported:
		t.recorder.warn("calls of this endpoint are not recorded, so usage and cost lack them", "path", req.URL.Path)
	default:
		return t.record(req)
	}
	return t.base.RoundTrip(req)
}

func (t *recordingTransport) record(req *http.Request) (*http.Response, error) {
	ctx := req.Context()
	start := time.Now()
	req = req.WithContext(context.WithValue(ctx, t.recorder, true))
	sent, err := copyBody(req)
	if err != nil {
		t.recorder.drop(1, "the request cannot be read", err)
		return t.base.RoundTrip(req)
	}
	s, _ := ctx.Value(sessionKey{}).(Session)
	exchange := modelcall.New(req, &pb.RecordCallRequest{
		SessionKey: s.Key, SessionMetadata: s.Metadata, Metadata: callMetadata(ctx), StartTime: timestamppb.New(start),
		Agent: s.Agent, Service: s.Service, Environment: s.Environment, Release: s.Release, Tags: s.Tags,
	})
	exchange.Request.Data = sent
	c := &capture{ctx: ctx, recorder: t.recorder, start: start, exchange: exchange}
	asking := modelcall.AskForUsage(req.URL, sent)
	if asking != nil {
		replaceBody(req, asking)
	}
	resp, err := t.base.RoundTrip(req)
	switch {
	case err != nil, resp == nil, resp.Body == nil:
		c.finish(err)
	case resp.StatusCode == http.StatusTemporaryRedirect, resp.StatusCode == http.StatusPermanentRedirect:
		// The HTTP client repeats the request, and that one is recorded.
	default:
		c.observe(resp)
		isReadable := resp.Header.Get("Content-Encoding") == ""
		if asking != nil && resp.StatusCode == http.StatusOK && isReadable {
			hideUsage(resp)
		}
	}
	return resp, err
}

// replaceBody changes a copy of the application's request, and asks for a response that [hideUsage] can read.
func replaceBody(req *http.Request, body []byte) {
	req.Body = io.NopCloser(bytes.NewReader(body))
	req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(body)), nil }
	req.ContentLength = int64(len(body))
	req.Header = req.Header.Clone()
	req.Header.Del("Accept-Encoding") // net/http then decompresses the response itself
}

func hideUsage(resp *http.Response) {
	resp.Body = readCloser{modelcall.HideUsage(resp.Body), resp.Body}
	resp.ContentLength = -1
	resp.Header.Del("Content-Length")
}

// copyBody reads the body of a request, and replaces it with one that has the same bytes and the same error. It cannot
// use GetBody, which in OpenAI's SDK may share its reader with the body.
func copyBody(req *http.Request) ([]byte, error) {
	body := req.Body
	var buffer bytes.Buffer
	buffer.Grow(int(min(max(req.ContentLength, 0), modelcall.MaxBodyBytes)) + bytes.MinRead)
	_, err := buffer.ReadFrom(io.LimitReader(body, modelcall.MaxBodyBytes+1))
	switch {
	case err != nil:
		req.Body = readCloser{io.MultiReader(&buffer, failedReader{err}), body}
		return nil, err
	case buffer.Len() > modelcall.MaxBodyBytes:
		req.Body = readCloser{io.MultiReader(&buffer, body), body}
		return nil, modelcall.ErrTooLarge
	}
	_ = body.Close() // it has been read completely
	req.Body = io.NopCloser(bytes.NewReader(buffer.Bytes()))
	return buffer.Bytes(), nil
}

type readCloser struct {
	io.Reader
	io.Closer
}

type failedReader struct{ err error }

func (r failedReader) Read([]byte) (int, error) { return 0, r.err }

// A capture copies a response as the application reads it. It queues its call once: when the body ends, fails or is closed,
// or when the context ends.
type capture struct {
	ctx      context.Context
	recorder *recorder
	start    time.Time
	body     io.ReadCloser
	// isAudio marks a body that is not copied.
	isAudio bool

	mu sync.Mutex
	// exchange is nil once the call has ended.
	exchange     *modelcall.Exchange
	stopWatching func() bool
}

func (c *capture) observe(resp *http.Response) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.exchange.Status = resp.StatusCode
	c.exchange.Response.Encoding = resp.Header.Get("Content-Encoding")
	c.isAudio = c.exchange.IsAudio(resp.Header.Get("Content-Type"))
	c.body = resp.Body
	resp.Body = c
	c.recorder.open.Store(c, nil)
	c.stopWatching = context.AfterFunc(c.ctx, func() { c.finish(nil) })
}

func (c *capture) Read(p []byte) (int, error) {
	n, err := c.body.Read(p)
	c.mu.Lock()
	if e := c.exchange; e != nil && !c.isAudio && len(e.Response.Data) <= modelcall.MaxBodyBytes {
		e.Response.Data = append(e.Response.Data, p[:n]...)
	}
	c.mu.Unlock()
	if err != nil {
		c.finish(err)
	}
	return n, err
}

func (c *capture) Close() error {
	c.finish(nil)
	return c.body.Close()
}

func (c *capture) finish(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.exchange
	if e == nil {
		return
	}
	c.exchange = nil
	if c.stopWatching != nil {
		c.stopWatching()
	}
	e.Call.EndTime = timestamppb.New(c.start.Add(time.Since(c.start))) // the wall clock may have been set back
	e.ReadToEnd = errors.Is(err, io.EOF)
	e.Failure = describeFailure(c.ctx, err)
	c.recorder.enqueue(e)
	c.recorder.open.Delete(c)
}

// describeFailure returns why a response is incomplete, or "" if the application cancelled or closed it.
func describeFailure(ctx context.Context, err error) string {
	// The timeout of an http.Client can end a request just before it ends the context.
	deadline, hasDeadline := ctx.Deadline()
	switch {
	case hasDeadline && !time.Now().Before(deadline), errors.Is(context.Cause(ctx), context.DeadlineExceeded):
		return "timeout: " + context.DeadlineExceeded.Error()
	case err == nil, ctx.Err() != nil:
		return ""
	case errors.Is(err, io.EOF):
		return "the response ended before it was complete"
	}
	return err.Error()
}
