package mcp

// What a caller adds to an entity that lacks the caller's metadata is a memory of its own, with that metadata. The
// erasure of either user then leaves what the other wrote. Reads join the two. An addition has a random key, the value
// {"NAME": ["OBSERVATION", …]}, and a namespace that ends with a digest of the entity's name.

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// An added is one addition.
type added struct {
	// stored is nil for a new addition.
	stored       *pb.Memory
	name         string
	observations []string
	changed      bool
}

// listAdditions returns the additions in and below a namespace, oldest first.
func (c *Client) listAdditions(ctx context.Context, namespace []string) (all []*added, err error) {
	err = c.list(ctx, namespace, func(m *pb.Memory) bool {
		if e, ok := entityOf(m); ok { // it has the name where an entity has its type
			all = append(all, &added{stored: m, name: e.EntityType, observations: e.Observations})
		}
		return true
	})
	return all, err
}

func (c *Client) additionsTo(ctx context.Context, name string) ([]*added, error) {
	return c.listAdditions(ctx, c.namespaceOf(additions, recorded.NameDigest(name)))
}

// entityDigest returns the digest of the name of the entity that a stored addition belongs to.
func (a *added) entityDigest() string { return a.stored.Namespace[len(a.stored.Namespace)-1] }

// with returns an entity with the observations of its additions.
func (e entity) with(all []*added) entity {
	e.Observations = slices.Clone(e.Observations)
	for _, a := range all {
		e.Observations = append(e.Observations, a.observations...)
	}
	return e
}

// additionsTo returns the additions to an entity, as the transaction has changed them.
func (t *transaction) additionsTo(name string) (all []*added, err error) {
	all, read := t.additions[name]
	if !read && validName(name) {
		all, err = t.readAdditions(name)
		t.additions[name] = all
	}
	return all, err
}

// owns reports whether an entity is new, or is visible and has all of the caller's metadata.
func (t *transaction) owns(name string) bool {
	for key, value := range t.metadata {
		if m := t.stored[name]; m != nil && !hasEntry(m.Metadata, key, value) {
			return false
		}
	}
	return !t.isHidden(name)
}

func hasEntry(metadata map[string]string, key, value string) bool {
	stored, has := metadata[key]
	return has && stored == value
}

// writeAdditions adds the changed additions to a batch.
func (c *Client) writeAdditions(batch *pb.BatchMemoriesRequest, names []string, t *transaction) {
	for _, name := range names {
		for _, a := range t.additions[name] {
			ref := &pb.MemoryRef{Namespace: c.namespaceOf(additions, recorded.NameDigest(name)), Key: cmp.Or(a.stored.GetKey(), rand.Text())}
			switch {
			case !a.changed:
			case len(a.observations) == 0:
				ref.IfVersion = new(a.stored.GetVersion())
				batch.Deletes = append(batch.Deletes, ref)
			default:
				batch.Puts = append(batch.Puts, c.put(ref, a.stored, entity{EntityType: a.name, Observations: a.observations}.value()))
			}
		}
	}
}

// scanEntities visits the entities with their additions, until visit returns false. Additions whose entity was erased
// or is hidden come last, as entities without a type.
func (c *Client) scanEntities(ctx context.Context, visit func(entity) bool) error {
	all, err := c.listAdditions(ctx, c.namespaceOf(additions))
	if err != nil {
		return err
	}
	byEntity := map[string][]*added{}
	for _, a := range all {
		byEntity[a.entityDigest()] = append(byEntity[a.entityDigest()], a)
	}
	more := true
	emit := func(e entity, digest string) {
		more = visit(e.with(byEntity[digest]))
		delete(byEntity, digest)
	}
	err = c.scan(ctx, entities, func(m *pb.Memory) bool {
		if e, ok := entityOf(m); ok {
			emit(e, recorded.NameDigest(e.Name))
		}
		return more
	})
	for _, a := range all {
		if err == nil && more && byEntity[a.entityDigest()] != nil {
			emit(entity{Name: a.name}, a.entityDigest())
		}
	}
	return err
}
