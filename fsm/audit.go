package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The hash chains of the audit log. Each has its own retention, so neither reads nor refusals can displace the record
// of an administrative act.
const (
	AuditAdmin   = "admin"
	AuditData    = "data"
	AuditRefusal = "refusal"
)

// AuditChains returns the names of the chains.
func AuditChains() []string { return []string{AuditAdmin, AuditData, AuditRefusal} }

// Limits of the audit log. Apply depends on them, so changing one needs a new feature level.
const (
	// DefaultAuditRetention is how many records a chain retains unless a command has said otherwise.
	DefaultAuditRetention = 1_000_000
	// MaxAuditIDs bounds the ids of a record, and its parameters.
	MaxAuditIDs = 100
	// MaxAuditBatch bounds the records of a command.
	MaxAuditBatch = 100
	// maxRefusalRecords caps the retention of the chain that callers without a credential can extend.
	maxRefusalRecords = 100_000
	// maxAuditExpiry bounds the records that one command removes from a chain after its retention was lowered.
	maxAuditExpiry = 10 * MaxAuditBatch
)

// appendAudit applies AppendAudit.
func (a *applier) appendAudit(op *logpb.AppendAudit) error {
	if a.batch.System().FeatureLevel < auditLevel {
		return errAuditLevel()
	}
	if n := len(op.Records); n == 0 || n > MaxAuditBatch {
		return graph.Invalidf("records", "has %d entries, must have 1 to %d", n, MaxAuditBatch)
	}
	for _, r := range op.Records {
		if err := checkAuditRecord(r); err != nil {
			return err
		}
	}
	return extendAudit(a.batch, a.batch.System().Instant, op)
}

func errAuditLevel() error {
	return &graph.Error{Kind: graph.Precondition, Reason: "FEATURE_LEVEL", Message: "the audit log needs feature level 2"}
}

func checkAuditRecord(r *pb.AuditRecord) error {
	if !slices.Contains(AuditChains(), r.GetChain()) {
		return graph.Invalidf("records.chain", "%.40q is unknown", r.GetChain())
	}
	if len(r.Ids) > MaxAuditIDs || len(r.Parameters) > MaxAuditIDs {
		return graph.Invalidf("records.ids", "and parameters have at most %d entries each", MaxAuditIDs)
	}
	texts := []string{r.CredentialId, r.Role, r.Tenant, r.Method, r.Outcome, r.Reason, r.CallId, r.NodeId, r.ClientAddress}
	for _, text := range slices.Concat(texts, r.Ids, r.Parameters) {
		if len(text) > graph.MaxNameBytes {
			return graph.Invalidf("records", "has a text of %d bytes, at most %d", len(text), graph.MaxNameBytes)
		}
	}
	return graph.CheckTime("records.called_at", r.CalledAt)
}

// extendAudit links records into their chains, stores them, and removes the oldest records beyond the retention.
func extendAudit(batch *store.Batch, instant int64, op *logpb.AppendAudit) error {
	head, err := batch.AuditHead()
	if err != nil {
		return err
	}
	head.Instant = max(head.Instant, instant)
	head.Retention = cmp.Or(op.Retention, head.Retention)
	for _, r := range op.Records {
		chain := auditChain(head, r.Chain)
		if chain.LastSequence == 0 {
			head.Chains = append(head.Chains, chain)
		}
		head.Sequence++
		r.Sequence = head.Sequence
		r.Time = graph.Timestamp(head.Instant)
		r.PreviousHash = chain.LastHash
		r.Hash = auditHash(r)
		chain.Records++
		chain.LastSequence = r.Sequence
		chain.LastHash = r.Hash
	}
	batch.PutAudit(head, op.Records...)
	for _, chain := range head.Chains {
		retention := cmp.Or(head.Retention, DefaultAuditRetention)
		if chain.Name == AuditRefusal {
			retention = min(retention, maxRefusalRecords)
		}
		if chain.Records > retention {
			if err := batch.ExpireAudit(chain, min(chain.Records-retention, maxAuditExpiry)); err != nil {
				return err
			}
			batch.PutAudit(head)
		}
	}
	return nil
}

// auditChain returns the chain of a name in head, or a new empty one.
func auditChain(head *logpb.AuditHead, name string) *pb.AuditChain {
	for _, chain := range head.Chains {
		if chain.Name == name {
			return chain
		}
	}
	return &pb.AuditChain{Name: name}
}

// auditHash returns the hash of a record. It needs no key, so a copy of the log can be verified outside the cluster.
func auditHash(r *pb.AuditRecord) string {
	if r.Hash != "" {
		r = proto.CloneOf(r)
		r.Hash = ""
	}
	sum := sha256.Sum256(graph.Encode(r))
	return hex.EncodeToString(sum[:])
}

// auditJob records an accepted command by which a background job deletes data. The record is atomic with the deletion.
func (a *applier) auditJob(c *logpb.Command) error {
	if a.batch.System().FeatureLevel < auditLevel {
		return nil
	}
	deletion := c.GetDeleteSession()
	archive := c.GetSetArchive()
	erasure := c.GetSetErasure().GetErasure()
	tenant := tenantOf(c)
	var r *pb.AuditRecord
	switch {
	case deletion.GetPolicy() != nil:
		r = retentionRecord(deletion.SessionId, deletion.Policy)
	case archive.GetPolicy() != nil && archive.State.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_DELETING:
		r = retentionRecord(archive.State.SessionId, archive.Policy)
	case c.GetDeleteTenant() != nil:
		erasure = c.GetDeleteTenant().Erasure
		fallthrough
	case erasure != nil && erasure.Change == 0:
		r, tenant = erasureRecord("ErasureBegin", erasure), graph.Tenant(erasure.OfTenant)
	case erasure.GetStep() == logpb.ErasureStep_ERASURE_STEP_DONE:
		r, tenant = erasureRecord("ErasureFinish", erasure), graph.Tenant(erasure.OfTenant)
	default:
		return nil
	}
	r.Role = systemRole
	r.Outcome = "OK"
	r.TenantId = uint32(tenant)
	r.Tenant = a.tenantName(tenant)
	return extendAudit(a.batch, a.batch.System().Instant, &logpb.AppendAudit{Records: []*pb.AuditRecord{r}})
}

func (a *applier) tenantName(t graph.Tenant) string {
	return cmp.Or(a.tenantRow(t).GetName(), graph.DefaultTenantName)
}

// systemRole is the role in the record of an action that no call requested.
const systemRole = "system"

func retentionRecord(sessionID string, p *logpb.RetentionPolicy) *pb.AuditRecord {
	return &pb.AuditRecord{Chain: AuditData, Method: "RetentionDelete", Ids: []string{"session_id=" + sessionID, "policy=" + p.Name}}
}

// erasureRecord names the erasure, but neither its subject nor its sessions.
func erasureRecord(method string, e *logpb.Erasure) *pb.AuditRecord {
	return &pb.AuditRecord{
		Chain: AuditAdmin, Method: method, Ids: []string{"erasure_id=" + e.Name}, Parameters: []string{fmt.Sprint("sessions=", int64(len(e.Sessions))+e.TenantSessions)},
	}
}

// AuditNewCluster records that an offline command, named by method, makes a new cluster from the state in batch. Call
// it while the batch still has the source's cluster id and revision. Below feature level 2 it does nothing.
func AuditNewCluster(batch *store.Batch, method, nodeID string, now time.Time) error {
	sys := batch.System()
	if sys.FeatureLevel < auditLevel {
		return nil
	}
	return extendAudit(batch, max(now.UnixNano(), sys.Instant), &logpb.AppendAudit{Records: []*pb.AuditRecord{{
		Chain: AuditAdmin, Role: systemRole, Method: method, Outcome: "OK", NodeId: nodeID,
		Ids: []string{"source_cluster_id=" + sys.ClusterID}, Parameters: []string{fmt.Sprint("source_revision=", Revision(*sys))},
	}}})
}
