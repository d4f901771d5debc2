package fsm

import (
	"crypto/sha256"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Limits on API keys, expired and revoked ones included. The list of all keys fits in one reply.
const (
	maxAPIKeys          = 5000
	maxAPIKeysPerTenant = 500
)

// createAPIKey adds a key to the tenant of the command. At a limit it first drops the oldest key that no longer works.
func (a *applier) createAPIKey(k *logpb.APIKey) error {
	if !isSystemName(k.GetName()) || len(k.GetHash()) != sha256.Size {
		return graph.Invalidf("key", "needs an id and a SHA-256 hash")
	}
	all := a.apiKeys()
	var own []*logpb.APIKey
	for _, other := range all {
		if other.Name == k.Name {
			return &graph.Error{Kind: graph.Exists, Message: "API key " + k.Name + " already exists"}
		}
		if graph.Tenant(other.Tenant) == a.tenant {
			own = append(own, other)
		}
	}
	var err error
	if len(own) >= maxAPIKeysPerTenant {
		err = a.dropOldestDeadKey(own, "tenant")
	} else if len(all) >= maxAPIKeys {
		err = a.dropOldestDeadKey(all, "cluster")
	}
	if err != nil {
		return err
	}
	k = proto.CloneOf(k)
	k.Tenant = uint32(a.tenant)
	k.Created = a.batch.System().Instant
	k.Revoked = 0
	a.batch.PutAPIKey(k)
	return nil
}

// dropOldestDeadKey removes the oldest revoked or expired key among keys, which belong to a scope that is at its limit.
func (a *applier) dropOldestDeadKey(keys []*logpb.APIKey, scope string) error {
	var oldest *logpb.APIKey
	for _, k := range keys {
		dead := k.Revoked != 0 || k.Expires != 0 && k.Expires <= a.batch.System().Instant
		if dead && (oldest == nil || k.Created < oldest.Created) {
			oldest = k
		}
	}
	if oldest == nil {
		return &graph.Error{Kind: graph.Exhausted, Reason: "API_KEYS",
			Message: fmt.Sprintf("the %s has %d active API keys, which is the limit: revoke one first", scope, len(keys))}
	}
	a.batch.RemoveAPIKey(oldest.Name)
	return nil
}

// revokeAPIKey revokes a key of the tenant of the command. Revoking it again changes nothing.
func (a *applier) revokeAPIKey(id string) error {
	for _, k := range a.apiKeys() {
		if k.Name != id || graph.Tenant(k.Tenant) != a.tenant {
			continue
		}
		if k.Revoked == 0 {
			k.Revoked = a.batch.System().Instant
			a.batch.PutAPIKey(k)
		}
		return nil
	}
	return &graph.Error{Kind: graph.NotFound, Message: "API key not found: " + id, ResourceType: "key", ResourceName: id}
}

func (a *applier) apiKeys() []*logpb.APIKey {
	all, err := a.batch.APIKeys()
	if err != nil {
		panic(fmt.Errorf("API keys: %w", err))
	}
	return all
}
