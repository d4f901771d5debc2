package mcp

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

const importBatch = 250

// A record is a line of the reference server's file.
type record struct {
	Type                   string
	Name, EntityType       *string
	Observations           []string
	From, To, RelationType *string
}

func (r *record) hasEntityFields() bool {
	return r.Name != nil && r.EntityType != nil && r.Observations != nil
}

func (r *record) hasRelationFields() bool {
	return r.From != nil && r.To != nil && r.RelationType != nil
}

// parseFile reads JSON values, however they are spread over lines.
func parseFile(data []byte) (es []entity, rs []relation, err error) {
	for d := json.NewDecoder(bytes.NewReader(data)); len(bytes.TrimSpace(data[d.InputOffset():])) > 0; {
		start := len(data) - len(bytes.TrimLeft(data[d.InputOffset():], " \t\r\n"))
		var r record
		switch err = d.Decode(&r); {
		case err != nil:
			err = fmt.Errorf("want a JSON object with an entity or a relation: %w", err)
		case !utf8.Valid(data[start:d.InputOffset()]):
			err = errors.New("invalid UTF-8: save the file as UTF-8")
		case r.Type == "entity" && r.hasEntityFields():
			es = append(es, entity{*r.Name, *r.EntityType, r.Observations})
			err = es[len(es)-1].validate()
		case r.Type == "relation" && r.hasRelationFields():
			rs = append(rs, relation{*r.From, *r.To, *r.RelationType})
			if size := len(rs[len(rs)-1].value()); size > maxValueBytes {
				err = fmt.Errorf("the relation has %d bytes, at most %d", size, maxValueBytes)
			}
		default:
			err = errors.New(`want "type": "entity" with name, entityType and observations, or "type": "relation" with from, to and relationType`)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("line %d: %w; nothing was imported", 1+bytes.Count(data[:start], []byte("\n")), err)
		}
	}
	return es, rs, nil
}

// Import merges a file of @modelcontextprotocol/server-memory into the knowledge graph, and returns a line that says what
// changed. It writes nothing unless the whole file is valid. Repeating it changes nothing.
func (c *Client) Import(ctx context.Context, data []byte) (summary string, err error) {
	m, err := c.Merge(ctx, data)
	summary = fmt.Sprintf("entities: %d read, %d created or extended; relations: %d read, %d created",
		m.Entities, m.ChangedEntities, m.Relations, m.NewRelations)
	if m.Skipped > 0 {
		summary += fmt.Sprintf("; %d skipped, because they were erased or deleted (--include-erased stores them)", m.Skipped)
	}
	switch {
	case err == nil:
		return summary, nil
	case m == Merged{}:
		return "", err
	}
	return "", fmt.Errorf("%w (%s; the import is safe to repeat)", explain(err), summary)
}

// CheckRecord returns the reason why Merge would refuse one entity or relation, or nil.
func CheckRecord(data []byte) error {
	_, _, err := parseFile(data)
	return errors.Unwrap(err) // without the line
}

// Merged counts the records that Merge read, and those that changed the knowledge graph. NewEntities are among
// ChangedEntities.
type Merged struct {
	Entities, ChangedEntities, NewEntities, Relations, NewRelations int
	// Skipped counts the records that were left out, because they or all that they add were erased or deleted.
	Skipped int
}

// Merge is Import with counts. They are valid beside an error, too.
func (c *Client) Merge(ctx context.Context, data []byte) (m Merged, err error) {
	es, rs, err := parseFile(data)
	if err != nil {
		return m, err
	}
	m.Entities, m.Relations = len(es), len(rs)
	err = inBatches(ctx, es, &m.Skipped, func(limited context.Context, part []entity) error {
		err := c.mergeEntities(limited, part, &m)
		if len(part) == 1 && reasonOf(err) == recorded.ReasonObservationDeleted {
			return c.mergeUndeleted(ctx, part[0], &m)
		}
		return err
	})
	if err == nil {
		err = inBatches(ctx, rs, &m.Skipped, func(ctx context.Context, part []relation) error {
			keys, created := keysOf(part, relation.key), 0
			err := c.update(ctx, relations, keys, func(t *transaction) error {
				t.imported = true
				for _, r := range part {
					if _, err := t.addRelation(r); err != nil {
						return err
					}
				}
				created = len(t.written)
				return nil
			})
			if err == nil {
				m.NewRelations += created
			}
			return err
		})
	}
	return m, err
}

// mergeEntities merges some entities, all or none, and counts them.
func (c *Client) mergeEntities(ctx context.Context, part []entity, m *Merged) error {
	var changed, created int
	err := c.update(ctx, entities, keysOf(part, nameOf), func(t *transaction) error {
		t.imported = true
		created = 0
		for _, e := range part {
			if !t.exists(nameOf(e)) {
				created++
			}
			if err := t.merge(e); err != nil {
				return err
			}
		}
		changed = len(t.written)
		return nil
	})
	if err == nil {
		m.ChangedEntities += changed
		m.NewEntities += created
	}
	return err
}

// mergeUndeleted merges an entity without its deleted observations. It counts as skipped if it has no new ones.
func (c *Client) mergeUndeleted(ctx context.Context, e entity, m *Merged) error {
	var parts Merged
	err := inBatches(ctx, e.Observations, &parts.Skipped, func(ctx context.Context, some []string) error {
		return c.mergeEntities(ctx, []entity{{e.Name, e.EntityType, some}}, &parts)
	})
	m.NewEntities += parts.NewEntities
	if parts.ChangedEntities > 0 {
		m.ChangedEntities++
	} else if err == nil {
		m.Skipped++
	}
	return err
}

// removalReasons are the refusals of what was erased or deleted.
var removalReasons = []string{recorded.ReasonErased, recorded.ReasonMemoryDeleted, recorded.ReasonObservationDeleted}

// inBatches writes items in order, and halves a batch that is too large. It leaves out and counts the items that were
// erased or deleted.
func inBatches[T any](ctx context.Context, items []T, skipped *int, write func(context.Context, []T) error) error {
	for size := importBatch; len(items) > 0; {
		size = min(size, len(items))
		limited, cancel := context.WithTimeout(ctx, callTimeout)
		err := write(limited, items[:size])
		cancel()
		isRemoved := slices.Contains(removalReasons, reasonOf(err))
		switch {
		case err == nil:
			items, size = items[size:], min(2*size, importBatch)
		case size > 1 && (isRemoved || errors.Is(err, errBatchTooLarge)):
			size /= 2
		case isRemoved:
			items = items[1:]
			*skipped++
		default:
			return err
		}
	}
	return nil
}
