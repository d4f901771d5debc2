package archival

import (
	"context"
	"errors"
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// Reserved vault policies. No retention policy of a session can have these names.
const (
	heldPolicy   = "Legal-Hold"
	unheldPolicy = "No-Policy"
)

// policyOf converts a retention policy to the vault's form. The vault's copy is informational: the leader deletes
// expired archives, because it knows the current policies and holds.
func policyOf(ctx context.Context, p *logpb.RetentionPolicy) vault.Policy {
	return vault.Policy{PolicyID: tenantctx.Prefix(ctx) + p.Name, RetentionDays: int(p.Days), ComplianceLevel: p.Level}
}

// A named is a policy that was created in the vault, with its id there.
type named struct {
	policy vault.Policy
	id     string
}

// createPolicy creates or updates a policy in the vault if needed, and returns the vault's id for it.
func (a *Archiver) createPolicy(ctx context.Context, p vault.Policy) (string, error) {
	cached, _ := a.policies.Load(p.PolicyID)
	if n, ok := cached.(named); ok && n.policy == p {
		return n.id, nil
	}
	id, err := a.config.Vault.CreatePolicy(ctx, p)
	if err != nil {
		return "", fmt.Errorf("retention policy %s: %w", p.PolicyID, err)
	}
	a.policies.Store(p.PolicyID, named{p, id})
	return id, nil
}

// applyPolicy applies a policy to an archive.
func (a *Archiver) applyPolicy(ctx context.Context, vaultID string, p vault.Policy) (err error) {
	defer func() { a.config.Done("policy", err) }()
	id, err := a.createPolicy(ctx, p)
	if err != nil {
		return err
	}
	if err := a.config.Vault.ApplyPolicy(ctx, vaultID, id); err != nil {
		a.policies.Delete(p.PolicyID) // the vault may have lost it
		return fmt.Errorf("retention policy %s: %w", p.PolicyID, err)
	}
	return nil
}

// Govern applies a session's legal hold or retention policy to its archives in the vault. It does nothing for a session
// without an archive.
func (a *Archiver) Govern(ctx context.Context, sessionID string) error {
	s, err := a.config.Graph.State(ctx, sessionID)
	if err != nil || s.Archive == nil {
		return err
	}
	p := vault.Policy{PolicyID: unheldPolicy, RetentionDays: a.config.RetentionDays, ComplianceLevel: retention.Standard}
	switch {
	case s.Archive.Hold != nil:
		p = vault.Policy{PolicyID: heldPolicy, RetentionDays: vault.MaxRetentionDays, ComplianceLevel: retention.Standard, LegalHold: true}
	case s.Policy != nil:
		p = policyOf(ctx, s.Policy)
	}
	if s.Archive.VaultId != "" { // during a new archival there may be only older archives
		err = a.applyPolicy(ctx, s.Archive.VaultId, p)
	}
	for _, old := range s.Archive.Older {
		if oldErr := a.applyPolicy(ctx, old.VaultId, p); !errors.Is(oldErr, vault.ErrNotFound) {
			err = errors.Join(err, oldErr)
		}
	}
	return err
}
