package mcp

// An entity is one memory with many observations, and recall may show only one of them. This file gives such an item an
// id of its own, MEMORY#DIGEST, so that forget deletes no more than the agent saw.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

const (
	partSeparator = "#"
	// matchChars is how much of an observation RecalledItem.match has at least.
	matchChars = 199
)

// kindOf returns what the tools call a memory in a namespace.
func kindOf(namespace []string) string {
	kind, _ := recorded.GraphKind(namespace)
	return map[string]string{"": "memory", entities: "entity", relations: "relation", additions: "observations"}[kind]
}

func observationDigest(text string) string {
	return recorded.NameDigest(fmt.Sprintf("%.*s", matchChars, text))[:12]
}

// identify sets the id and the kind of a recalled memory.
func (r *recalledItem) identify(item *pb.RecalledItem) {
	r.Kind = kindOf(item.Namespace)
	switch kind, _ := recorded.GraphKind(item.Namespace); {
	case kind != entities && kind != additions:
	case item.Match != "":
		r.ID = item.Id + partSeparator + observationDigest(item.Match)
		r.Kind = "observation"
		r.Observation = item.Match
	case item.Truncated:
		r.ID += partSeparator
	}
}

// memoryID returns the id of the memory that has an item. Other ids stay as they are.
func memoryID(id string) string {
	if memory, _, found := strings.Cut(id, partSeparator); found && isUUID(memory) {
		return memory
	}
	return id
}

type forgetInput struct {
	ID  string `json:"id,omitempty" jsonschema:"id from remember, recall or list_memories"`
	Key string `json:"key,omitempty" jsonschema:"instead of id, for a key given to remember; also deletes its superseded memories. For other recalled items use id"`
}

func (c *Client) forget(ctx context.Context, in forgetInput) (out outcome, err error) {
	id := memoryID(in.ID)
	switch {
	case (in.ID == "") == (in.Key == ""):
		return out, errors.New("give either id or key")
	case in.Key != "":
		return deleted("Memory"), c.forgetKey(ctx, in.Key)
	}
	if err := c.checkInScope(ctx, id); err != nil {
		return out, err
	}
	if id != in.ID {
		digest := strings.TrimPrefix(in.ID, id+partSeparator)
		return deleted("Observation"), retry(ctx, entities, func() error { return c.forgetObservation(ctx, id, digest) })
	}
	m, err := c.memories().Get(ctx, &pb.MemoryRef{Id: in.ID})
	if err != nil {
		return out, err
	}
	kind, owner := recorded.GraphKind(m.Namespace)
	if _, ok := entityOf(m); ok && kind == entities && m.SupersededBy == "" {
		_, err = (&Client{Conn: c.Conn, Namespace: owner, Metadata: c.Metadata}).deleteEntities(ctx, entityNames{[]string{m.Key}})
		if err != nil {
			return out, err
		}
		err = c.deleteAll(ctx, []*pb.MemoryRef{{Id: id}}) // a connection without a scope may name a user's entity
		return deleted("Entity, with its observations and relations,"), err
	}
	_, err = c.memories().Delete(ctx, &pb.MemoryRef{Id: in.ID})
	return deleted("Memory"), err
}

// forgetKey deletes the memory with a key. Users may share a namespace, so a connection with metadata first checks whose it is.
func (c *Client) forgetKey(ctx context.Context, key string) error {
	ref := &pb.MemoryRef{Namespace: c.Namespace, Key: key}
	if len(c.Metadata) > 0 {
		m, err := c.memories().Get(ctx, ref)
		if err != nil {
			return err
		}
		if err := c.checkInScope(ctx, m.Id); err != nil {
			return err
		}
		ref.IfVersion = &m.Version
	}
	_, err := c.memories().Delete(ctx, ref)
	return err
}

// forgetObservation is one attempt to delete an observation from an entity or an addition.
func (c *Client) forgetObservation(ctx context.Context, id, digest string) error {
	m, err := c.memories().Get(ctx, &pb.MemoryRef{Id: id})
	if err != nil {
		return err
	}
	e, ok := entityOf(m)
	kind, _ := recorded.GraphKind(m.Namespace)
	var found []string
	for _, o := range e.Observations {
		if observationDigest(o) == digest {
			found = append(found, o)
		}
	}
	if !ok || kind == "" || len(setOf(found)) != 1 {
		return errors.New("nothing was deleted: the id does not name exactly one current observation; " +
			"read the entity with open_nodes, then use delete_observations or delete_entities")
	}
	e.Observations = slices.DeleteFunc(e.Observations, func(o string) bool { return o == found[0] })
	ref := &pb.MemoryRef{Namespace: m.Namespace, Key: m.Key, IfVersion: &m.Version}
	batch := &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{c.put(ref, m, e.value())}}
	if kind == additions && len(e.Observations) == 0 {
		batch = &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{ref}}
	}
	_, err = c.memories().Batch(ctx, batch)
	return err
}
