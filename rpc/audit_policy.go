package rpc

import (
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// An auditMode says how the calls of a method are recorded. Refusals are recorded in every mode.
type auditMode int

const (
	// auditNever is for ordinary writes, whose records have written_by, and for calls that only report status.
	auditNever auditMode = iota
	// auditAct commits a record before the call runs, or else refuses it, and a second record with the outcome.
	auditAct
	// auditRepair is auditAct for calls that must work without a leader or disk space: their records may wait.
	auditRepair
	// auditRead commits a record before the reply is sent, or else withholds it, if the tenant has read auditing on.
	auditRead
	// auditReadingWrite is auditAct for a write whose reply holds stored data, if the tenant has read auditing on.
	auditReadingWrite
)

// laterAudited lists the methods that were released with only their refusals recorded. Those stay in the chain of refusals.
var laterAudited = []string{
	graphgrpc.MemoryGraphService_DeleteSession_FullMethodName,
	graphgrpc.DatasetService_DeleteDataset_FullMethodName,
	graphgrpc.DatasetService_DeleteRun_FullMethodName,
}

// predatesAudit reports whether a method or its service was released before it was audited. A server without
// credentials does not record those calls, so they need no leader and take no revision that they did not before.
func predatesAudit(fullMethod string) bool {
	if slices.Contains(laterAudited, fullMethod) {
		return true
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(fullMethod, ownServices), "Service/")
	return slices.Contains([]string{"MemoryGraph", "GraphTransfer", "Archive", "Backup", "Cluster", "Erasure", "Plugin", "Registry"}, service)
}

// auditOutcome returns the outcome and the reason of a gRPC status. It leaves out the message, which may quote the
// request. refused is true if the caller was not allowed what it asked for.
func auditOutcome(err error) (outcome, reason string, refused bool) {
	st := status.Convert(err)
	for _, detail := range st.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			reason = limitText(info.Reason)
		}
	}
	c := code.Code(st.Code())
	denied := c == code.Code_UNAUTHENTICATED || c == code.Code_PERMISSION_DENIED
	refused = denied || strings.HasPrefix(reason, "QUOTA_") || reason == graph.ReasonHeld
	return c.String(), reason, refused
}

// setAuditTenant sets the tenant of a record, which decides whose admins may read it. That is the credential's tenant
// or, for an operator, the one that the call concerns. messages are the request and the reply, which may name it.
func (s *Server) setAuditTenant(r *pb.AuditRecord, c *call, messages ...any) {
	id, name := c.Identity.TenantID, c.Identity.TenantName
	if c.Identity.Role == auth.Operator {
		id, name = 0, concernedTenant(c, messages)
	}
	row, err := s.tenants.RowByID(id)
	if id == 0 {
		row, err = s.tenants.RowByName(name)
	}
	if err == nil {
		r.TenantId, r.Tenant = row.Id, row.Name
	} else if id != 0 { // a deleted tenant
		r.TenantId = uint32(id)
	}
}

// concernedTenant returns the name of the tenant that an operator's call concerns, or "" for the whole cluster.
func concernedTenant(c *call, messages []any) string {
	for _, m := range messages {
		if named, ok := m.(interface{ GetTenant() string }); ok && named.GetTenant() != "" {
			return named.GetTenant()
		}
		if named, ok := m.(interface{ GetName() string }); ok && strings.HasPrefix(c.fullMethod, ownServices+"TenantService/") {
			return named.GetName()
		}
	}
	switch {
	case c.fullMethod == graphgrpc.AuditService_SetReadAuditing_FullMethodName:
	case c.fullMethod == graphgrpc.KeyService_Revoke_FullMethodName, methodRoles[c.fullMethod] == auth.Operator:
		return "" // the tenant of a key is known only from the reply
	}
	return c.TenantName
}

// limitText cuts a text to what a stored name may hold.
func limitText(s string) string { return truncate.Bytes(s, graph.MaxNameBytes) }
