package transfer

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// An importStream is the state of one Import call: what it has committed, and what its resume token is made of.
type importStream struct {
	service *Service
	tenant  graph.Tenant
	// skip is the number of chunks that an earlier stream committed. After them, seen must equal expected.
	skip     uint64
	expected [txn.TokenPartSize]byte
	// chunks counts the chunks committed or skipped, and seen is their running digest.
	chunks uint64
	seen   [sha256.Size]byte
	done   pb.ImportResponse
	// inFlight waits for the chunk being committed and counts it. It is nil if there is none.
	inFlight func() error
}

// Import writes records, each message as one atomic command. While one chunk is being committed, the next is received
// and validated.
func (s *Service) Import(stream grpc.ClientStreamingServer[pb.ImportRequest, pb.ImportResponse]) error {
	ctx := stream.Context()
	im := &importStream{service: s, tenant: txn.TenantOf(ctx)}
	defer func() { _ = im.wait() }() // also after a panic; on other paths the error has been returned
	received := im.receive(stream)
	// The error of an earlier chunk takes precedence, and the resume token must count the chunk in flight.
	if err := cmp.Or(im.wait(), received); err != nil {
		return im.withResumeToken(txn.WithCancelCause(ctx, err))
	}
	if im.chunks < im.skip {
		return im.withResumeToken(graph.Invalidf("resume_token", "covers %s, but only %d %s sent",
			plural.Count(im.skip, "chunk"), im.chunks, plural.Choose(im.chunks, "was", "were")))
	}
	s.KeepQuarantined(ctx) // imported documents have the lookup keys of another cluster
	im.done.ResumeToken = im.token()
	return stream.SendAndClose(&im.done)
}

// receive handles the messages of a stream until it ends. The last chunk may still be in flight afterwards.
func (im *importStream) receive(stream grpc.ClientStreamingServer[pb.ImportRequest, pb.ImportResponse]) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := im.chunk(stream.Context(), req); err != nil {
			return err
		}
	}
}

// withResumeToken adds to an error the resume token and the totals of the chunks committed so far.
func (im *importStream) withResumeToken(err error) error {
	if im.chunks == 0 || im.chunks < im.skip {
		return err
	}
	decimal := func(n int64) string { return strconv.FormatInt(n, 10) }
	return &txn.MetadataError{Err: err, Metadata: map[string]string{
		"resume_token": im.token(), "chunks": strconv.FormatUint(im.chunks, 10),
		"nodes_created": decimal(im.done.NodesCreated), "nodes_unchanged": decimal(im.done.NodesUnchanged),
		"edges_created": decimal(im.done.EdgesCreated), "edges_unchanged": decimal(im.done.EdgesUnchanged),
	}}
}

// chunk validates one message and starts to commit it, unless an earlier stream has committed it. The error may come
// from this chunk or from the previous chunk.
func (im *importStream) chunk(ctx context.Context, req *pb.ImportRequest) error {
	if req.ResumeToken != "" {
		if err := cmp.Or(im.wait(), im.resume(req.ResumeToken)); err != nil {
			return err
		}
		req.ResumeToken = ""
	}
	encoded := graph.Encode(req)
	body := sha256.Sum256(encoded)
	if im.chunks < im.skip {
		im.markCommitted(body)
		if im.chunks == im.skip && [txn.TokenPartSize]byte(im.seen[:]) != im.expected {
			return graph.Invalidf("resume_token", "does not match the chunks that were sent")
		}
		return nil
	}
	if len(req.Conversations)+len(req.SessionUsers) > 0 {
		return im.sessions(ctx, req, body)
	}
	if req.Traffic != nil {
		return im.traffic(ctx, req, body)
	}
	dropForgedWriters(txn.CallOf(ctx), req)
	if len(encoded) > graph.MaxRequestBytes && !isLongImport(req) {
		return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
			"received message larger than max (%d vs. %d)", len(encoded), graph.MaxRequestBytes)} // as gRPC words it
	}
	if err := CheckImport(req); err != nil {
		return err
	}
	if len(req.Nodes)+len(req.Edges) == 0 {
		if err := im.wait(); err != nil {
			return err
		}
		im.markCommitted(body)
		return nil
	}
	// Do as much as possible while the previous chunk is still being committed.
	part := im.chunks
	if im.inFlight != nil {
		part++
	}
	w := im.service.Engine.NewEncodedWrite(ctx, encoded, part)
	command := &logpb.Command{Operation: &logpb.Command_Import{Import: &logpb.Import{Nodes: req.Nodes, Edges: req.Edges}}}
	propose, err := im.service.prepareImport(ctx, w, command, req.WithoutPlugins)
	if err := cmp.Or(im.wait(), err); err != nil {
		return err
	}
	if err := im.service.Engine.CheckUnscreenedImport(ctx, req.Nodes, req.WithoutPlugins); err != nil {
		return err
	}
	if err := im.service.checkErased(ctx, req.Nodes); err != nil {
		return err
	}
	im.startCommit(ctx, body, propose)
	return nil
}

// sessions looks up the conversations of a message, and adds its users to their sessions.
func (im *importStream) sessions(ctx context.Context, req *pb.ImportRequest, body [sha256.Size]byte) error {
	if len(req.Nodes)+len(req.Edges) > 0 || req.Traffic != nil {
		return graph.Invalidf("conversations", "and session_users cannot be sent with nodes, edges or traffic")
	}
	err := im.wait()
	if err == nil && len(req.Conversations) > 0 {
		im.done.Conversations, err = im.service.findConversations(ctx, req.Conversations)
	}
	if err == nil && len(req.SessionUsers) > 0 {
		err = im.service.addUsers(ctx, req.SessionUsers)
	}
	if err == nil {
		im.markCommitted(body)
	}
	return err
}

// traffic records the spans and calls of a message.
func (im *importStream) traffic(ctx context.Context, req *pb.ImportRequest, body [sha256.Size]byte) error {
	if err := im.wait(); err != nil {
		return err
	}
	if err := im.service.RecordTraffic(ctx, req, &im.done); err != nil {
		return err
	}
	im.markCommitted(body)
	return nil
}

// prepareImport returns the function that commits a chunk. It encodes the command at once unless plugins must see it.
// Hooks run only when the chunk's turn comes, because a retry must not run them again.
func (s *Service) prepareImport(ctx context.Context, w *txn.Write, c *logpb.Command, verbatim bool) (func() (fsm.Result, error), error) {
	if err := s.restoreSubjects(ctx, c.GetImport()); err != nil {
		return nil, err
	}
	if err := s.markFolded(ctx, c.GetImport().Nodes); err != nil {
		return nil, err
	}
	if op := c.GetImport(); len(op.Nodes) == 1 && stored.HasLongText(op.Nodes[0]) {
		return func() (fsm.Result, error) { return s.proposeLongImport(ctx, w, op.Nodes[0], verbatim) }, nil
	}
	screened := false
	if !verbatim {
		var err error
		if screened, err = s.Engine.HasActivePlugins(ctx); err != nil {
			return nil, err
		}
	}
	if screened {
		if err := refuseSharedSpans(c.GetImport().Nodes); err != nil {
			return nil, err
		}
	}
	if err := s.matchStoredSpans(ctx, c.GetImport().Nodes); err != nil {
		return nil, err
	}
	if screened {
		return func() (fsm.Result, error) { return proposeImport(ctx, w, c) }, nil
	}
	if err := w.AddSubjectDigests(ctx, c, txn.SentMetadata(c)); err != nil {
		return nil, err
	}
	change, err := w.Encode(ctx, c)
	return func() (fsm.Result, error) { return w.ProposeEncoded(ctx, c, change) }, err
}

// markCommitted adds a chunk to the count and to the running digest.
func (im *importStream) markCommitted(body [sha256.Size]byte) {
	im.chunks++
	im.seen = sha256.Sum256(append(im.seen[:], body[:]...))
}

// CheckImport validates the records of one import message.
func CheckImport(req *pb.ImportRequest) error {
	for i, n := range req.Nodes {
		if n.GetRecording().GetScoreRule() != nil { // a file must not make the server spend
			return graph.Invalidf(txn.At("nodes", i), "is a score rule, which cannot be imported: use `score watch`")
		}
		if n.GetRecording().GetAlert() != nil { // a file must not make the server send a message
			return graph.Invalidf(txn.At("nodes", i), "is an alert, which cannot be imported")
		}
	}
	if isLongImport(req) {
		return checkLongImport(req.Nodes[0])
	}
	if err := txn.AtMost("nodes", len(req.Nodes)+len(req.Edges), graph.MaxImportRecords); err != nil {
		return err
	}
	for i, n := range req.Nodes {
		if err := graph.CheckImport("", n); err != nil {
			return graph.CheckImport(txn.At("nodes", i), n)
		}
	}
	for i, e := range req.Edges {
		if err := graph.CheckImportEdge("", e); err != nil {
			return graph.CheckImportEdge(txn.At("edges", i), e)
		}
	}
	return nil
}

// startCommit commits a chunk in the background; wait waits for it.
func (im *importStream) startCommit(ctx context.Context, body [sha256.Size]byte, propose func() (fsm.Result, error)) {
	done := make(chan chunkResult, 1)
	im.inFlight = func() error {
		defer admission.Yield(ctx)()
		o := <-done
		if o.err != nil {
			return o.err
		}
		im.markCommitted(body)
		im.done.NodesCreated += o.imported.NodesCreated
		im.done.NodesUnchanged += o.imported.NodesUnchanged
		im.done.EdgesCreated += o.imported.EdgesCreated
		im.done.EdgesUnchanged += o.imported.EdgesUnchanged
		return nil
	}
	release := txn.CallOf(ctx).Ticket.DetachTurn()
	go func() {
		result, err := panics.Call(propose)
		release()
		done <- chunkResult{imported: result.Imported, err: err}
	}()
}

// A chunkResult is the result of committing a chunk.
type chunkResult struct {
	imported graph.Imported
	err      error
}

// wait waits for the chunk in flight, if there is one.
func (im *importStream) wait() error {
	inFlight := im.inFlight
	im.inFlight = nil
	if inFlight == nil {
		return nil
	}
	return inFlight()
}

// tokens returns the codec of resume tokens. Their request hash is the digest of the committed chunks.
func (im *importStream) tokens() txn.Tokens {
	return txn.Tokens{System: im.service.Engine.Machine.Store().System(), Tenant: im.tenant, Field: "resume_token"}
}

func (im *importStream) token() string {
	t := im.tokens()
	copy(t.Selection[:], im.seen[:])
	return t.Sign(im.chunks, 0)
}

// resume verifies the token of an earlier stream. Only the first message may carry one.
func (im *importStream) resume(token string) error {
	if im.chunks > 0 {
		return graph.Invalidf("resume_token", "is allowed only in the first message")
	}
	t := im.tokens()
	selection, err := t.Peek(token)
	if err != nil {
		return err
	}
	t.Selection = selection
	im.expected = selection
	im.skip, _, err = t.Verify(token)
	return err
}

// dropForgedWriters removes written_by from the records of an import unless the caller is an operator. In an import,
// apply fills an empty written_by with the caller's credential. In every other command it overwrites the field.
func dropForgedWriters(c *txn.Call, req *pb.ImportRequest) {
	if c.Identity.Role == auth.Operator {
		return
	}
	for _, n := range req.Nodes {
		n.WrittenBy = ""
		if s := n.GetSession(); s != nil {
			s.WrittenBy = ""
		}
	}
	for _, e := range req.Edges {
		e.WrittenBy = ""
	}
}

// proposeImport is propose for an import. Records that skipStored removed count as unchanged, and an error names a
// record by its index in the request.
func proposeImport(ctx context.Context, w *txn.Write, c *logpb.Command) (fsm.Result, error) {
	op := c.GetImport()
	nodes := op.Nodes
	edges := op.Edges
	done, err := w.Propose(ctx, c)
	done.Imported.NodesUnchanged += int64(len(nodes) - len(op.Nodes))
	done.Imported.EdgesUnchanged += int64(len(edges) - len(op.Edges))
	return done, restoreIndex(restoreIndex(err, "nodes", nodes, op.Nodes), "edges", edges, op.Edges)
}

// restoreIndex rewrites the index in an error's field from the record's index in left to its index in all. It goes
// backwards so that no index is rewritten twice.
func restoreIndex[R comparable](err error, field string, all, left []R) error {
	if err == nil || len(all) == len(left) {
		return err
	}
	for i, one := range slices.Backward(left) {
		err = txn.RenameField(err, txn.At(field, i), txn.At(field, slices.Index(all, one)))
	}
	return err
}
