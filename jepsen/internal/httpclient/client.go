// Package httpclient makes the calls of a gRPC client over HTTP/JSON, so that tests written for gRPC also test the HTTP API.
//
// It knows the server only by its /openapi.json. A call that has no HTTP form goes over gRPC as usual: one without a route
// (reflection, grpc.health.v1), raw bytes, unknown fields, a value that JSON cannot express, or an id too long for a URL.
package httpclient

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	_ "google.golang.org/genproto/googleapis/rpc/errdetails" // the details of errors are decoded by their type names
	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// A Client sends calls to the plaintext address that their gRPC connection has.
type Client struct {
	http       *http.Client
	operations map[string][]operation
	// OverHTTP and OverGRPC count the calls that send a message to a method with a route.
	OverHTTP, OverGRPC atomic.Int64
}

// New reads the routes of the server at address. The caller must call Close.
func New(address string) (*Client, error) {
	c := &Client{http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}, operations: map[string][]operation{}}
	reply, err := c.http.Get("http://" + address + "/openapi.json")
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	var doc struct {
		Paths map[string]map[string]operation
	}
	if err := json.NewDecoder(reply.Body).Decode(&doc); err != nil {
		return nil, fmt.Errorf("/openapi.json: %w", err)
	}
	for path, item := range doc.Paths {
		for verb, op := range item {
			op.verb = strings.ToUpper(verb)
			op.path = path
			all := append(c.operations[op.Method], op)
			slices.SortFunc(all, func(a, b operation) int { return strings.Compare(a.verb, b.verb) }) // GET before POST
			c.operations[op.Method] = all
		}
	}
	return c, nil
}

// Close closes the idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// Unary is a gRPC interceptor. It must be the last of its chain.
func (c *Client) Unary(
	ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	r, ok := c.encode(method, req)
	if !ok {
		return invoke(ctx, method, req, reply, cc, opts...)
	}
	s := &stream{ctx: ctx, address: addressOf(cc), client: c, replied: make(chan struct{})}
	s.gzip = slices.ContainsFunc(opts, func(o grpc.CallOption) bool { _, ok := o.(grpc.CompressorCallOption); return ok })
	s.send(r)
	header, _ := s.Header()
	for _, o := range opts {
		if h, ok := o.(grpc.HeaderCallOption); ok {
			*h.HeaderAddr = header
		}
	}
	return s.RecvMsg(reply)
}

func (c *Client) encode(method string, req any) (request, bool) {
	r, ok := encode(c.operations[method], req)
	if ok {
		c.OverHTTP.Add(1)
	} else if _, isMessage := req.(proto.Message); isMessage && c.operations[method] != nil {
		c.OverGRPC.Add(1)
	}
	return r, ok
}

func addressOf(cc *grpc.ClientConn) string { return strings.TrimPrefix(cc.Target(), "passthrough:///") }

// Stream is a gRPC interceptor. It must be the last of its chain.
func (c *Client) Stream(
	ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, start grpc.Streamer, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if c.operations[method] == nil {
		return start(ctx, desc, cc, method, opts...)
	}
	s := &stream{ctx: ctx, address: addressOf(cc), client: c, method: method, desc: *desc, replied: make(chan struct{})}
	return &undecided{ClientStream: s, http: s, grpc: func() (grpc.ClientStream, error) { return start(ctx, desc, cc, method, opts...) }}, nil
}

// An undecided stream chooses its transport by its first message.
type undecided struct {
	grpc.ClientStream
	http    *stream
	grpc    func() (grpc.ClientStream, error)
	decided bool
}

func (u *undecided) SendMsg(m any) (err error) {
	if !u.decided {
		u.decided = true
		if _, ok := u.http.client.encode(u.http.method, m); !ok {
			if u.ClientStream, err = u.grpc(); err != nil {
				return err
			}
		}
	}
	return u.ClientStream.SendMsg(m)
}

// A stream is one HTTP request and its reply.
type stream struct {
	ctx             context.Context
	client          *Client
	address, method string
	desc            grpc.StreamDesc
	gzip            bool

	// upload is the body of a client stream, from its first message on.
	upload *io.PipeWriter
	once   sync.Once
	// replied is closed when reply or err is set.
	replied chan struct{}
	reply   *http.Response
	lines   *bufio.Reader
	err     error
}

func (s *stream) send(r request) {
	if s.gzip {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		_, _ = w.Write(r.body) // writes to memory cannot fail
		_ = w.Close()
		r.body = compressed.Bytes()
	}
	s.roundTrip(r, bytes.NewReader(r.body))
}

func (s *stream) roundTrip(r request, body io.Reader) {
	defer close(s.replied)
	req, err := http.NewRequestWithContext(s.ctx, r.verb, "http://"+s.address+r.target, body)
	if err != nil {
		s.err = err
		return
	}
	md, _ := metadata.FromOutgoingContext(s.ctx)
	for name, values := range md {
		for _, v := range values {
			if strings.HasSuffix(name, "-bin") { // as gRPC sends it
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			req.Header.Add(name, v)
		}
	}
	if deadline, ok := s.ctx.Deadline(); ok {
		req.Header.Set("memory-graph-timeout", max(time.Until(deadline), 1).String())
	}
	if s.gzip {
		req.Header.Set("Content-Encoding", "gzip")
	}
	if s.reply, err = s.client.http.Do(req); err != nil {
		s.err = s.transportError(err)
		return
	}
	s.lines = bufio.NewReader(s.reply.Body)
}

func (s *stream) transportError(err error) error {
	if s.ctx.Err() != nil {
		return status.FromContextError(s.ctx.Err()).Err()
	}
	return status.Error(codes.Unavailable, err.Error())
}

func (s *stream) startUpload() {
	s.once.Do(func() {
		op := s.client.operations[s.method][0]
		body, upload := io.Pipe()
		s.upload = upload
		context.AfterFunc(s.ctx, func() { upload.CloseWithError(s.ctx.Err()) })
		go s.roundTrip(request{verb: op.verb, target: op.path}, body)
	})
}

func (s *stream) SendMsg(m any) error {
	r, ok := encode(s.client.operations[s.method], m)
	if !ok {
		return status.Errorf(codes.Internal, "a message of %s has no JSON form", s.method)
	}
	if !s.desc.ClientStreams {
		go s.send(r)
		return nil
	}
	s.startUpload()
	if _, err := s.upload.Write(append(r.body, '\n')); err != nil {
		return io.EOF // as in gRPC, RecvMsg has the reason
	}
	return nil
}

func (s *stream) CloseSend() error {
	if !s.desc.ClientStreams {
		return nil
	}
	s.startUpload()
	return s.upload.Close()
}

func (s *stream) Header() (metadata.MD, error) {
	<-s.replied
	if s.reply == nil {
		return nil, nil
	}
	md := metadata.MD{}
	for name, values := range s.reply.Header {
		md.Append(name, values...)
	}
	return md, nil
}

func (s *stream) Trailer() metadata.MD     { return nil }
func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) RecvMsg(m any) error {
	<-s.replied
	if s.err != nil {
		return s.err
	}
	line, err := s.lines.ReadBytes('\n')
	switch failure, failed := bytes.CutPrefix(line, []byte(`{"error":`)); {
	case err == io.EOF && len(line) == 0 && s.reply.StatusCode == http.StatusOK:
		s.err = io.EOF
	case err != nil:
		s.err = s.transportError(err)
	case s.reply.StatusCode != http.StatusOK:
		s.err = decodeStatus(line)
	case failed:
		s.err = decodeStatus(bytes.TrimSuffix(failure, []byte("}\n")))
	default:
		s.err = decodeReply(line, m.(proto.Message))
	}
	if s.err != nil || !s.desc.ServerStreams {
		_ = s.reply.Body.Close() // all that matters has been read
	}
	return s.err
}

// decodeReply passes a reply through the wire format, so that its empty maps are nil as they are over gRPC.
func decodeReply(line []byte, m proto.Message) error {
	if err := protojson.Unmarshal(line, m); err != nil {
		return err
	}
	wire, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return proto.Unmarshal(wire, m)
}

func decodeStatus(body []byte) error {
	st := &statuspb.Status{}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(body, st); err != nil || st.GetCode() == 0 {
		return status.Errorf(codes.Internal, "the error %q is not a google.rpc.Status: %v", body, err)
	}
	return status.ErrorProto(st)
}
