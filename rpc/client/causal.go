package client

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A Causal is a sequence of calls in which each sees what the earlier ones wrote or read, on any node. It tracks the
// highest revision in the replies, and requires the next node to have reached it. This makes Local reads monotonic. It is
// safe for concurrent use and need not be closed.
type Causal struct {
	client *Client

	mu sync.Mutex
	// at is the highest revision seen in the lineage; since is when that lineage was first seen.
	lineage string
	at      uint64
	since   time.Time
	// doubt is set when a call timed out waiting for the revision. The graph may have been replaced by one that never reaches
	// it.
	doubt bool
}

var _ grpc.ClientConnInterface = (*Causal)(nil)

// Causal starts a causally consistent sequence of calls.
func (c *Client) Causal() *Causal { return &Causal{client: c} }

// CausalAfter continues a sequence from its [Causal.Token]. An empty token starts a new one.
func (c *Client) CausalAfter(token string) (*Causal, error) {
	line := c.Causal()
	if token == "" {
		return line, nil
	}
	lineage, revision, ok := strings.Cut(token, "-")
	at, err := strconv.ParseUint(revision, 16, 64)
	hasWrongLength := len(lineage) != 8 || len(revision) != 16
	if !ok || err != nil || hasWrongLength {
		return nil, fmt.Errorf("client: %q is not a valid causal token", token)
	}
	line.lineage = lineage
	line.at = at
	line.since = time.Now()
	return line, nil
}

// Token returns the position of the sequence, so that another process can continue it: `<lineage>-<revision>`, both
// hexadecimal, or "" before the first reply.
func (l *Causal) Token() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lineage == "" {
		return ""
	}
	return fmt.Sprintf("%s-%016x", l.lineage, l.at)
}

// Graph returns a MemoryGraphService stub whose calls belong to the sequence.
func (l *Causal) Graph() graphgrpc.MemoryGraphServiceClient {
	return graphgrpc.NewMemoryGraphServiceClient(l)
}

// Transfer returns a GraphTransferService stub whose calls belong to the sequence.
func (l *Causal) Transfer() graphgrpc.GraphTransferServiceClient {
	return graphgrpc.NewGraphTransferServiceClient(l)
}

// Invoke makes one unary call. Generated stubs call it.
func (l *Causal) Invoke(ctx context.Context, method string, args, reply any, options ...grpc.CallOption) error {
	if l.doubtful() {
		// Health waits for no revision, and its reply carries the current lineage.
		_, _ = l.client.Graph().Health(ctx, &emptypb.Empty{}, option{set: func(s *settings) { s.observer = l }})
	}
	err := l.client.invoke(ctx, method, args, reply, options, l)
	if status.Code(err) == codes.DeadlineExceeded {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.doubt = true
	}
	return err
}

// doubtful returns doubt and clears it.
func (l *Causal) doubtful() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	doubt := l.doubt
	l.doubt = false
	return doubt
}

// NewStream begins a stream. Generated stubs call it.
func (l *Causal) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return l.client.newStream(ctx, desc, method, options, l)
}

// revision returns the revision that a node must have reached, or 0 if l is nil.
func (l *Causal) revision() uint64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.at
}

// note records the headers of a reply to a request that was sent at the given time.
func (l *Causal) note(header metadata.MD, sent time.Time) {
	if l == nil {
		return
	}
	text, _ := firstValue(header, headerRevision)
	lineage, ok := firstValue(header, headerLineage)
	at, err := strconv.ParseUint(text, 10, 64)
	if err != nil || !ok {
		return // a reply of gRPC itself, or of another server
	}
	l.saw(lineage, at, sent)
}

// saw records a revision. A new lineage has higher revisions than the one that it continues, so a lower one belongs to an
// unrelated graph. That is accepted only if the request was sent after the current lineage was first seen; otherwise a
// delayed reply could restore an old lineage.
func (l *Causal) saw(lineage string, at uint64, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case lineage == l.lineage:
		l.at = max(l.at, at)
	case at > l.at || sent.After(l.since):
		l.lineage = lineage
		l.at = at
		l.since = time.Now()
	}
}
