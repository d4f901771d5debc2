// Package receive reads a server's replies: streams, error details, event payloads and HTTP pages. Checking them is
// left to the caller.
package receive

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// All takes the results of a streaming call and reads the stream to its end. With an error it returns what came before.
func All[T any](stream grpc.ServerStreamingClient[T], err error) (all []*T, _ error) {
	err = Each(stream, err, func(m *T) { all = append(all, m) })
	return all, err
}

// Each is like All, but passes each message to use instead of keeping it.
func Each[T any](stream grpc.ServerStreamingClient[T], err error, use func(*T)) error {
	for err == nil {
		var m *T
		if m, err = stream.Recv(); err == nil {
			use(m)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Detail returns the first detail of type D in a status, or nil.
func Detail[D any](s *status.Status) *D {
	for _, detail := range s.Details() {
		if d, ok := detail.(*D); ok {
			return d
		}
	}
	return nil
}

// A Payload holds the ids in the payload of an event.
type Payload struct {
	NodeID    string `json:"node_id"`
	NodeType  string `json:"node_type"`
	EdgeID    string `json:"edge_id"`
	SessionID string `json:"session_id"`
	// Metadata is that of a new session.
	Metadata map[string]string `json:"metadata"`
}

// PayloadOf decodes the payload of an event.
func PayloadOf(e *pb.Event) (p Payload, err error) {
	if err := json.Unmarshal([]byte(e.GetPayload()), &p); err != nil {
		return p, fmt.Errorf("payload of event %s: %w", e.GetId(), err)
	}
	return p, nil
}

// About returns the id of the record that the event is about.
func (p Payload) About() string { return cmp.Or(p.NodeID, p.EdgeID, p.SessionID) }

// Page gets a page from a plaintext HTTP address.
func Page(ctx context.Context, address, path string) (code int, body string, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return 0, "", err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}
