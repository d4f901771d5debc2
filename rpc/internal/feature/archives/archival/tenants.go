package archival

import (
	"context"
	"errors"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// Tenants are the tenants of a graph. The context of each call selects one.
type Tenants interface {
	// EachTenant calls do once for each tenant, with a context for it, and joins the errors.
	EachTenant(ctx context.Context, do func(context.Context) error) error
}

// isOf reports whether a manifest is that of a session of the context's tenant. A manifest names its tenant in the
// prefix of its archive id, which the MAC covers.
func isOf(ctx context.Context, m archive.Manifest, sessionID string) bool {
	prefix := m.ArchiveID[:strings.IndexByte(m.ArchiveID, '.')+1]
	return m.SessionID == sessionID && prefix == tenantctx.Prefix(ctx)
}

// sessionOfArchive returns the session in an archive id of the context's tenant, and false for any other id.
func sessionOfArchive(ctx context.Context, id string) (string, bool) {
	rest, own := strings.CutPrefix(id, tenantctx.Prefix(ctx))
	at := strings.LastIndexByte(rest, '-')
	if !own || at <= 0 || strings.Contains(rest, ".") {
		return "", false
	}
	return rest[:at], true
}

// DeleteTenantArchives lists the vault and deletes every archive of the context's tenant that no session refers to. It
// refuses to do so for `default`, whose archive ids have no prefix.
func (a *Archiver) DeleteTenantArchives(ctx context.Context) error {
	if tenantctx.Prefix(ctx) == "" {
		return errors.New("the archives of the default tenant cannot be deleted as a whole")
	}
	if err := a.VerifyIdentity(ctx); err != nil {
		return err
	}
	_, err := a.deleteStrays(ctx, a.config.Vault.List(ctx), func(_, _ string) bool { return true })
	return err
}
