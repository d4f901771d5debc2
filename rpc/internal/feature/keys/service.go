// Package keys creates, lists and revokes API keys, and caches them for the authenticator. It stores only their hashes.
package keys

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

const (
	maxKeyDescriptionBytes = 256
	maxKeyLifetimeYears    = 100
)

// Service implements KeyService.
type Service struct {
	graphgrpc.UnimplementedKeyServiceServer
	Engine *txn.Engine
	// CredentialsRequired reports that the server refuses callers without a credential.
	CredentialsRequired bool
}

// Create generates a key and stores its hash.
func (s *Service) Create(ctx context.Context, req *pb.CreateKeyRequest) (*pb.CreateKeyResponse, error) {
	c := txn.CallOf(ctx)
	row, err := newKeyRow(req, s.Engine.Clock())
	if err != nil {
		return nil, err
	}
	role := auth.Role(row.Role)
	if err := c.Identity.Require(role, "creating a key with the role "+role.String()); err != nil {
		return nil, err
	}
	tenant, err := s.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	if role == auth.Operator && tenant != graph.DefaultTenant {
		return nil, graph.Invalidf("role", "an operator manages all tenants, so its key belongs to the tenant default; use admin for one tenant")
	}
	var key string
	key, row.Name, row.Hash = auth.NewKey()
	row.CreatedBy = c.Identity.CredentialID
	create := &logpb.Command{Operation: &logpb.Command_CreateApiKey{CreateApiKey: &logpb.CreateAPIKey{Key: row}}}
	if _, err := s.Engine.ProposeInternal(ctx, tenant, create); err != nil {
		return nil, err
	}
	return &pb.CreateKeyResponse{
		Id: row.Name, Key: key, Tenant: s.tenantName(tenant), Role: role.String(), ExpiresAt: req.GetExpiresAt(),
		CredentialsRequired: s.CredentialsRequired,
	}, nil
}

// newKeyRow validates a request and returns the row that it describes, without id and hash.
func newKeyRow(req *pb.CreateKeyRequest, now time.Time) (*logpb.APIKey, error) {
	row := &logpb.APIKey{Role: uint32(auth.ParseRole(strings.ToLower(req.GetRole()))), Description: req.GetDescription()}
	if row.Role == uint32(auth.None) {
		return nil, graph.Invalidf("role", "%q is not a role; use reader, writer, admin or operator", txn.ClipField(req.GetRole()))
	}
	if len(row.Description) > maxKeyDescriptionBytes || strings.ContainsFunc(row.Description, unicode.IsControl) {
		return nil, graph.Invalidf("description", "must be one line of at most %d bytes", maxKeyDescriptionBytes)
	}
	if at := req.GetExpiresAt(); at != nil {
		if !at.IsValid() || !at.AsTime().After(now) || at.AsTime().After(now.AddDate(maxKeyLifetimeYears, 0, 0)) {
			return nil, graph.Invalidf("expires_at", "must be in the future, by at most %d years", maxKeyLifetimeYears)
		}
		row.Expires = at.AsTime().UnixNano()
	}
	return row, nil
}

// List returns the keys that the caller may manage.
func (s *Service) List(ctx context.Context, req *pb.ListKeysRequest) (*pb.ListKeysResponse, error) {
	tenant, err := s.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	rows, err := s.visibleKeys(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(rows, func(a, b *logpb.APIKey) int { return cmp.Compare(a.Created, b.Created) })
	filtered := req.GetTenant() != "" || txn.CallOf(ctx).NamesTenant
	reply := &pb.ListKeysResponse{}
	for _, row := range rows {
		if !filtered || graph.Tenant(row.Tenant) == tenant {
			reply.Keys = append(reply.Keys, s.describe(row))
		}
	}
	return reply, nil
}

// Revoke revokes a key that the caller may manage.
func (s *Service) Revoke(ctx context.Context, req *pb.RevokeKeyRequest) (*pb.ApiKey, error) {
	id := strings.ToLower(req.GetId())
	if strings.HasPrefix(id, "static-") {
		return nil, graph.Invalidf("id", "a static key is revoked by removing it from API_KEYS or API_KEYS_FILE on every node")
	}
	if !auth.IsKeyID(id) { // the text is not repeated: it may be a key
		return nil, graph.Invalidf("id", "must be `key-` and 16 hexadecimal digits, as `memory-graph key list` shows")
	}
	row, err := s.find(ctx, id)
	if err != nil {
		return nil, err
	}
	revoke := &logpb.Command{Operation: &logpb.Command_RevokeApiKey{RevokeApiKey: &logpb.RevokeAPIKey{Name: id}}}
	if _, err := s.Engine.ProposeInternal(ctx, graph.Tenant(row.Tenant), revoke); err != nil {
		return nil, err
	}
	if row, err = s.find(ctx, id); err != nil {
		return nil, err
	}
	return s.describe(row), nil
}

// WhoAmI returns the caller's identity. It needs no leader.
func (s *Service) WhoAmI(ctx context.Context, _ *pb.WhoAmIRequest) (*pb.WhoAmIResponse, error) {
	c := txn.CallOf(ctx)
	return &pb.WhoAmIResponse{
		CredentialId: c.Identity.CredentialID, Role: c.Identity.Role.String(), Tenant: c.TenantName,
		CredentialsRequired: s.CredentialsRequired, ClusterId: s.Engine.Machine.Store().System().ClusterID,
	}, nil
}

// visibleKeys returns all keys to an operator, and to an admin those of its tenant that are not an operator's.
func (s *Service) visibleKeys(ctx context.Context) ([]*logpb.APIKey, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	rows, err := st.APIKeys()
	c := txn.CallOf(ctx)
	return slices.DeleteFunc(rows, func(row *logpb.APIKey) bool {
		manages := graph.Tenant(row.Tenant) == c.Tenant && auth.Role(row.Role) <= c.Identity.Role
		return c.Identity.Role < auth.Operator && !manages
	}), err
}

func (s *Service) find(ctx context.Context, id string) (*logpb.APIKey, error) {
	rows, err := s.visibleKeys(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(rows, func(row *logpb.APIKey) bool { return row.Name == id }); i >= 0 {
		return rows[i], nil
	}
	return nil, stored.NotFound("key", "API key", id)
}

func (s *Service) describe(row *logpb.APIKey) *pb.ApiKey {
	optional := func(nanos int64) *timestamppb.Timestamp {
		if nanos == 0 {
			return nil
		}
		return graph.Timestamp(nanos)
	}
	return &pb.ApiKey{
		Id: row.Name, Tenant: s.tenantName(graph.Tenant(row.Tenant)), Role: auth.Role(row.Role).String(), Description: row.Description,
		State: auth.KeyState(row, s.Engine.Clock()), CreatedAt: optional(row.Created), ExpiresAt: optional(row.Expires),
		RevokedAt: optional(row.Revoked), CreatedBy: row.CreatedBy,
	}
}

// tenant returns the tenant that a request names, or that of the call if it names none.
func (s *Service) tenant(ctx context.Context, name string) (graph.Tenant, error) {
	c := txn.CallOf(ctx)
	if name == "" || name == c.TenantName {
		return c.Tenant, nil
	}
	if c.Identity.Role < auth.Operator {
		return 0, tenancy.ErrOtherTenant
	}
	t, err := s.Engine.TenantNamed(ctx, "tenant", name)
	if err != nil {
		return 0, err
	}
	return graph.Tenant(t.Row.Id), nil
}

// tenantName returns the name of a tenant, or "" if it was deleted meanwhile.
func (s *Service) tenantName(t graph.Tenant) string {
	row, _ := s.Engine.Tenants.RowByID(t)
	return row.GetName()
}
