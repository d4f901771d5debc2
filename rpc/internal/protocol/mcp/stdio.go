package mcp

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// Serve answers one agent over newline-delimited JSON until in ends or ctx is done.
func (c *Client) Serve(ctx context.Context, version string, in io.Reader, out io.Writer) error {
	sets, err := c.toolSets()
	if err != nil {
		return err
	}
	s := newServer(version, sets, true, func(context.Context) *Client { return c })
	conn := &stdio{in: bufio.NewReader(in), out: out, answered: make(chan struct{}, 1), pending: map[jsonrpc.ID]bool{}}
	conn.open, conn.close = context.WithCancel(ctx)
	defer conn.close()
	if err := s.Run(ctx, conn); ctx.Err() == nil {
		return err
	}
	return nil
}

// stdio is the transport and its one connection. The SDK's own ends at a malformed line, and drops the calls that are
// running when the input ends, writes included.
type stdio struct {
	in       *bufio.Reader
	open     context.Context
	close    context.CancelFunc
	answered chan struct{}

	mu      sync.Mutex
	out     io.Writer
	pending map[jsonrpc.ID]bool
}

func (s *stdio) Connect(context.Context) (sdk.Connection, error) { return s, nil }
func (s *stdio) SessionID() string                               { return "" }

func (s *stdio) Close() error {
	s.close()
	return nil
}

func (s *stdio) Read(context.Context) (jsonrpc.Message, error) {
	var message jsonrpc.Message
	done := make(chan error, 1)
	go func() { // a read of standard input cannot be interrupted, so after Close this ends with the input
		var err error
		message, err = s.next()
		done <- err
	}()
	select {
	case err := <-done:
		return message, err
	case <-s.open.Done():
		return nil, io.EOF
	}
}

// next returns the next message, and answers malformed lines itself.
func (s *stdio) next() (jsonrpc.Message, error) {
	for {
		line, err := s.readLine()
		if err != nil {
			s.awaitAnswers()
			return nil, err
		}
		message, err := jsonrpc.DecodeMessage(line)
		if len(line) > MaxRequestBytes {
			err = fmt.Errorf("the message exceeds %d bytes", MaxRequestBytes)
		}
		if err == nil {
			// A subscription lasts as long as the connection.
			if r, ok := message.(*jsonrpc.Request); ok && r.IsCall() && r.Method != "subscriptions/listen" {
				s.mu.Lock()
				s.pending[r.ID] = true
				s.mu.Unlock()
			}
			return message, nil
		}
		if err := s.writeLine(errorResponse(requestID(line), jsonrpc.CodeParseError, err.Error()), jsonrpc.ID{}); err != nil {
			return nil, err
		}
	}
}

// trailingID matches an id that is the last member of a message, where some clients put it.
var trailingID = regexp.MustCompile(`[,{]\s*"id"\s*:\s*(0|-?[1-9]\d*|"[ !#-\[\]-~]*")\s*}\s*$`)

// requestID returns the id of a message that is malformed or has lost its middle, or nil. A client waits for a response with
// that id.
func requestID(line []byte) json.RawMessage {
	d := json.NewDecoder(bytes.NewReader(line))
	_, err := d.Token()
	for err == nil && d.More() {
		var name json.Token
		var value json.RawMessage
		if name, err = d.Token(); err == nil {
			if err = d.Decode(&value); err == nil && name == "id" {
				return value
			}
		}
	}
	if m := trailingID.FindSubmatch(line[max(0, len(line)-tailBytes):]); m != nil {
		return m[1]
	}
	return nil
}

// tailBytes is how much of the end of an oversized line is kept.
const tailBytes = 256

// readLine returns the next line that is not blank. Of a line above the limit it keeps that many bytes, and its end.
func (s *stdio) readLine() (line []byte, err error) {
	for {
		part, err := s.in.ReadSlice('\n')
		line = append(line, part...)
		if len(line) > MaxRequestBytes+tailBytes {
			line = append(line[:MaxRequestBytes], line[len(line)-tailBytes:]...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case len(bytes.TrimSpace(line)) > 0:
			return line, nil
		case err != nil:
			return nil, err
		default:
			line = nil
		}
	}
}

func (s *stdio) awaitAnswers() {
	for timeout := time.After(callTimeout); ; {
		s.mu.Lock()
		pending := len(s.pending)
		s.mu.Unlock()
		if pending == 0 {
			return
		}
		select {
		case <-s.answered:
		case <-timeout:
			return
		case <-s.open.Done():
			return
		}
	}
}

func (s *stdio) Write(_ context.Context, message jsonrpc.Message) error {
	line, err := jsonrpc.EncodeMessage(message)
	if err != nil {
		return err
	}
	var answers jsonrpc.ID
	if r, ok := message.(*jsonrpc.Response); ok {
		answers = r.ID
	}
	return s.writeLine(line, answers)
}

func (s *stdio) writeLine(line []byte, answers jsonrpc.ID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, err := s.out.Write(append(line, '\n'))
	delete(s.pending, answers)
	select {
	case s.answered <- struct{}{}:
	default:
	}
	return err
}
