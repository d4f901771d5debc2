package rpc

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// A write is one change on its way into the log. Its request id makes a retry take effect once (docs/DECISIONS.md, D4).
type write struct {
	server *Server
	tenant graph.Tenant
	// credential is the caller's, and empty for a command that the server itself issues.
	credential string
	id         []byte
	// request is the request as it was received. computeFingerprint replaces it by fingerprint, its HMAC, which detects
	// the reuse of an idempotency key for a different request.
	request     []byte
	fingerprint []byte
	// keyed is true if the caller gave an idempotency key.
	keyed bool
	// longLived idempotency keys are kept for a day, others only for the retries of one call.
	longLived bool
}

// newWrite starts a write. Call it before anything modifies req, because the fingerprint must be that of the request as
// received. part numbers the separate writes of one call, such as the chunks of an import.
func (s *Server) newWrite(ctx context.Context, req proto.Message, part uint64) *write {
	return s.newEncodedWrite(ctx, graph.Encode(req), part)
}

// newEncodedWrite is newWrite for a request that is already in canonical encoding.
func (s *Server) newEncodedWrite(ctx context.Context, req []byte, part uint64) *write {
	c := callOf(ctx)
	w := &write{server: s, tenant: c.tenant, credential: credentialID(c), keyed: c.idempotencyKey != "", longLived: !c.shortLived}
	if w.keyed {
		w.id = requestIDForKey(c, part)
	} else {
		w.id = fsm.MintRequestID(time.Now(), rand.Reader)
	}
	w.request = append([]byte("request "+c.method+"\x00"), req...)
	return w
}

// newUnkeyedWrite starts a write that ignores the caller's idempotency key.
func (s *Server) newUnkeyedWrite(ctx context.Context) *write {
	return &write{server: s, tenant: tenantOf(ctx), credential: credentialID(callOf(ctx)), id: fsm.MintRequestID(time.Now(), rand.Reader)}
}

// computeFingerprint sets the fingerprint. The HMAC key is in the log, so a node that has just started first waits
// until it has replayed that entry.
func (w *write) computeFingerprint(ctx context.Context) error {
	if w.fingerprint != nil {
		return nil
	}
	if err := w.server.awaitBootstrap(ctx); err != nil {
		return err
	}
	key := w.server.machine.Store().System().Key
	mac := hmac.New(sha256.New, key[:])
	mac.Write(w.request)
	w.fingerprint, w.request = mac.Sum(nil)[:fsm.RequestIDBytes], nil
	return nil
}

// awaitBootstrap waits until this node has applied the bootstrap command, which holds the cluster's id and key. Every
// read and write begins here, so on a restored cluster it also holds calls until known erasures are applied.
func (s *Server) awaitBootstrap(ctx context.Context) error {
	for {
		changed := s.machine.Changed()
		if s.machine.Store().System().ClusterID != "" {
			return s.awaitErasureReplay(ctx)
		}
		select {
		case <-changed:
		case <-s.stop.Done():
			return errStopping
		case <-ctx.Done():
			if why := s.log.Ready(); why != nil {
				return fmt.Errorf("%w: %w", why, ctx.Err())
			}
			return ctx.Err()
		}
	}
}

// requestIDForKey derives the request id from the caller's idempotency key.
func requestIDForKey(c *call, part uint64) []byte {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(c.tenant)))
	h.Write(binary.BigEndian.AppendUint64(nil, part))
	h.Write([]byte(c.method + "\x00" + c.idempotencyKey))
	id := h.Sum(nil)[:fsm.RequestIDBytes]
	id[0] |= 0x80
	return id
}

// lookupResult returns the stored result of an earlier request with the same idempotency key. ok is false if this node
// has none; a duplicate that it does not know of yet is detected when the command is applied.
func (w *write) lookupResult(ctx context.Context) (result fsm.Result, ok bool, err error) {
	if !w.keyed {
		return result, false, nil
	}
	if err := w.computeFingerprint(ctx); err != nil {
		return result, false, err
	}
	if err := w.server.awaitMinRevision(ctx); err != nil {
		return result, false, err
	}
	if _, ok, err = w.server.machine.Recall(w.tenant, w.id, w.fingerprint, w.server.cfg.Clock().UnixNano()); err != nil || !ok {
		return result, false, err
	}
	// The result holds the record in its current state, and this node may be behind. It is therefore a read, and must
	// be linearizable.
	if err := w.server.retryUntilLeader(ctx, func(ctx context.Context) error { return w.server.log.Barrier(ctx, 0) }); err != nil {
		return result, false, err
	}
	result, ok, err = w.server.machine.Recall(w.tenant, w.id, w.fingerprint, w.server.cfg.Clock().UnixNano())
	if err != nil || !ok {
		return result, false, err
	}
	callOf(ctx).setRevision(result.Revision)
	return result, true, result.Err
}

// propose is the write path: it returns the stored result of a retry, or else runs the before-hooks, commits the
// command and runs the after-hooks. A refusal by a plugin or by the state machine is returned as the error.
func (w *write) propose(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	if stored, ok, err := w.lookupResult(ctx); err != nil || ok {
		return stored, err
	}
	if err := w.server.awaitMinRevision(ctx); err != nil {
		return fsm.Result{}, err
	}
	sent := sentMetadata(c)
	records, err := w.server.runBeforeHooks(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	if err := w.addSubjectDigests(ctx, c, sent); err != nil {
		return fsm.Result{}, err
	}
	if err := w.server.checkRetentionPolicy(ctx, c.GetCreateSession().GetSession().GetMetadata()); err != nil { // plugins may have changed them
		return fsm.Result{}, err
	}
	encoded, err := w.encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	done, err := w.commit(ctx, c, encoded)
	if err == nil {
		w.server.runAfterHooks(ctx, records, done, len(encoded))
	}
	return done, err
}

// proposeEncoded is propose for a command that encode has already encoded. It runs no hooks.
func (w *write) proposeEncoded(ctx context.Context, c *logpb.Command, encoded []byte) (fsm.Result, error) {
	if stored, ok, err := w.lookupResult(ctx); err != nil || ok {
		return stored, err
	}
	if err := w.server.awaitMinRevision(ctx); err != nil {
		return fsm.Result{}, err
	}
	return w.commit(ctx, c, encoded)
}

// encode adds the tenant, the request id and the fingerprint to the command, and encodes it for the log.
func (w *write) encode(ctx context.Context, c *logpb.Command) ([]byte, error) {
	c.CredentialId = w.credential
	if err := checkReplySize(c); err != nil {
		return nil, err
	}
	if err := w.server.checkNodeFields(ctx, c); err != nil {
		return nil, err
	}
	if err := w.computeFingerprint(ctx); err != nil {
		return nil, err
	}
	c.Tenant, c.RequestId, c.Fingerprint, c.Keyed = uint32(w.tenant), w.id, w.fingerprint, w.keyed && w.longLived
	encoded, err := fsm.EncodeCommand(c)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", c.Operation, err)
	}
	return encoded, nil
}

// commit proposes the encoded command and waits until this node has applied it.
func (w *write) commit(ctx context.Context, c *logpb.Command, encoded []byte) (result fsm.Result, err error) {
	start, checkedAt := time.Now(), w.server.machine.Applied()
	if stored, done, err := w.checkReferences(ctx, c); done {
		return stored, err
	}
	correction := w.server.tokenCorrection(w.tenant, c.GetWriteRecords())
	w.server.metrics.Buffered(1)
	defer w.server.metrics.Buffered(-1)
	ctx, end := tracing.Span(ctx, "propose")
	defer func() { end(err) }()
	err = w.server.retryUntilLeader(ctx, func(ctx context.Context) error {
		result, err = w.server.log.Propose(ctx, encoded)
		return err
	})
	if err != nil {
		return result, err
	}
	callOf(ctx).setRevision(result.Revision)
	if result.Err == nil {
		w.server.recordCommit(c, result, telemetry.Change{Took: time.Since(start), Tokens: correction})
	} else {
		w.server.purgeLateWrite(ctx, c, checkedAt, result)
	}
	return result, result.Err
}

// Bytes that a reply needs beyond the command: for each record (times, revision, session, longer length prefixes), and
// once for the envelope.
const (
	recordOverhead = 128
	replyOverhead  = 1 << 10
)

// checkReplySize refuses a command whose records could not be read back, because clients reject a reply over
// graph.MaxReplyBytes.
func checkReplySize(c *logpb.Command) error {
	size, records := proto.Size(c), 1
	if create := c.GetCreateNodes(); create != nil {
		records = len(create.Nodes)
	}
	if size += records*(recordOverhead+writtenByBytes(c)) + replyOverhead; size <= graph.MaxReplyBytes {
		return nil
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
		"the records of the request take %d bytes with their ids and timestamps, but a reply holds at most %d: split the request", size, graph.MaxReplyBytes)}
}

// newID generates an id for a record whose caller supplied none.
func newID() string { return uuid.Must(uuid.NewV7()).String() }

// assignID gives a node an id if it has none.
func assignID(n *pb.Node) {
	if n.Id == "" {
		graph.SetID(n, newID())
	}
}

// createNodes returns the command that creates the nodes.
func createNodes(nodes ...*pb.Node) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_CreateNodes{CreateNodes: &logpb.CreateNodes{Nodes: nodes}}}
}

// firstNode returns the first node of a result, or nil.
func firstNode(r fsm.Result) *pb.Node {
	if len(r.Nodes) == 0 {
		return nil
	}
	return r.Nodes[0]
}
