package txn

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Consistency is the consistency level of a read.
type Consistency int

// The levels.
const (
	Linearizable Consistency = iota
	Bounded
	Local
)

// A Call holds the caller and the options of one request. The request chain fills it in.
type Call struct {
	// Method is the short name of the method, and empty for background work. NeedsState is true if it uses the graph.
	Method     string
	NeedsState bool
	// AnyLevel is true if the method also works below fsm.ServingLevel.
	AnyLevel   bool
	Tenant     graph.Tenant
	TenantName string
	// NamesTenant is true if the caller sent the tenant header.
	NamesTenant bool
	// Identity is the authenticated caller. It is set also when the caller lacks the method's role.
	Identity auth.Identity
	// IdempotencyKey is empty if the caller gave none. A ShortLived key only covers the retries of one call: it is kept
	// as long as a request id that a node generates, and does not count towards the limit on keys.
	IdempotencyKey string
	ShortLived     bool
	Consistency    Consistency
	Staleness      time.Duration
	MinRevision    graph.Revision
	// Cascade makes DeleteNode delete the dependents of the node too.
	Cascade bool
	// RefuseErased says that a write comes from a file, and must not bring back what an erasure removed. IncludeErased is
	// the opposite, for a method that imports: the caller has set the same header to false.
	RefuseErased, IncludeErased bool
	// Follows says that an import follows its files, and must not bring back the calls and spans of a deleted session.
	Follows bool
	// Failover is true if the caller has another node to try, and so does not wait for an index build.
	Failover bool
	// EncodesReply is true if the reply is only encoded for gRPC, and not read by a protocol of this process.
	EncodesReply bool
	// Cursor is the position of a StreamQuery, and nil for other calls.
	Cursor *StreamCursor
	// Ticket is nil until the call is admitted, and for a handler that is called directly.
	Ticket *admission.Ticket
	// Tally is nil unless the request ingests the data of senders.
	Tally *tally.Tally
	// Revision is the revision of the reply, or 0 until it is known.
	Revision atomic.Uint64
	// Redirect is nil unless the request may be run again on the leader.
	Redirect *Redirect
	// committed is true once a command of a [Txn] has taken effect for this request.
	committed atomic.Bool
}

// Outcome returns the error of the whole request. NotProposed is about one command, so it is cleared if an earlier
// command has taken effect.
func (c *Call) Outcome(err error) error {
	if err == nil || !c.committed.Load() {
		return err
	}
	var log *LogError
	if errors.As(err, &log) && log.NotProposed {
		return &LogError{Kind: log.Kind, RetryAfter: log.RetryAfter, Err: err}
	}
	return err
}

// Undecoded returns a stored node for the reply without decoding it, or nil if it must be decoded.
func (c *Call) Undecoded(rec graph.NodeRecord) *pb.Node {
	if !c.EncodesReply || subject.HasDigests(rec.Wire) {
		return nil
	}
	return rec.Undecoded()
}

// MayHaveCommitted records that another node may have committed a part of the request.
func (c *Call) MayHaveCommitted() { c.committed.Store(true) }

// SetRevision sets the revision that the reply reports.
func (c *Call) SetRevision(r graph.Revision) { c.Revision.Store(uint64(r)) }

// ReserveReply reserves memory for a reply that has grown to the given size while it is being built.
func (c *Call) ReserveReply(bytes int) error {
	if c.Ticket == nil {
		return nil
	}
	return c.Ticket.Grow(bytes)
}

// CredentialID returns the id of the caller's credential as it is stored.
func (c *Call) CredentialID() string {
	id := c.Identity.CredentialID
	return truncate.Bytes(id, graph.MaxNameBytes)
}

// Caller returns the caller as the quotas of its tenant see it.
func (c *Call) Caller() tenancy.Caller { return tenancy.Caller{Guest: c.Tenant != c.Identity.TenantID} }

type callKey struct{}

// WithCall returns the context of a call.
func WithCall(ctx context.Context, c *Call) context.Context {
	return context.WithValue(ctx, callKey{}, c)
}

// HasCall reports whether ctx comes from WithCall or ForTenant.
func HasCall(ctx context.Context) bool { return ctx.Value(callKey{}) != nil }

// CallOf returns the call that ctx belongs to. Outside a call it returns the defaults.
func CallOf(ctx context.Context) *Call {
	c, ok := ctx.Value(callKey{}).(*Call)
	if !ok {
		return &Call{Tenant: graph.DefaultTenant, TenantName: graph.DefaultTenantName}
	}
	return c
}

// TenantOf returns the tenant whose graph a call works on. It is the only place that decides this.
func TenantOf(ctx context.Context) graph.Tenant { return CallOf(ctx).Tenant }

// ForTenant returns a context for background work on the graph of a tenant.
func ForTenant(ctx context.Context, t graph.Tenant) context.Context {
	return tenantctx.With(WithCall(ctx, &Call{Tenant: t}), t)
}

// BeginTally gives the request a tally in a table, and returns it. The caller must end it.
func BeginTally(ctx context.Context, table *tally.Table) *tally.Tally {
	c := CallOf(ctx)
	c.Tally = table.Begin(c.Tenant)
	return c.Tally
}

// Tally returns the request's tally, or nil.
func (t *Txn) Tally() *tally.Tally { return CallOf(t.ctx).Tally }
