package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// maxTenants limits the tenants that are not deleted, besides `default`.
	maxTenants = 1000
	// maxLoadQuota limits the quotas of requests per second and of streams.
	maxLoadQuota = 1_000_000
	// minTenantID is the lowest id that a created tenant gets.
	minTenantID = 1 << 16
)

const (
	tenantActive    = logpb.TenantState_TENANT_STATE_ACTIVE
	tenantSuspended = logpb.TenantState_TENANT_STATE_SUSPENDED
	tenantDeleting  = logpb.TenantState_TENANT_STATE_DELETING
	tenantDeleted   = logpb.TenantState_TENANT_STATE_DELETED
)

// CheckTenant validates a tenant before it is stored.
func CheckTenant(t *logpb.Tenant) error {
	switch {
	case !isSystemName(t.GetName()) || t.Name[0] == '-' || t.Name[0] == '_':
		return graph.Invalidf("name", "must be 1 to %d of a-z, 0-9, - and _, and begin with a letter or a digit", maxSystemNameBytes)
	case t.State < tenantActive || t.State > tenantDeleted:
		return graph.Invalidf("state", "%v is not a state of a tenant", t.State)
	case t.MaxStoredBytes < 0:
		return graph.Invalidf("quotas.stored_bytes", "is %d, must not be negative", t.MaxStoredBytes)
	case t.MaxRequestsPerSecond < 0 || t.MaxRequestsPerSecond > maxLoadQuota:
		return graph.Invalidf("quotas.requests_per_second", "is %d, must be 0 to %d", t.MaxRequestsPerSecond, maxLoadQuota)
	case t.MaxStreams < 0 || t.MaxStreams > maxLoadQuota:
		return graph.Invalidf("quotas.streams", "is %d, must be 0 to %d", t.MaxStreams, maxLoadQuota)
	}
	return nil
}

// tenantRow returns the row of a tenant, or nil for the system and for `default`. The caller must not modify it.
func (a *applier) tenantRow(t graph.Tenant) *logpb.Tenant {
	if t <= graph.DefaultTenant {
		return nil
	}
	if row := a.tenantRows[t]; row != nil {
		return row
	}
	row, err := a.batch.Tenant(t)
	if err != nil {
		panic(fmt.Errorf("read tenant %d: %w", t, err))
	}
	if a.tenantRows == nil {
		a.tenantRows = map[graph.Tenant]*logpb.Tenant{}
	}
	a.tenantRows[t] = row
	return row
}

// putTenant stores a row. The command must not be refused afterwards, or the cache could keep a row that is rolled back.
func (a *applier) putTenant(t *logpb.Tenant) {
	t.Change = a.batch.System().Commands
	a.batch.PutTenant(t)
	delete(a.tenantRows, graph.Tenant(t.Id))
}

func (a *applier) createTenant(c *logpb.CreateTenant) error {
	t := &logpb.Tenant{
		Name: c.Name, State: tenantActive, Created: a.batch.System().Instant, CreatedAfter: c.CreatedAfter,
		MaxStoredBytes: c.MaxStoredBytes, MaxRequestsPerSecond: c.MaxRequestsPerSecond, MaxStreams: c.MaxStreams,
	}
	if err := CheckTenant(t); err != nil {
		return err
	}
	all, err := a.batch.Tenants()
	if err != nil {
		return fmt.Errorf("read tenants: %w", err)
	}
	live, taken := 0, t.Name == graph.DefaultTenantName
	for _, other := range all {
		if other.Name == t.Name && other.State == tenantDeleting {
			return beingDeleted(other)
		}
		if other.State != tenantDeleted {
			live, taken = live+1, taken || other.Name == t.Name
		}
	}
	switch {
	case taken:
		return &graph.Error{Kind: graph.Exists, ResourceType: "tenant", ResourceName: t.Name, Message: "tenant " + t.Name + " already exists"}
	case live >= maxTenants:
		return &graph.Error{Kind: graph.Exhausted, Reason: "TENANTS", Message: fmt.Sprintf("there are %d tenants already; delete one first", live)}
	}
	t.Id = uint32(a.newTenantID())
	a.putTenant(t)
	return nil
}

// newTenantID returns an id that no row has. It is pseudorandom rather than sequential: a graph that is restored from a
// backup must not reuse the ids of tenants that were created after it, which vaults and receipts still carry.
func (a *applier) newTenantID() graph.Tenant {
	sys := a.batch.System()
	seed := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32([]byte("tenant"), sys.Lineage), sys.Commands)
	for try := uint32(0); ; try++ {
		id := graph.Tenant(binary.BigEndian.Uint32(a.hmacSum(binary.BigEndian.AppendUint32(seed, try))) >> 1)
		if id >= minTenantID && a.tenantRow(id) == nil {
			return id
		}
	}
}

// liveTenant returns a copy of the row of a tenant whose deletion has not begun.
func (a *applier) liveTenant(id uint32) (*logpb.Tenant, error) {
	t := a.tenantRow(graph.Tenant(id))
	switch {
	case t == nil || t.State == tenantDeleted:
		return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "tenant", Message: fmt.Sprintf("tenant %d not found", id)}
	case t.State == tenantDeleting:
		return nil, beingDeleted(t)
	}
	return proto.CloneOf(t), nil
}

const reasonTenantDeleting = "TENANT_DELETING"

func beingDeleted(t *logpb.Tenant) error {
	return &graph.Error{Kind: graph.Precondition, Reason: reasonTenantDeleting, ResourceType: "tenant", ResourceName: t.Name,
		Message: fmt.Sprintf("tenant %s is being deleted; see `memory-graph erase show %s`", t.Name, t.Erasure)}
}

func (a *applier) updateTenant(u *logpb.UpdateTenant) error {
	t, err := a.liveTenant(u.Id)
	if err != nil {
		return err
	}
	if u.Suspended != nil {
		t.State = tenantActive
		if *u.Suspended {
			t.State = tenantSuspended
		}
	}
	if u.MaxStoredBytes != nil {
		t.MaxStoredBytes = *u.MaxStoredBytes
	}
	if u.MaxRequestsPerSecond != nil {
		t.MaxRequestsPerSecond = *u.MaxRequestsPerSecond
	}
	if u.MaxStreams != nil {
		t.MaxStreams = *u.MaxStreams
	}
	if err := CheckTenant(t); err != nil {
		return err
	}
	a.putTenant(t)
	return nil
}

// deleteTenant starts the erasure of a tenant, and removes its keys, prices and retention policies. The erasure worker
// deletes the rest. The proposer has looked for legal holds, which apply cannot do in bounded time; every hold changes the
// tenant's row.
func (a *applier) deleteTenant(d *logpb.DeleteTenant) error {
	t, err := a.liveTenant(d.Erasure.GetOfTenant())
	switch {
	case err != nil:
		return err
	case t.Change != d.Change:
		return &graph.Error{Kind: graph.Stale, ResourceType: "tenant", ResourceName: t.Name,
			Message: "tenant " + t.Name + " or one of its legal holds was changed concurrently; try again"}
	case !d.Erasure.WholeTenant || d.Erasure.Step != logpb.ErasureStep_ERASURE_STEP_DELETING:
		return graph.Invalidf("erasure", "must be a new erasure of the whole tenant")
	}
	if err := a.saveErasure(d.Erasure); err != nil {
		return err
	}
	id := graph.Tenant(t.Id)
	for _, p := range a.policies(id) {
		a.batch.RemoveTenantPolicy(id, p.Name)
	}
	for _, k := range a.apiKeys() {
		if k.Tenant == t.Id {
			a.batch.RemoveAPIKey(k.Name)
		}
	}
	a.batch.PutPrices(id, nil)
	a.batch.PutAliases(id, nil)
	t.State, t.Erasure = tenantDeleting, d.Erasure.Name
	a.putTenant(t)
	return nil
}

// setErasure stores the progress of an erasure. That of a whole tenant removes the tenant's earlier erasures, which
// list its sessions, before the members purge; when it is done, it marks the tenant as deleted.
func (a *applier) setErasure(e *logpb.Erasure) error {
	t := a.tenantRow(graph.Tenant(e.GetOfTenant()))
	switch {
	case e.GetWholeTenant() && t.GetErasure() != e.Name:
		return graph.Invalidf("erasure", "is not the one that deletes tenant %d", e.OfTenant)
	case t.GetState() >= tenantDeleting && e.Change == 0:
		return beingDeleted(t)
	}
	if err := a.saveErasure(e); err != nil || !e.WholeTenant || e.Step == logpb.ErasureStep_ERASURE_STEP_DELETING {
		return err
	}
	all, err := a.batch.Erasures()
	if err != nil {
		return fmt.Errorf("read erasures: %w", err)
	}
	for _, other := range all {
		if other.OfTenant == e.OfTenant && !other.WholeTenant && other.Step == logpb.ErasureStep_ERASURE_STEP_DONE {
			a.batch.RemoveErasure(other.Name)
		}
	}
	if e.Step == logpb.ErasureStep_ERASURE_STEP_DONE {
		a.putTenant(&logpb.Tenant{Id: t.Id, Name: t.Name, State: tenantDeleted, Created: t.Created, Erasure: t.Erasure})
	}
	return nil
}

// erasureGroup returns the tenant whose limit of graph.MaxErasures an erasure counts towards. The deletions of tenants
// count towards that of `default`.
func erasureGroup(e *logpb.Erasure) graph.Tenant {
	if e.WholeTenant {
		return graph.DefaultTenant
	}
	return max(graph.Tenant(e.OfTenant), graph.DefaultTenant)
}

// isErasing reports whether the deletion of a tenant has begun. Its commands then leave no events and no idempotency
// records, which would have to be erased in turn.
func (a *applier) isErasing(t graph.Tenant) bool { return a.tenantRow(t).GetState() >= tenantDeleting }

func emitNothing(*logpb.StoredEvent, graph.Position) uint32 { return graph.Untold }

// dispatchForTenant wraps dispatch and enforces the lifecycle state and the byte quota of the command's tenant.
func (a *applier) dispatchForTenant(c *logpb.Command) (Result, error) {
	t := a.tenantRow(tenantOf(c))
	if t == nil {
		return a.dispatch(c)
	}
	if err := checkTenantState(t, c); err != nil {
		return Result{}, err
	}
	before := a.batch.RecordBytes()
	result, err := a.dispatch(c)
	if err != nil {
		return result, err
	}
	if c.GetSetHold() != nil {
		a.putTenant(proto.CloneOf(t))
	}
	grown := a.batch.RecordBytes() - before
	if grown == 0 {
		return result, nil
	}
	total, err := a.batch.AddStoredBytes(tenantOf(c), grown)
	exceedsQuota := grown > 0 && t.MaxStoredBytes > 0 && total > t.MaxStoredBytes
	if err == nil && exceedsQuota && isBoundByQuota(c) {
		err = &graph.Error{Kind: graph.Exhausted, Reason: reasonByteQuota, ResourceType: "tenant", ResourceName: t.Name, Message: fmt.Sprintf(
			"quota stored_bytes exceeded: tenant %s stores %d of %d bytes, and this write adds %d; delete or archive data, or have the quota raised",
			t.Name, total-grown, t.MaxStoredBytes, grown)}
	}
	return result, err
}

// Reasons of refusals that an operator can lift.
const (
	reasonByteQuota       = "QUOTA_STORED_BYTES"
	reasonTenantSuspended = "TENANT_SUSPENDED"
)

// checkTenantState refuses a command that a node proposed before it had applied the suspension or the deletion.
func checkTenantState(t *logpb.Tenant, c *logpb.Command) error {
	switch {
	case t.State == tenantSuspended && writesRecords(c):
		return &graph.Error{Kind: graph.Precondition, Reason: reasonTenantSuspended, ResourceType: "tenant", ResourceName: t.Name,
			Message: "tenant " + t.Name + " is suspended"}
	case t.State >= tenantDeleting && obstructsDeletion(c):
		return beingDeleted(t)
	}
	return nil
}

// obstructsDeletion reports whether a command adds records, places a legal hold or starts an archival.
func obstructsDeletion(c *logpb.Command) bool {
	addsRecordOfRemoval := slices.ContainsFunc(c.GetWriteRecords().GetWrites(), createsRecordOfRemoval)
	return writesRecords(c) || addsRecordOfRemoval || c.GetSetHold().GetReason() != "" || startsArchival(c)
}

func startsArchival(c *logpb.Command) bool {
	return c.GetSetArchive().GetState().GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_PLANNED
}

// writesRecords reports whether a command may add to a tenant's graph. A new kind of command does, unless it is listed.
func writesRecords(c *logpb.Command) bool {
	switch c.Operation.(type) {
	case *logpb.Command_DeleteSession, *logpb.Command_DeleteNode, *logpb.Command_DeleteEdge, *logpb.Command_CloseSession,
		*logpb.Command_SetArchive, *logpb.Command_SetHold, *logpb.Command_Sweep, *logpb.Command_EraseTraces,
		*logpb.Command_RevokeApiKey:
		return false
	}
	writes := c.GetWriteRecords().GetWrites()
	return len(writes) == 0 || slices.ContainsFunc(writes, func(w *logpb.RecordWrite) bool {
		isPartOfDeletion := w.GetCreate().GetType() == pb.NodeType_NODE_TYPE_FORGOTTEN || createsRecordOfRemoval(w)
		return w.GetDelete() == "" && !isPartOfDeletion
	})
}

// createsRecordOfRemoval reports whether a write stores the undecided list of an erasure, or lasting marks.
func createsRecordOfRemoval(w *logpb.RecordWrite) bool {
	t := w.GetCreate().GetType()
	return t == pb.NodeType_NODE_TYPE_UNDECIDED || t == pb.NodeType_NODE_TYPE_REMOVAL_MARKS
}

// isBoundByQuota reports whether the quota of stored bytes may refuse a command.
func isBoundByQuota(c *logpb.Command) bool { return writesRecords(c) && !writesOnlyAlerts(c) }

// writesOnlyAlerts reports whether a command stores nothing but alerts. The quota does not refuse those, because a full
// tenant stops recording, and an alert must report that.
func writesOnlyAlerts(c *logpb.Command) bool {
	writes := c.GetWriteRecords().GetWrites()
	return len(writes) > 0 && !slices.ContainsFunc(writes, func(w *logpb.RecordWrite) bool {
		isAlert := w.GetCreate().GetType() == pb.NodeType_NODE_TYPE_ALERT || w.GetReplace().GetType() == pb.NodeType_NODE_TYPE_ALERT
		return !isAlert && w.GetDelete() == ""
	})
}

// skipsIdempotencyRecord reports whether the result of a command is not stored: its tenant is being erased, or the
// refusal can be lifted, after which a retry with the same idempotency key must succeed.
func (a *applier) skipsIdempotencyRecord(c *logpb.Command, refusal *graph.Error) bool {
	temporary := refusal != nil && (refusal.Reason == reasonByteQuota || refusal.Reason == reasonTenantSuspended)
	return c.Keyed && temporary || a.isErasing(tenantOf(c))
}
