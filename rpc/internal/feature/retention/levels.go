package retention

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	policy "github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// cardPlugin is the plugin that keeps payment cards out of the graph, and cardKind their name in its settings.
const (
	cardPlugin = "pii_redactor"
	cardKind   = "card"
)

// CheckSession refuses a new session whose metadata names a retention policy that does not exist, or whose
// level's requirements the server does not meet.
func (s *Service) CheckSession(ctx context.Context, metadata map[string]string) error {
	name := metadata[policy.MetadataKey]
	if name == "" {
		return nil
	}
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	all, err := st.Policies()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(all, func(p *logpb.RetentionPolicy) bool { return p.Name == name })
	if at < 0 {
		return graph.Invalidf("metadata."+policy.MetadataKey, "%.80q is not a retention policy; `memory-graph archive policy list` lists them", name)
	}
	return s.checkLevel(ctx, st, all[at].Level)
}

func (s *Service) checkLevel(ctx context.Context, st *txn.Snapshot, level string) error {
	why, err := s.unmet(ctx, st, level)
	if err != nil || why == "" {
		return err
	}
	return &graph.Error{Kind: graph.Precondition, Reason: txn.ReasonLevelUnmet, Message: why}
}

// unmet describes the requirement of a level that the server does not meet, or returns "".
func (s *Service) unmet(ctx context.Context, st *txn.Snapshot, level string) (string, error) {
	switch level {
	case policy.HIPAA:
		return s.missingForHIPAA(st, txn.CallOf(ctx))
	case policy.PCI:
		all, err := st.Plugins()
		if err != nil || slices.ContainsFunc(all, masksCards) {
			return "", err
		}
		return "pci requires that no card numbers enter the graph: run `memory-graph plugin enable " + cardPlugin + "`", nil
	}
	return "", nil
}

// missingForHIPAA names what the retention level hipaa requires and a tenant lacks, or returns "".
func (s *Service) missingForHIPAA(st *txn.Snapshot, c *txn.Call) (string, error) {
	audited, err := st.AuditedTenants()
	if err != nil {
		return "", err
	}
	var missing []string
	if !slices.Contains(audited.Ids, uint32(c.Tenant)) {
		missing = append(missing, "read auditing (an operator runs `memory-graph audit reads on --tenant "+c.TenantName+"`)")
	}
	if !s.EncryptedAtRest {
		missing = append(missing, "encryption at rest (start every node with --encryption-key-file)")
	}
	if len(missing) == 0 {
		return "", nil
	}
	return "hipaa requires " + strings.Join(missing, " and ") + "; for the retention period alone, use level standard with 2555 days", nil
}

// masksCards reports whether a plugin is set to mask payment cards, and to refuse a write if it fails.
func masksCards(p *logpb.PluginSetting) bool {
	var config struct {
		Kinds []string `json:"kinds"`
	}
	if p.Name != cardPlugin || !p.Enabled || p.OnError != "refuse" {
		return false
	}
	if len(p.Config) > 0 && json.Unmarshal(p.Config, &config) != nil {
		return false
	}
	return len(config.Kinds) == 0 || slices.Contains(config.Kinds, cardKind)
}

// PermitPlugin refuses a plugin setting that violates an existing retention policy.
func PermitPlugin(rows *store.Store, next *logpb.PluginSetting) error {
	if next.Name != cardPlugin || masksCards(next) {
		return nil
	}
	snap := rows.Snapshot()
	defer snap.Close()
	tenants, err := snap.Tenants()
	if err != nil {
		return err
	}
	for _, t := range append(tenants, tenancy.Default()) {
		all, err := snap.TenantPolicies(graph.Tenant(t.Id))
		if err != nil {
			return err
		}
		if at := slices.IndexFunc(all, func(p *logpb.RetentionPolicy) bool { return p.Level == policy.PCI }); at >= 0 {
			return &graph.Error{Kind: graph.Precondition, Reason: txn.ReasonLevelUnmet, ResourceType: "plugin", ResourceName: next.Name, Message: fmt.Sprintf(
				"retention policy %s has level pci, which requires %s to mask card numbers: remove the policy of tenant %s first, or change its level",
				all[at].Name, cardPlugin, t.Name)}
		}
	}
	return nil
}

// earlierCheckpoints returns a message that names a session under policy p with checkpoints from before the policy
// applied, or "" if there is no such session.
func earlierCheckpoints(st *txn.Snapshot, all []*logpb.RetentionPolicy, p *logpb.RetentionPolicy) (string, error) {
	count := func(session graph.Position) (int64, error) {
		records, err := st.Graph.CountNodes(session, stored.CheckpointType)
		blobs, otherErr := st.Graph.CountNodes(session, stored.BlobType)
		return records + blobs, errors.Join(err, otherErr)
	}
	if total, err := count(0); err != nil || total == 0 {
		return "", err
	}
	for s, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.SessionType}) {
		if err != nil {
			return "", err
		}
		if policy.Of(all, s.GetSession().GetMetadata()) != p {
			continue
		}
		found, err := count(s.Record.Position)
		if err != nil {
			return "", err
		}
		if found > 0 {
			return "pci allows no checkpoints, which plugins cannot read: delete those of session " + s.Id, nil
		}
	}
	return "", nil
}
