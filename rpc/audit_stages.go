package rpc

import (
	"context"
	"crypto/rand"
	"net"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/audit"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// maxRefusalIDs bounds the ids in the record of a refusal.
const maxRefusalIDs = 10

// auditRefusals is the stage that records refusals. It only queues them, so it never blocks.
func (s *Server) auditRefusals(ctx context.Context, c *call, next chain) error {
	err := next.run(ctx, c)
	recorded := c.audited.Load() && !slices.Contains(laterAudited, c.fullMethod)
	if err == nil || recorded {
		return err
	}
	outcome, reason, refused := auditOutcome(err)
	if !refused || !s.hasAuditLog() || s.isExempt(c) {
		return err
	}
	r := s.newAuditRecord(ctx, c, fsm.AuditRefusal)
	r.Outcome = outcome
	r.Reason = reason
	s.setAuditTenant(r, c, c.unary.request)
	if c.Identity.Role != auth.None { // an unauthenticated caller gets no text of its own into the log
		ids := audit.IDs{Limit: maxRefusalIDs, Admin: methodRoles[c.fullMethod] >= auth.Admin}
		ids.Collect(c.unary.request)
		r.Ids = ids.List
		r.IdsTruncated = ids.Truncated
	}
	s.audit.Add(r)
	return err
}

// auditLogLevel is the feature level of the audit log. It matters for the methods that work below fsm.ServingLevel.
const auditLogLevel = 2

func (s *Server) hasAuditLog() bool { return s.machine.Store().System().FeatureLevel >= auditLogLevel }

func isAdminMode(m auditMode) bool { return m == auditAct || m == auditRepair }

// isExempt reports whether a call goes unrecorded because the server has no credentials.
func (s *Server) isExempt(c *call) bool {
	return isAnonymous(c) && predatesAudit(c.fullMethod) && !s.engine.AuditsReads(c.Tenant)
}

// newAuditRecord returns a record with the caller and the method of a call.
func (s *Server) newAuditRecord(ctx context.Context, c *call, chain string) *pb.AuditRecord {
	r := &pb.AuditRecord{
		Chain: chain, CredentialId: c.CredentialID(), Role: c.Identity.Role.String(), Method: c.Method,
		CallId: strings.ToLower(rand.Text()[:12]), CalledAt: timestamppb.New(s.cfg.Clock()), NodeId: limitText(s.cfg.NodeID),
	}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		if host, _, err := net.SplitHostPort(p.Addr.String()); err == nil {
			r.ClientAddress = limitText(host)
		}
	}
	return r
}

func (c *call) auditMode() auditMode {
	if c.fullMethod == graphgrpc.BackupService_Create_FullMethodName && c.Consistency == txn.Local {
		return auditRepair // the way to rescue the data of a cluster that cannot write
	}
	return auditModes[c.fullMethod]
}

// auditCall is the stage that records the calls that reach their handler, as their auditMode says.
func (s *Server) auditCall(ctx context.Context, c *call, next chain) error {
	mode := c.auditMode()
	if mode == auditNever {
		return next.run(ctx, c)
	}
	if mode == auditRead && c.stream == nil {
		return s.auditUnaryRead(ctx, c, next)
	}
	a := s.newAuditedCall(ctx, c, mode)
	if c.stream != nil {
		c.stream.ServerStream = &auditedStream{ServerStream: c.stream.ServerStream, audit: a}
	} else if err := a.observe(c.unary.request); err != nil {
		a.finish(txn.WithCancelCause(ctx, err))
		return err
	}
	err := s.recoverPanics(ctx, c, next)
	a.finish(txn.WithCancelCause(ctx, err))
	return err
}

// auditUnaryRead records a read after its handler has run, when this node has caught up as far as the call demands and
// knows whether the tenant has read auditing on.
func (s *Server) auditUnaryRead(ctx context.Context, c *call, next chain) error {
	err := next.run(ctx, c)
	if !s.engine.AuditsReads(c.Tenant) {
		return err
	}
	a := s.newAuditedCall(ctx, c, auditRead)
	a.ids.Collect(c.unary.request)
	if err != nil {
		a.finish(err)
		return err
	}
	a.ids.Collect(c.unary.reply)
	return s.audit.Commit(ctx, a.recordsLocked("OK", ""))
}

// auditRestore records the restore of a thread as an administrative call by the caller of ctx.
func (s *Server) auditRestore(ctx context.Context, sessionID string, restore func() error) error {
	caller := txn.CallOf(ctx)
	c := newCall(graphgrpc.CheckpointService_Put_FullMethodName) // unlike ArchiveService, it is never exempt
	c.Method = shortName(graphgrpc.ArchiveService_Restore_FullMethodName)
	c.Identity = caller.Identity
	c.Tenant, c.TenantName = caller.Tenant, caller.TenantName
	a := s.newAuditedCall(ctx, c, auditAct)
	err := a.observe(&pb.RestoreSessionRequest{SessionId: sessionID})
	if err != nil {
		a.finish(err)
		return err
	}
	err = restore()
	a.finish(err)
	return err
}

// An auditedCall collects the records of one call.
type auditedCall struct {
	server *Server
	ctx    context.Context
	call   *call
	mode   auditMode

	// mu is needed because the handler of a stream runs in its own goroutine, and may outlive the call.
	mu sync.Mutex
	// base holds the fields that all records of the call share. It is nil until the first record.
	base       *pb.AuditRecord
	ids        audit.IDs
	parameters []string
	// requested is true once the first message has been seen, and started once the STARTED record has been written.
	requested, started bool
}

func (s *Server) newAuditedCall(ctx context.Context, c *call, mode auditMode) *auditedCall {
	a := &auditedCall{server: s, ctx: ctx, call: c, mode: mode, ids: audit.IDs{Limit: fsm.MaxAuditIDs * fsm.MaxAuditBatch}}
	if isAdminMode(mode) {
		a.ids = audit.IDs{Limit: fsm.MaxAuditIDs, Admin: true}
	}
	return a
}

// enabled reports whether the call is recorded. That can become true during the call: the node catches up, the feature
// level rises, or read auditing is switched on.
func (a *auditedCall) enabled() bool {
	if !isAdminMode(a.mode) {
		return a.server.engine.AuditsReads(a.call.Tenant)
	}
	return a.server.hasAuditLog() && !a.server.isExempt(a.call)
}

// observe sees each request before the handler does, and each streamed reply before it is sent. It writes the STARTED
// record at the first opportunity. After an error the message must not pass.
func (a *auditedCall) observe(message any) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.requested {
		a.requested = true
		a.ids.Collect(message)
		if a.ids.Admin {
			a.parameters = audit.Parameters(message)
		}
		message = nil
	}
	if !a.started && !a.enabled() {
		return nil
	}
	if !a.started {
		records := a.recordsLocked(audit.Started, "")
		if a.mode == auditRepair {
			a.server.audit.Queue(a.ctx, records)
		} else if err := a.server.audit.Commit(a.ctx, records); err != nil {
			return err
		}
		a.started = true
	}
	if encoded, ok := message.(admission.Encoded); ok { // StreamQuery sends nodes as they are stored
		node := &pb.Node{}
		if err := proto.Unmarshal(encoded, node); err != nil {
			return err
		}
		message = node
	}
	a.ids.Collect(message)
	return nil
}

// finish records the outcome. The call has had its effect by now, so a record that cannot be committed waits.
func (a *auditedCall) finish(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.started && !a.enabled() {
		return
	}
	if err == nil {
		a.ids.Collect(a.call.unary.reply)
	}
	st, _ := toStatus(err)
	outcome, reason, _ := auditOutcome(st)
	a.server.audit.Queue(a.ctx, a.recordsLocked(outcome, reason))
}

// recordsLocked returns the record of an outcome, or several if the ids do not fit into one.
func (a *auditedCall) recordsLocked(outcome, reason string) (records []*pb.AuditRecord) {
	if a.base == nil {
		chain := fsm.AuditData
		if a.ids.Admin {
			chain = fsm.AuditAdmin
		}
		a.base = a.server.newAuditRecord(a.ctx, a.call, chain)
		a.call.audited.Store(true)
	}
	a.server.setAuditTenant(a.base, a.call, a.call.unary.request, a.call.unary.reply)
	for ids := a.ids.List; len(ids) > 0 || len(records) == 0; {
		r := proto.CloneOf(a.base)
		n := min(len(ids), fsm.MaxAuditIDs)
		r.Outcome = outcome
		r.Reason = reason
		r.Parameters = a.parameters
		r.Ids = slices.Clone(ids[:n])
		r.IdsTruncated = a.ids.Truncated
		records = append(records, r)
		ids = ids[n:]
	}
	return records
}

// An auditedStream shows the messages of a stream to its auditedCall.
type auditedStream struct {
	grpc.ServerStream
	audit *auditedCall
}

func (st *auditedStream) RecvMsg(m any) error {
	if err := st.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	return st.audit.observe(m)
}

func (st *auditedStream) SendMsg(m any) error {
	if err := st.audit.observe(m); err != nil {
		return err
	}
	return st.ServerStream.SendMsg(m)
}
