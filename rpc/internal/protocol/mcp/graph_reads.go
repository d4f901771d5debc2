package mcp

import (
	"context"
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const graphURI = "memory://knowledge-graph"

type window struct {
	Offset uint32 `json:"offset,omitempty" jsonschema:"nextOffset of a truncated result, to continue it"`
}

// A graphPage is a run of items. An item is an observation, an entity without any, or a relation, so that even the
// largest entity can be read in pages.
type graphPage struct {
	Entities   []entity   `json:"entities"`
	Relations  []relation `json:"relations"`
	Truncated  string     `json:"truncated,omitempty"`
	NextOffset int        `json:"nextOffset,omitempty"`
	Warning    string     `json:"warning,omitempty"`
	// offset is the first item of the page, and seen counts the items so far.
	offset, seen, bytes int
}

// admit reports whether the next item, which adds these texts, belongs on the page.
func (p *graphPage) admit(texts ...*string) bool {
	const framingBytes = 30 // of a text in indented JSON
	if p.seen++; p.seen <= p.offset || p.full() {
		return false
	}
	for _, text := range texts {
		*text = clip(*text, replyBytes/4)
		p.bytes += len(encode(*text, "")) + framingBytes
	}
	if p.bytes > replyBytes {
		p.NextOffset = p.seen - 1
		p.Truncated = fmt.Sprintf("The result was cut at %d bytes; entities come before relations. "+
			"To continue, call the tool (for the resource, read_graph) with offset %d.", replyBytes, p.NextOffset)
	}
	return !p.full()
}

func (p *graphPage) full() bool { return p.Truncated != "" }

func (p *graphPage) addEntity(e entity) {
	part := entity{e.Name, e.EntityType, []string{}}
	listed := len(e.Observations) == 0 && p.admit(&part.Name, &part.EntityType)
	for _, o := range e.Observations {
		texts := []*string{&o}
		if !listed {
			texts = append(texts, &part.Name, &part.EntityType)
		}
		if p.admit(texts...) {
			part.Observations = append(part.Observations, o)
			listed = true
		}
	}
	if listed {
		p.Entities = append(p.Entities, part)
	}
}

// subgraph returns a page of the entities that match, and of the relations with an end among them. With a nil match it
// returns a page of everything, dangling relations included.
func (c *Client) subgraph(ctx context.Context, from window, match func(entity) bool) (graphPage, error) {
	p := graphPage{Entities: []entity{}, Relations: []relation{}, offset: int(from.Offset)}
	names := map[string]bool{}
	err := c.scanEntities(ctx, func(e entity) bool {
		if match == nil || match(e) {
			names[e.Name] = true
			p.addEntity(e)
		}
		return !p.full()
	})
	nothingMatched := match != nil && len(names) == 0
	if err != nil || p.full() || nothingMatched {
		return p, err
	}
	err = c.scan(ctx, relations, func(m *pb.Memory) bool {
		r, ok := relationOf(m)
		if ok && match != nil {
			var undecided bool
			ok, undecided = r.touches(m.Key, names)
			if undecided {
				p.Warning = undecidedRelations
			}
		}
		if ok && p.admit(&r.From, &r.To, &r.RelationType) {
			p.Relations = append(p.Relations, r)
		}
		return !p.full()
	})
	return p, err
}

func (c *Client) readGraph(ctx context.Context, in window) (graphPage, error) {
	return c.subgraph(ctx, in, nil)
}

type searchInput struct {
	Query string `json:"query" jsonschema:"text that a name, type or observation must contain, in any case"`
	window
}

func (c *Client) searchNodes(ctx context.Context, in searchInput) (graphPage, error) {
	query := strings.ToLower(in.Query)
	has := func(text string) bool { return strings.Contains(strings.ToLower(text), query) }
	return c.subgraph(ctx, in.window, func(e entity) bool {
		return has(e.Name) || has(e.EntityType) || slices.ContainsFunc(e.Observations, has)
	})
}

type openInput struct {
	Names []string `json:"names" jsonschema:"exact names of entities"`
	window
}

func (c *Client) openNodes(ctx context.Context, in openInput) (graphPage, error) {
	names := setOf(in.Names)
	return c.subgraph(ctx, in.window, func(e entity) bool { return names[e.Name] })
}
