package store

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Space returns the name of a key's keyspace. It accepts malformed keys.
func Space(key []byte) string {
	if len(key) == 0 {
		return "unknown"
	}
	if key[0] != spaceTenant {
		return spaceName(key[0])
	}
	if len(key) < tenantPrefixBytes {
		return "unknown"
	}
	names := [...]string{
		kindNode: "node", kindNodeID: "node id", kindEdge: "edge", kindEdgeID: "edge id", kindOut: "edges out",
		kindIn: "edges in", kindTime: "time index", kindSession: "session index", kindAttribute: "attribute index",
		kindState: "session", kindCounter: "counter", kindInvocations: "invocations", kindArchive: "archive", kindLookup: "lookup index",
		kindVector: "vector",
	}
	if kind := int(key[tenantPrefixBytes-1]); kind < len(names) && names[kind] != "" {
		return names[kind]
	}
	return "unknown"
}

func spaceName(space byte) string {
	switch space {
	case spaceSystem:
		return "system"
	case spaceFeed:
		return "feed"
	case spaceTenantFeed:
		return "tenant feed"
	case spaceOutcome:
		return "outcome"
	case spaceExpiry:
		return "outcome expiry"
	case spaceTombstone:
		return "tombstone"
	case spaceTenant:
		return "tenant"
	case spaceDerived:
		return "derived"
	default:
		return "unknown"
	}
}

// Keys of records, for findings about them.

// NodeKey is the key of a node's row.
func NodeKey(t graph.Tenant, at graph.Position) []byte { return positionKey(t, kindNode, at) }

// EdgeKey is the key of an edge's row.
func EdgeKey(t graph.Tenant, at graph.Position) []byte { return positionKey(t, kindEdge, at) }

// SessionKey is the key of the state of a session.
func SessionKey(t graph.Tenant, at graph.Position) []byte { return positionKey(t, kindState, at) }

// FeedKey is the key of an event.
func FeedKey(k EventKey) []byte { return feedKey(k) }

// TenantFeedKey is the key of an event in the feed of its tenant.
func TenantFeedKey(t graph.Tenant, k EventKey) []byte { return tenantFeedKey(t, k) }

// OutcomeKey is the key of an idempotency record.
func OutcomeKey(t graph.Tenant, id [16]byte) []byte { return outcomeKey(t, id) }

// InvocationsKey is the key of a response's next invocation_order.
func InvocationsKey(t graph.Tenant, at graph.Position) []byte {
	return positionKey(t, kindInvocations, at)
}

// ArchiveKey is the key of a session's archival state.
func ArchiveKey(t graph.Tenant, at graph.Position) []byte { return positionKey(t, kindArchive, at) }

// SystemKey is the key of the system row.
func SystemKey() []byte { return append([]byte(nil), systemKey...) }

// Whole returns a view of a tenant's graph that ignores tombstones.
func (sn *Snapshot) Whole(t graph.Tenant) *View {
	return &View{rows: sn.reader(), tenant: t, tombstones: func() (*tombstones, error) { return &tombstones{}, nil }}
}

// Event is one event of the feed; false when there is none.
func (sn *Snapshot) Event(k EventKey) (FeedRow, bool, error) {
	row, n, ok, err := findEvent(sn.reader(), k)
	if err != nil || !ok {
		return FeedRow{}, false, err
	}
	return FeedRow{Key: k, Tenant: row.tenant, Body: row.bodies[n]}, true, nil
}

// PluginKey is the key of the setting of a plugin.
func PluginKey(name string) []byte { return pluginKey(name) }

// JobKey is the key of the state of a job.
func JobKey(name string) []byte { return jobKey(name) }

// ErasureKey is the key of an erasure.
func ErasureKey(name string) []byte { return erasureKey(name) }

// Invocations is the next invocation_order of a response, 0 when it has no row.
func (sn *Snapshot) Invocations(t graph.Tenant, response graph.Position) (uint64, error) {
	n, err := sn.Whole(t).counter(positionKey(t, kindInvocations, response))
	return uint64(n), err
}
