package txn

import (
	"cmp"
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

// A Write is one change on its way into the log. Its request id makes a retry take effect once (docs/internals/decisions.md, D4).
type Write struct {
	engine *Engine
	tenant graph.Tenant
	// credential is the id of the caller's credential, and empty for a command that the server itself issues.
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
	// term, unless it is 0, is the only term in which the command may be committed.
	term uint64
}

// NewWrite starts a write. Call it before anything modifies req, because the fingerprint must be that of the request as
// received. part numbers the separate writes of one call, such as the chunks of an import.
func (e *Engine) NewWrite(ctx context.Context, req proto.Message, part uint64) *Write {
	return e.NewEncodedWrite(ctx, graph.Encode(req), part)
}

// NewEncodedWrite is NewWrite for a request that is already in canonical encoding.
func (e *Engine) NewEncodedWrite(ctx context.Context, req []byte, part uint64) *Write {
	c := CallOf(ctx)
	w := e.NewUnkeyedWrite(ctx)
	if c.IdempotencyKey != "" {
		w.id = requestIDForKey(c, part)
		w.keyed = true
		w.longLived = !c.ShortLived
	}
	w.request = append([]byte("request "+c.Method+"\x00"), req...)
	return w
}

// NewUnkeyedWrite starts a write that ignores the caller's idempotency key.
func (e *Engine) NewUnkeyedWrite(ctx context.Context) *Write {
	c := CallOf(ctx)
	return &Write{engine: e, tenant: c.Tenant, credential: c.CredentialID(), id: fsm.MintRequestID(time.Now(), rand.Reader)}
}

// computeFingerprint sets the fingerprint. The HMAC key is in the log, so a node that has just started first waits
// until it has replayed that entry.
func (w *Write) computeFingerprint(ctx context.Context) error {
	if w.fingerprint != nil {
		return nil
	}
	if err := w.engine.AwaitBootstrap(ctx); err != nil {
		return err
	}
	key := w.engine.Machine.Store().System().Key
	mac := hmac.New(sha256.New, key[:])
	mac.Write(w.request)
	w.fingerprint = mac.Sum(nil)[:fsm.RequestIDBytes]
	w.request = nil
	return nil
}

// requestIDForKey derives the request id from the caller's idempotency key.
func requestIDForKey(c *Call, part uint64) []byte {
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(c.Tenant)))
	h.Write(binary.BigEndian.AppendUint64(nil, part))
	h.Write([]byte(c.Method + "\x00" + c.IdempotencyKey))
	id := h.Sum(nil)[:fsm.RequestIDBytes]
	id[0] |= 0x80
	return id
}

// LookupResult returns the stored result of an earlier request with the same idempotency key. ok is false if this node
// has none; a duplicate that it does not know of yet is detected when the command is applied.
func (w *Write) LookupResult(ctx context.Context) (result fsm.Result, ok bool, err error) {
	if !w.keyed {
		return result, false, nil
	}
	if err := w.computeFingerprint(ctx); err != nil {
		return result, false, err
	}
	if err := w.engine.awaitMinRevision(ctx); err != nil {
		return result, false, err
	}
	if _, ok, err = w.engine.Machine.Recall(w.tenant, w.id, w.fingerprint, w.engine.Clock().UnixNano()); err != nil || !ok {
		return result, false, err
	}
	// The result holds the record in its current state, and this node may be behind. It is therefore a read, and must
	// be linearizable.
	if err := w.engine.Barrier(ctx); err != nil {
		return result, false, err
	}
	result, ok, err = w.engine.Machine.Recall(w.tenant, w.id, w.fingerprint, w.engine.Clock().UnixNano())
	if err != nil || !ok {
		return result, false, err
	}
	CallOf(ctx).SetRevision(result.Revision)
	return result, true, result.Err
}

// Propose is the write path: it returns the stored result of a retry, or else runs the before-hooks, commits the
// command and runs the after-hooks. A refusal by a plugin or by the state machine is returned as the error.
func (w *Write) Propose(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	if stored, ok, err := w.LookupResult(ctx); err != nil || ok {
		return stored, err
	}
	if err := w.engine.awaitMinRevision(ctx); err != nil {
		return fsm.Result{}, err
	}
	sent := SentMetadata(c)
	records, err := w.engine.runBeforeHooks(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	if err := w.AddSubjectDigests(ctx, c, sent); err != nil {
		return fsm.Result{}, err
	}
	if err := w.engine.CheckSession(ctx, c.GetCreateSession().GetSession().GetMetadata()); err != nil { // plugins may have changed them
		return fsm.Result{}, err
	}
	encoded, err := w.Encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	done, err := w.commit(ctx, c, encoded)
	if err == nil {
		w.engine.runAfterHooks(ctx, records, done, len(encoded))
	}
	return done, err
}

// ProposeEncoded is Propose for a command that Encode has already encoded. It runs no hooks.
func (w *Write) ProposeEncoded(ctx context.Context, c *logpb.Command, encoded []byte) (fsm.Result, error) {
	if stored, ok, err := w.LookupResult(ctx); err != nil || ok {
		return stored, err
	}
	if err := w.engine.awaitMinRevision(ctx); err != nil {
		return fsm.Result{}, err
	}
	return w.commit(ctx, c, encoded)
}

// Encode adds the tenant, the request id and the fingerprint to the command, and encodes it for the log.
func (w *Write) Encode(ctx context.Context, c *logpb.Command) ([]byte, error) {
	c.CredentialId = w.credential
	if err := checkReplySize(c); err != nil {
		return nil, err
	}
	if err := w.engine.checkNodeFields(ctx, c); err != nil {
		return nil, err
	}
	if err := w.computeFingerprint(ctx); err != nil {
		return nil, err
	}
	c.Tenant = uint32(w.tenant)
	c.RequestId = w.id
	c.Fingerprint = w.fingerprint
	c.Keyed = w.keyed && w.longLived
	if sys := w.engine.Machine.Store().System(); sys.FeatureLevel >= Level9 {
		c.EncodedAt = cmp.Or(c.EncodedAt, sys.Applied)
	}
	encoded, err := fsm.EncodeCommand(c)
	if err != nil {
		return nil, fmt.Errorf("encode %T: %w", c.Operation, err)
	}
	return encoded, nil
}

// commit proposes the encoded command and waits until this node has applied it.
func (w *Write) commit(ctx context.Context, c *logpb.Command, encoded []byte) (result fsm.Result, err error) {
	start := time.Now()
	checkedAt := w.engine.Machine.Applied()
	if stored, done, err := w.checkReferences(ctx, c); done {
		return stored, err
	}
	correction := w.engine.tokenCorrection(w.tenant, c.GetWriteRecords())
	w.engine.Metrics.Buffered(1)
	defer w.engine.Metrics.Buffered(-1)
	ctx, end := tracing.Span(ctx, "propose")
	defer func() { end(err) }()
	err = w.engine.RetryUntilLeader(ctx, func(ctx context.Context) error {
		result, err = w.propose(ctx, encoded)
		return err
	})
	if err != nil {
		w.purgeAbandonedWrite(ctx, c, checkedAt, err)
		return result, err
	}
	w.term = 0 // the commit has confirmed it
	CallOf(ctx).SetRevision(result.Revision)
	if result.Err == nil {
		w.engine.recordCommit(c, result, telemetry.Change{Took: time.Since(start), Tokens: correction})
	} else {
		w.purgeLateWrite(ctx, c, checkedAt, result)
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
	size := graph.EncodedSize(c)
	records := 1
	if create := c.GetCreateNodes(); create != nil {
		records = len(create.Nodes)
	}
	size += records*(recordOverhead+writtenByBytes(c)) + replyOverhead
	if size <= graph.MaxReplyBytes {
		return nil
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
		"the records of the request take %d bytes with their ids and timestamps, but a reply holds at most %d: split the request", size, graph.MaxReplyBytes)}
}

// NewID generates an id for a record whose caller supplied none.
func NewID() string { return uuid.Must(uuid.NewV7()).String() }

// FirstNode returns the first node of a result, or nil.
func FirstNode(r fsm.Result) *pb.Node {
	if len(r.Nodes) == 0 {
		return nil
	}
	return r.Nodes[0]
}

// ProposeInternal commits a command that the server itself issues. It ignores the caller's idempotency key, since these
// commands are compare-and-set or idempotent, and it runs no plugin hooks.
func (e *Engine) ProposeInternal(ctx context.Context, t graph.Tenant, c *logpb.Command) (fsm.Result, error) {
	w := &Write{engine: e, tenant: t, id: fsm.MintRequestID(time.Now(), rand.Reader), request: graph.Encode(c)}
	encoded, err := w.Encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	return w.commit(ctx, c, encoded)
}

// writtenByBytes is what written_by adds to each record in the reply to a command.
func writtenByBytes(c *logpb.Command) int {
	const tagAndLength = 4
	if c.CredentialId == "" {
		return 0
	}
	return tagAndLength + len(c.CredentialId)
}

func (w *Write) ProposeVerbatim(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	encoded, err := w.Encode(ctx, c)
	if err != nil {
		return fsm.Result{}, err
	}
	return w.ProposeEncoded(ctx, c, encoded)
}
