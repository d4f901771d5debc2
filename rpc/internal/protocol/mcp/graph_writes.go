package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// addGraphTools adds the tools of @modelcontextprotocol/server-memory, with its names, arguments and results.
func (s *server) addGraphTools() {
	addTool(s, "create_entities", adds, "Add entities to the knowledge graph. Names that exist are skipped.", (*Client).createEntities)
	addTool(s, "create_relations", adds, "Add directed relations between entities. Those that exist are skipped.", (*Client).createRelations)
	addTool(s, "add_observations", adds, "Add facts to entities that exist.", (*Client).addObservations)
	addTool(s, "delete_entities", deletes, "Delete entities and every relation from or to them.", (*Client).deleteEntities)
	addTool(s, "delete_observations", deletes, "Delete facts from entities, by their exact text.", (*Client).deleteObservations)
	addTool(s, "delete_relations", deletes, "Delete relations from the knowledge graph.", (*Client).deleteRelations)
	addTool(s, "read_graph", reads, "List all entities and relations of the knowledge graph.", (*Client).readGraph)
	addTool(s, "search_nodes", reads, "Find the entities that contain a substring, with their relations. For a question, use recall.", (*Client).searchNodes)
	addTool(s, "open_nodes", reads, "Get entities by name, with their relations.", (*Client).openNodes)
}

type entityList struct {
	Entities []entity `json:"entities"`
}

// maxEchoBytes bounds the JSON that a write repeats. The reference server repeats all that is new, which costs the model
// its tokens twice; programs rely on that shape, so a small result keeps it.
const maxEchoBytes = 1024

// An abridgement is the part of a write's result that describes the omitted items.
type abridgement struct {
	Truncated string `json:"truncated,omitempty"`
}

func (a abridgement) note() string { return a.Truncated }

// abridge returns the items that a write has stored if they are small. Otherwise it returns the first few, without the
// observations that strip removes and counts.
func abridge[T any](items []T, what string, strip func(*T) int) ([]T, abridgement) {
	if len(encode(items, "")) <= maxEchoBytes {
		return items, abridgement{}
	}
	var observations, kept, size int
	for i := range items {
		observations += strip(&items[i])
		size += len(encode(items[i], ""))
		if size <= maxEchoBytes/4 || i == 0 && size <= maxEchoBytes {
			kept++
		}
	}
	stored := fmt.Sprint(len(items), " ", what)
	if observations > 0 {
		stored = fmt.Sprint(observations, " observations of ", stored)
	}
	return items[:kept], abridgement{"Stored " + stored + ". The result does not repeat them all."}
}

// take empties a list, and returns the length that it had.
func take(list *[]string) int {
	n := len(*list)
	*list = []string{}
	return n
}

type createdEntities struct {
	entityList
	abridgement
}

func (l createdEntities) text() string { return encode(l.Entities, "  ") }

func nameOf(e entity) string { return e.Name }

func (c *Client) createEntities(ctx context.Context, in entityList) (out createdEntities, err error) {
	err = c.update(ctx, entities, keysOf(in.Entities, nameOf), func(t *transaction) error {
		out.Entities = []entity{}
		for _, e := range in.Entities {
			if t.stored[e.Name] != nil && !t.isHidden(e.Name) {
				continue
			}
			out.Entities = append(out.Entities, e)
			if err := t.merge(e); err != nil {
				return err
			}
		}
		return nil
	})
	out.Entities, out.abridgement = abridge(out.Entities, entities, func(e *entity) int { return take(&e.Observations) })
	return out, err
}

// merge creates an entity, or adds the observations that it lacks.
func (t *transaction) merge(e entity) error {
	if !t.exists(e.Name) {
		return t.setEntity(e)
	}
	_, err := t.observe(e.Name, e.Observations)
	return err
}

// observe adds the observations that an entity lacks, and returns them.
func (t *transaction) observe(name string, observations []string) ([]string, error) {
	e, ok := t.entity(name)
	if !ok {
		//nolint:staticcheck // ST1005: the reference server's text, which clients may match
		return nil, fmt.Errorf("Entity with name %s not found", name)
	}
	others, err := t.additionsTo(name)
	known := setOf(e.with(others).Observations)
	missing := slices.DeleteFunc(append([]string{}, observations...), func(o string) bool { return known[o] })
	if err != nil || len(missing) == 0 {
		return missing, err
	}
	if t.owns(name) {
		e.Observations = append(e.Observations, missing...)
	} else {
		t.additions[name] = append(others, &added{name: name, observations: missing, changed: true})
	}
	t.set(name, e.value()) // the version of the entity orders its additions too
	return missing, e.with(t.additions[name]).validate()
}

type relationList struct {
	Relations []relation `json:"relations"`
}

type createdRelations struct {
	relationList
	abridgement
}

func (l createdRelations) text() string { return encode(l.Relations, "  ") }

func (c *Client) createRelations(ctx context.Context, in relationList) (out createdRelations, err error) {
	err = c.update(ctx, relations, keysOf(in.Relations, relation.key), func(t *transaction) error {
		out.Relations = []relation{}
		for _, r := range in.Relations {
			if isNew, err := t.addRelation(r); err != nil {
				return err
			} else if isNew {
				out.Relations = append(out.Relations, r)
			}
		}
		return nil
	})
	out.Relations, out.abridgement = abridge(out.Relations, relations, func(*relation) int { return 0 })
	return out, err
}

type addition struct {
	EntityName string   `json:"entityName"`
	Contents   []string `json:"contents" jsonschema:"facts to add, one in each string"`
}

type additionList struct {
	Observations []addition `json:"observations"`
}

type additionResult struct {
	EntityName        string   `json:"entityName"`
	AddedObservations []string `json:"addedObservations"`
}

type additionResults struct {
	Results []additionResult `json:"results"`
	abridgement
}

func (l additionResults) text() string { return encode(l.Results, "  ") }

func (c *Client) addObservations(ctx context.Context, in additionList) (out additionResults, err error) {
	names := keysOf(in.Observations, func(a addition) string { return a.EntityName })
	err = c.update(ctx, entities, names, func(t *transaction) error {
		out.Results = []additionResult{}
		for _, a := range in.Observations {
			added, err := t.observe(a.EntityName, a.Contents)
			if err != nil {
				return err
			}
			out.Results = append(out.Results, additionResult{a.EntityName, added})
		}
		return nil
	})
	out.Results, out.abridgement = abridge(out.Results, entities, func(r *additionResult) int { return take(&r.AddedObservations) })
	return out, err
}

type outcome struct {
	Success bool   `json:"success"`
	Message string `json:"message"`
}

func (o outcome) text() string { return o.Message }

func deleted(what string) outcome { return outcome{true, what + " deleted successfully"} }

type entityNames struct {
	EntityNames []string `json:"entityNames"`
}

// deleteEntities needs no condition: relations may dangle, so one that is created meanwhile counts as created afterwards.
func (c *Client) deleteEntities(ctx context.Context, in entityNames) (outcome, error) {
	names := setOf(in.EntityNames)
	var refs []*pb.MemoryRef
	var incomplete error
	err := c.scan(ctx, relations, func(m *pb.Memory) bool {
		r, ok := relationOf(m)
		if touches, undecided := r.touches(m.Key, names); ok && touches {
			refs = append(refs, c.ref(relations, m.Key))
		} else if undecided {
			incomplete = errors.New("the entities are deleted, but " + undecidedRelations)
		}
		return true
	})
	if err != nil {
		return outcome{}, err
	}
	if err := c.deleteAll(ctx, refs); err != nil {
		return outcome{}, err
	}
	if err := c.deleteKeys(ctx, entities, in.EntityNames); err != nil {
		return outcome{}, err
	}
	// An addition needs its entity, so none can follow now.
	all, err := c.listAdditions(ctx, c.namespaceOf(additions))
	if err != nil {
		return outcome{}, err
	}
	digests := setOf(keysOf(in.EntityNames, recorded.NameDigest))
	refs = nil
	for _, a := range all {
		if digests[a.entityDigest()] {
			refs = append(refs, &pb.MemoryRef{Id: a.stored.Id})
		}
	}
	return deleted("Entities"), cmp.Or(c.deleteAll(ctx, refs), incomplete)
}

type deletion struct {
	EntityName   string   `json:"entityName"`
	Observations []string `json:"observations" jsonschema:"exact texts of the facts to delete"`
}

type deletionList struct {
	Deletions []deletion `json:"deletions"`
}

func (c *Client) deleteObservations(ctx context.Context, in deletionList) (outcome, error) {
	names := keysOf(in.Deletions, func(d deletion) string { return d.EntityName })
	return deleted("Observations"), c.update(ctx, entities, names, func(t *transaction) error {
		for _, d := range in.Deletions {
			e, ok := t.entity(d.EntityName)
			others, err := t.additionsTo(d.EntityName)
			if err != nil {
				return err
			}
			if err := e.with(others).checkUnmasked(d.Observations); err != nil {
				return err
			}
			before := len(e.with(others).Observations)
			unwanted := setOf(d.Observations)
			isUnwanted := func(o string) bool { return unwanted[o] }
			e.Observations = slices.DeleteFunc(e.Observations, isUnwanted)
			for _, a := range others {
				a.changed = a.changed || slices.ContainsFunc(a.observations, isUnwanted)
				a.observations = slices.DeleteFunc(a.observations, isUnwanted)
			}
			if ok && len(e.with(others).Observations) < before {
				t.set(e.Name, e.value())
			}
		}
		return nil
	})
}

func (c *Client) deleteRelations(ctx context.Context, in relationList) (outcome, error) {
	masked, err := c.maskedRelationKeys(ctx, in.Relations)
	if err != nil {
		return outcome{}, err
	}
	return deleted("Relations"), c.deleteKeys(ctx, relations, append(masked, keysOf(in.Relations, relation.key)...))
}
