package fsm

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An applier applies the log entries of one store batch.
type applier struct {
	batch    *store.Batch
	revision graph.Revision
	// maxRequestIDs limits the idempotency records of a tenant. It is MaxOutcomes except in tests.
	maxRequestIDs int64
	// ordinal numbers the next event within the current entry.
	ordinal uint32
	// derivedIDs and edges count the ids and edges that the current command has created.
	derivedIDs uint32
	edges      int
	// mac is an HMAC under key, cached across commands.
	mac hash.Hash
	key [32]byte
	sum [32]byte
	// hashBuf and chainBuf are scratch buffers for hash input.
	hashBuf  []byte
	chainBuf [64]byte
	// baseChange holds the callbacks that all commands share. change and tenant belong to the current command.
	baseChange, change graph.Change
	tenant             graph.Tenant
	// tenantRows caches the rows of tenants.
	tenantRows map[graph.Tenant]*logpb.Tenant
}

// newApplier returns an applier that writes to batch.
func newApplier(batch *store.Batch, maxRequestIDs int64) *applier {
	a := &applier{batch: batch, maxRequestIDs: maxRequestIDs}
	a.baseChange = graph.Change{NewID: a.newID, Emit: a.emitEvent, Forget: a.redactEvent}
	return a
}

// beginEntry starts a log entry: its commands share one revision, and event ordinals restart at 0.
func (a *applier) beginEntry(revision graph.Revision) {
	a.revision = revision
	if !seeded.EventOrdinalPerBatch {
		a.ordinal = 0
	}
}

// applyCommand applies one command at most once. stamp is the proposer's clock, from which the monotonic commit
// timestamp is derived. A refused command is rolled back, and only its idempotency record remains.
func (a *applier) applyCommand(c *logpb.Command, stamp int64) Result {
	if seeded.ApplyUsesLocalClock {
		stamp = seeded.Now()
	}
	sys := a.batch.System()
	sys.Instant = max(stamp, sys.Instant+1)
	sys.Commands++
	a.derivedIDs, a.edges = 0, 0
	a.expireIdempotencyRecords(sys.Instant)
	if known, ok := a.findDuplicate(c); ok {
		a.purgeIfLate(c, known.Err)
		return known
	}
	if full, ok := a.checkKeyLimit(c); ok {
		return full
	}
	a.batch.Savepoint()
	first := a.ordinal
	result, err := a.dispatchForTenant(c)
	if err == nil {
		err = a.auditJob(c)
	}
	var refusal *graph.Error
	switch {
	case errors.As(err, &refusal):
		if !seeded.RefusalNotRolledBack {
			a.batch.Revert()
			a.ordinal = first
		}
		a.purgeIfLate(c, refusal)
		result = Result{Err: refusal}
	case err != nil:
		panic(fmt.Errorf("revision %d: %w", a.revision, err))
	default:
		result.EdgesCreated = a.edges
	}
	result.Revision = a.revision
	a.saveIdempotencyRecord(c, result)
	return result
}

// dispatch runs the operation of a command. A *graph.Error is a refusal; any other error is fatal.
func (a *applier) dispatch(c *logpb.Command) (Result, error) {
	if isProbe(c) {
		return Result{}, nil
	}
	if (c.Tenant == 0) != isSystemCommand(c) {
		return Result{}, graph.Invalidf("tenant", "%d cannot do %T", c.Tenant, c.Operation)
	}
	change := a.newChange(c)
	switch op := c.Operation.(type) {
	case *logpb.Command_CreateSession:
		return createSession(change, op.CreateSession)
	case *logpb.Command_CloseSession:
		return sessionResult(change.CloseSession(op.CloseSession.SessionId))
	case *logpb.Command_DeleteSession:
		if err := a.checkSessionPolicy(op.DeleteSession.Policy, op.DeleteSession.SessionId); err != nil {
			return Result{}, err
		}
		return Result{}, change.DeleteSession(op.DeleteSession)
	case *logpb.Command_CreateNodes:
		nodes, err := change.CreateNodes(op.CreateNodes.Nodes)
		return Result{Nodes: nodes}, err
	case *logpb.Command_UpdateNode:
		return nodeResult(change.UpdateNode(op.UpdateNode.Node, op.UpdateNode.ExpectedRevision))
	case *logpb.Command_DeleteNode:
		return Result{}, change.DeleteNode(op.DeleteNode.NodeId, op.DeleteNode.Cascade)
	case *logpb.Command_CreateEdge:
		edge, err := change.CreateEdge(op.CreateEdge.Edge)
		return Result{Edge: edge}, err
	case *logpb.Command_DeleteEdge:
		return Result{}, change.DeleteEdge(op.DeleteEdge.EdgeId)
	case *logpb.Command_Instantiate:
		i := op.Instantiate
		return nodeResult(change.Instantiate(i.TemplateId, i.TemplateRevision, i.Prompt, i.VariableBindings))
	case *logpb.Command_Import:
		done, err := applyImport(change, op.Import)
		return Result{Imported: done}, err
	case *logpb.Command_WriteRecords:
		if err := a.checkUnerased(tenantOf(c), op.WriteRecords); err != nil {
			return Result{}, err
		}
		return writeRecords(change, op.WriteRecords)
	case *logpb.Command_SetArchive:
		if err := a.checkSessionPolicy(op.SetArchive.Policy, op.SetArchive.State.GetSessionId()); err != nil {
			return Result{}, err
		}
		return Result{}, setArchive(change, op.SetArchive)
	case *logpb.Command_AnnotateSession:
		return Result{}, change.Annotate(op.AnnotateSession.SessionId, op.AnnotateSession.Metadata)
	case *logpb.Command_RefuseMissing:
		return Result{}, refuseMissing(op.RefuseMissing)
	case *logpb.Command_SetHold:
		return Result{}, change.SetHold(op.SetHold.SessionId, op.SetHold.Reason)
	case *logpb.Command_Sweep:
		return Result{}, change.Sweep(int(op.Sweep.Limit))
	default:
		return a.dispatchSetting(c)
	}
}

// dispatchSetting is dispatch for the operations that change no record of a graph.
func (a *applier) dispatchSetting(c *logpb.Command) (Result, error) {
	switch op := c.Operation.(type) {
	case *logpb.Command_TrimEvents:
		return Result{}, a.trim(op.TrimEvents)
	case *logpb.Command_Bootstrap:
		return Result{}, a.bootstrap(op.Bootstrap)
	case *logpb.Command_RaiseFeatureLevel:
		a.raiseFeatureLevel(op.RaiseFeatureLevel.Level)
		return Result{}, nil
	case *logpb.Command_SetPlugin:
		return Result{}, a.setPlugin(op.SetPlugin.Setting)
	case *logpb.Command_RemovePlugin:
		return Result{}, a.removePlugin(op.RemovePlugin)
	case *logpb.Command_AppendAudit:
		return Result{}, a.appendAudit(op.AppendAudit)
	case *logpb.Command_SetReadAuditing:
		return Result{}, a.setReadAuditing(op.SetReadAuditing)
	case *logpb.Command_SetVectors:
		return Result{}, a.setVectors(op.SetVectors)
	case *logpb.Command_SetJob:
		return Result{}, a.setJob(op.SetJob.State)
	case *logpb.Command_SetErasure:
		return Result{}, a.setErasure(op.SetErasure.Erasure)
	case *logpb.Command_EraseTraces:
		return Result{}, a.eraseTraces(op.EraseTraces)
	case *logpb.Command_CreateApiKey:
		return Result{}, a.createAPIKey(op.CreateApiKey.Key)
	case *logpb.Command_RevokeApiKey:
		return Result{}, a.revokeAPIKey(op.RevokeApiKey.Name)
	case *logpb.Command_UpdatePrices:
		return Result{}, a.updatePrices(op.UpdatePrices)
	case *logpb.Command_SetAliases:
		return Result{}, a.batch.UpdateAliases(a.tenant, op.SetAliases)
	case *logpb.Command_SetPolicy:
		return Result{}, a.setPolicy(op.SetPolicy.Policy)
	case *logpb.Command_RemovePolicy:
		return Result{}, a.removePolicy(op.RemovePolicy)
	case *logpb.Command_CreateTenant:
		return Result{}, a.createTenant(op.CreateTenant)
	case *logpb.Command_UpdateTenant:
		return Result{}, a.updateTenant(op.UpdateTenant)
	case *logpb.Command_DeleteTenant:
		return Result{}, a.deleteTenant(op.DeleteTenant)
	default:
		return Result{}, fmt.Errorf("command %T is not supported by this release", op)
	}
}

// isSystemCommand reports whether a command is cluster-wide rather than scoped to a tenant.
func isSystemCommand(c *logpb.Command) bool {
	switch c.Operation.(type) {
	case *logpb.Command_Bootstrap, *logpb.Command_TrimEvents, *logpb.Command_RaiseFeatureLevel, *logpb.Command_SetPlugin, *logpb.Command_RemovePlugin,
		*logpb.Command_SetJob, *logpb.Command_SetPolicy, *logpb.Command_RemovePolicy, *logpb.Command_SetErasure:
		return true
	case *logpb.Command_AppendAudit, *logpb.Command_SetReadAuditing:
		return true
	case *logpb.Command_CreateTenant, *logpb.Command_UpdateTenant, *logpb.Command_DeleteTenant:
		return true
	default:
		return false
	}
}

func setArchive(change *graph.Change, s *logpb.SetArchive) error {
	if s.Position != 0 {
		return change.ForgetArchive(graph.Position(s.Position), s.State.GetChanged())
	}
	if len(s.Facts) > 0 {
		return change.KeepRemnants(s.State, s.Facts)
	}
	if s.Totals != nil {
		if _, err := change.WriteRecords(s.Totals); err != nil {
			return err
		}
	}
	return change.SetArchive(s.State)
}

func createSession(change *graph.Change, c *logpb.CreateSession) (Result, error) {
	change.SubjectDigests = map[string][]byte{c.Session.GetId(): c.SubjectDigests}
	return sessionResult(change.CreateSession(c.Session))
}

func applyImport(change *graph.Change, i *logpb.Import) (graph.Imported, error) {
	if i.RestoredSession != "" {
		return change.Restore(i)
	}
	change.SubjectDigests = i.SubjectDigests
	return change.Import(i.Nodes, i.Edges)
}

func writeRecords(change *graph.Change, w *logpb.WriteRecords) (Result, error) {
	n, err := change.WriteRecords(w)
	result := Result{Instant: change.Instant}
	if n != nil {
		result.Nodes = []*pb.Node{n}
	}
	if err == nil {
		var more []*pb.Node
		more, err = replayNodes(change.Tx, w.ResultIds, math.MaxUint64)
		result.Nodes = append(result.Nodes, more...)
	}
	return result, err
}

func nodeResult(n *pb.Node, err error) (Result, error) {
	if err != nil {
		return Result{}, err
	}
	return Result{Nodes: []*pb.Node{n}}, nil
}

func sessionResult(s *pb.Session, err error) (Result, error) {
	if err != nil {
		return Result{}, err
	}
	n := &pb.Node{Id: s.Id, Type: pb.NodeType_NODE_TYPE_SESSION, CreatedAt: s.CreatedAt, SessionId: s.Id, WrittenBy: s.WrittenBy}
	n.NodeData = &pb.Node_Session{Session: s}
	return Result{Nodes: []*pb.Node{n}}, nil
}

// newChange returns the graph.Change for a command: its tenant's transaction, commit timestamp and revision.
func (a *applier) newChange(c *logpb.Command) *graph.Change {
	a.tenant = tenantOf(c)
	a.change = a.baseChange
	a.change.Tx = a.batch.Tx(a.tenant)
	a.change.Instant = a.batch.System().Instant
	a.change.Revision = a.revision
	a.change.EmitsOptIn = a.batch.System().FeatureLevel >= graph.OptInEventsLevel
	if a.isErasing(a.tenant) {
		a.change.Emit = emitNothing
	}
	a.change.Credential = a.credentialOf(c)
	return &a.change
}

// emitEvent implements graph.Change.Emit for the current command.
func (a *applier) emitEvent(e *logpb.StoredEvent, session graph.Position) uint32 {
	e.Tenant, e.Instant = uint32(a.tenant), a.batch.System().Instant
	if e.Type == pb.EventType_EVENT_TYPE_EDGE_CREATED {
		a.edges++
	}
	return a.appendEvent(e, session)
}

// newID derives a deterministic id from the cluster epoch (lineage), the command counter and a counter within the
// command. Like a UUIDv7 it begins with the time, so new ids are adjacent in the store. The rest is an HMAC under the
// cluster key, so clients cannot predict it.
func (a *applier) newID() string {
	sys := a.batch.System()
	b := binary.BigEndian.AppendUint32(append(a.hashBuf[:0], "id"...), sys.Lineage)
	b = binary.BigEndian.AppendUint64(b, sys.Commands)
	b = binary.BigEndian.AppendUint32(b, a.derivedIDs)
	a.derivedIDs++
	rest := a.hmacSum(b)
	id := binary.BigEndian.AppendUint64(b[:0], uint64(sys.Instant/int64(time.Millisecond))<<16)
	id = append(id[:6], rest[:10]...)
	id[6] = id[6]&0x0f | 0x80 // UUIDv8
	id[8] = id[8]&0x3f | 0x80
	return formatUUID(id)
}

// hmacSum returns the HMAC-SHA-256 of text under the cluster key. The result is valid until the next call. Each use of
// the key gives its text a distinct prefix, for domain separation.
func (a *applier) hmacSum(text []byte) []byte {
	if key := a.batch.System().Key; a.mac == nil || a.key != key {
		a.mac, a.key = hmac.New(sha256.New, key[:]), key
	}
	a.mac.Reset()
	a.mac.Write(text)
	return a.mac.Sum(a.sum[:0])
}

func formatUUID(id []byte) string {
	var text [36]byte
	hex.Encode(text[:], id[:4])
	hex.Encode(text[9:], id[4:6])
	hex.Encode(text[14:], id[6:8])
	hex.Encode(text[19:], id[8:10])
	hex.Encode(text[24:], id[10:])
	text[8], text[13], text[18], text[23] = '-', '-', '-', '-'
	return string(text[:])
}

// appendEvent computes the digest of an event, extends the hash chain with it and appends the event to the feed.
func (a *applier) appendEvent(e *logpb.StoredEvent, session graph.Position) uint32 {
	sys := a.batch.System()
	text := graph.Append(append(a.hashBuf[:0], eventDomain...), e)
	digest := a.hmacSum(text)
	link := append(append(a.chainBuf[:0], sys.Chain[:]...), digest...)
	sys.Chain = sha256.Sum256(link)
	if e.Ids == nil {
		text = protowire.AppendBytes(protowire.AppendTag(text, digestField, protowire.BytesType), digest)
		text = protowire.AppendBytes(protowire.AppendTag(text, chainField, protowire.BytesType), sys.Chain[:])
	} else {
		e.Digest, e.Chain = digest, sys.Chain[:]
		text = graph.Append(text[:len(eventDomain)], e)
	}
	a.hashBuf = text[:0]
	key := store.EventKey{Revision: a.revision, Ordinal: a.ordinal}
	a.batch.PutEvent(key, graph.Tenant(e.Tenant), session, e.Type, text[len(eventDomain):])
	a.ordinal++
	return key.Ordinal
}

// eventDomain is the domain separation prefix of event digests.
const eventDomain = "event"

// Field numbers of the digest and the chain hash in logpb.StoredEvent. Only that of ids is higher, so appending these
// fields to an event without ids keeps the encoding canonical.
const (
	digestField = 13
	chainField  = 14
)

// redactEvent removes the detail from the creation event of a record that is being deleted. The digest stays, so the
// hash chain still verifies.
func (a *applier) redactEvent(created graph.Revision, ordinal uint32) {
	if ordinal == graph.Untold {
		return
	}
	key := store.EventKey{Revision: created, Ordinal: ordinal}
	body, ok, err := a.batch.Event(key)
	if err != nil {
		panic(fmt.Errorf("event %d/%d: %w", created, ordinal, err))
	}
	if !ok {
		return // already trimmed
	}
	e := &logpb.StoredEvent{}
	if err := proto.Unmarshal(body, e); err != nil {
		panic(fmt.Errorf("event %d/%d: %w", created, ordinal, err))
	}
	if e.Detail != nil {
		e.Detail = nil
		a.batch.SetEvent(key, graph.Encode(e))
	}
}

// bootstrap sets the identity of a new cluster. A second bootstrap is refused.
func (a *applier) bootstrap(b *logpb.Bootstrap) error {
	sys := a.batch.System()
	if sys.ClusterID != "" {
		return &graph.Error{Kind: graph.Exists, Message: "cluster " + sys.ClusterID + " is bootstrapped already"}
	}
	if b.ClusterId == "" || len(b.Key) != len(sys.Key) {
		return graph.Invalidf("bootstrap", "needs a cluster id and a key of %d bytes", len(sys.Key))
	}
	sys.ClusterID = b.ClusterId
	sys.Lineage = b.Lineage
	sys.FeatureLevel = b.FeatureLevel
	copy(sys.Key[:], b.Key)
	return nil
}

// raiseFeatureLevel raises the feature level and never lowers it. DecodeCommand rejects levels that this release does
// not support.
func (a *applier) raiseFeatureLevel(level uint32) {
	sys := a.batch.System()
	if sys.FeatureLevel < dailyTotalsLevel && level >= dailyTotalsLevel {
		a.markUncounted()
	}
	sys.FeatureLevel = max(sys.FeatureLevel, level)
}
