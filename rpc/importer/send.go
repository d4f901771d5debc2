package importer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// maxChunkBytes is how large a chunk grows before it is sent. One record more than fits is at most 2,000,000 bytes and
	// a little (a tool call's parameters and its result), so a chunk stays below graph.MaxRequestBytes.
	maxChunkBytes = 2 << 20
	// recordOverhead bounds the bytes that a chunk adds to each record: tag and length.
	recordOverhead = 8
	// windowChunks and windowBytes bound what one stream carries, which is held until the server has committed it.
	windowChunks = 32
	windowBytes  = 16 << 20
	// aheadChunks is how many chunks may wait while one is being sent: reading goes on meanwhile.
	aheadChunks = 2
)

// An origin is where a record comes from.
type origin struct {
	source, where string
	line          int // when where is empty
}

func (o origin) position() string {
	if o.where == "" && o.line > 0 {
		return fmt.Sprintf("line %d", o.line)
	}
	return o.where
}

// A chunk is one atomic change, with the origins of its records.
type chunk struct {
	req              pb.ImportRequest
	size             int
	nodesOf, edgesOf []origin
}

func (c *chunk) records() int { return len(c.req.Nodes) + len(c.req.Edges) }

// A sender packs records into chunks, which a goroutine of its own sends down one stream after the other. finish or abort
// ends it and waits for it.
type sender struct {
	ctx    context.Context
	cancel context.CancelFunc
	dry    bool
	// withoutPlugins is set on every chunk: see Options.
	withoutPlugins bool

	now   *chunk
	queue chan *chunk
	// done is closed when the goroutine is over; err and delivery.sum are its results.
	done     chan struct{}
	err      error
	delivery *delivery
}

// newSender starts a sender; a dry one sends nothing. refused is called, from the goroutine, for each record that the
// server does not take.
func newSender(ctx context.Context, client graphgrpc.GraphTransferServiceClient, dry bool, refused func(origin, Kind, string)) *sender {
	s := &sender{ctx: ctx, cancel: func() {}, dry: dry}
	if dry {
		return s
	}
	s.ctx, s.cancel = context.WithCancel(ctx)
	s.queue = make(chan *chunk, aheadChunks)
	s.done = make(chan struct{})
	s.delivery = &delivery{ctx: s.ctx, client: client, refused: refused, lost: make(map[string]string)}
	go func(queue <-chan *chunk) {
		defer close(s.done)
		s.err = s.delivery.run(queue)
	}(s.queue)
	return s
}

func (s *sender) node(n *pb.Node, o origin) error {
	if s.dry {
		return nil
	}
	size := proto.Size(n)
	if stored.HasLongText(n) { // the server takes such a node only by itself
		size = max(size, maxChunkBytes)
	}
	if err := s.reserve(size); err != nil {
		return err
	}
	s.now.req.Nodes = append(s.now.req.Nodes, n)
	s.now.nodesOf = append(s.now.nodesOf, o)
	return nil
}

func (s *sender) edge(e *pb.Edge, o origin) error {
	if s.dry {
		return nil
	}
	if err := s.reserve(proto.Size(e)); err != nil {
		return err
	}
	s.now.req.Edges = append(s.now.req.Edges, e)
	s.now.edgesOf = append(s.now.edgesOf, o)
	return nil
}

// reserve makes space for a record, in a new chunk if the current one is full.
func (s *sender) reserve(size int) error {
	size += recordOverhead
	if s.now != nil && (s.now.size+size > maxChunkBytes || s.now.records() == graph.MaxImportRecords) {
		if err := s.pass(); err != nil {
			return err
		}
	}
	if s.now == nil {
		s.now = &chunk{req: pb.ImportRequest{WithoutPlugins: s.withoutPlugins}}
	}
	s.now.size += size
	return nil
}

// pass gives the chunk to the goroutine, unless that has stopped.
func (s *sender) pass() error {
	full := s.now
	s.now = nil
	select {
	case s.queue <- full:
		return nil
	case <-s.done:
		if s.err == nil {
			return errors.New("sending has stopped")
		}
		return s.err
	}
}

// finish sends the remaining records.
func (s *sender) finish() error {
	if s.dry {
		return nil
	}
	if s.now != nil {
		if err := s.pass(); err != nil {
			return err
		}
	}
	close(s.queue)
	s.queue = nil
	<-s.done
	return s.err
}

// abort stops sending, and returns the counts that the server has acknowledged. After finish, nothing is left to stop.
func (s *sender) abort() committed {
	s.cancel()
	if s.dry {
		return committed{}
	}
	if s.queue != nil {
		close(s.queue)
		s.queue = nil
		<-s.done
	}
	return s.delivery.sum
}

// committed counts the records that the server has acknowledged.
type committed struct{ created, unchanged int64 }

// A delivery sends chunks. It keeps the chunks of the open stream, because the server reports refusals only at the end of
// a stream. It removes the offending records from a refused chunk, and sends the rest again.
type delivery struct {
	ctx     context.Context
	client  graphgrpc.GraphTransferServiceClient
	refused func(origin, Kind, string)
	sum     committed

	stream grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]
	window []*chunk
	bytes  int
	// lost are ids to which nothing can refer, and why; what does is not sent.
	lost map[string]string
}

func (d *delivery) run(queue <-chan *chunk) error {
	for c := range queue {
		if err := d.send(c); err != nil {
			return err
		}
	}
	return d.closeStream()
}

// send puts a chunk on the stream, and ends the stream when it carries enough.
func (d *delivery) send(c *chunk) error {
	d.drop(c)
	if c.records() == 0 {
		return nil
	}
	if d.stream == nil {
		stream, err := d.client.Import(d.ctx)
		if err != nil {
			return err
		}
		d.stream = stream
	}
	d.window = append(d.window, c)
	d.bytes += c.size
	if err := d.stream.Send(&c.req); err != nil && !errors.Is(err, io.EOF) {
		return err
	} else if err == nil && len(d.window) < windowChunks && d.bytes < windowBytes {
		return nil
	}
	return d.closeStream() // after io.EOF the answer says why the server has ended the stream
}

// closeStream ends the stream, and handles the records that the server has refused.
func (d *delivery) closeStream() error {
	if d.stream == nil {
		return nil
	}
	stream, window := d.stream, d.window
	d.stream = nil
	d.window = nil
	d.bytes = 0
	answer, err := stream.CloseAndRecv()
	if err == nil {
		d.count(answer)
		return nil
	}
	done, answer := progressOf(err)
	d.count(answer)
	if !isRefusal(err) || done >= len(window) {
		return err
	}
	if err := d.isolate(window[done], err); err != nil {
		return err
	}
	for _, c := range window[done+1:] {
		if err := d.send(c); err != nil {
			return err
		}
	}
	return d.closeStream()
}

func (d *delivery) count(r *pb.ImportResponse) {
	d.sum.created += r.GetNodesCreated() + r.GetEdgesCreated()
	d.sum.unchanged += r.GetNodesUnchanged() + r.GetEdgesUnchanged()
}
