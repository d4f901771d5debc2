package mcp

// A plugin may mask the names in a relation and the text of an observation. This file finds them by their originals, or
// says that it cannot.

import (
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

const undecidedRelations = "some relations have several masked names and cannot be matched by one of them; " +
	"delete_relations finds them by both names"

// maxGuesses bounds the pairs of names that are tried for one relation.
const maxGuesses = 1024

// touches reports whether a stored relation has an end among the names, or else whether it may have. Its key is a digest
// of what was sent, and so confirms a guess of its masked names.
func (r relation) touches(key string, names map[string]bool) (yes, undecided bool) {
	if names[r.From] || names[r.To] {
		return true, false
	}
	from, to := originals(r.From, names), originals(r.To, names)
	if len(from)+len(to) == 0 {
		return false, false
	}
	masked := len(slices.DeleteFunc([]string{r.From, r.To, r.RelationType}, func(s string) bool { return !mask.In(s) }))
	if masked > 1 && len(from)*len(to) > maxGuesses {
		return false, true
	}
	for _, f := range append(from, r.From) {
		for _, t := range append(to, r.To) {
			if (relation{From: f, To: t, RelationType: r.RelationType}).key() == key {
				return true, false
			}
		}
	}
	return false, masked > 1
}

// originals returns the names that a text may be a masked form of.
func originals(text string, names map[string]bool) (found []string) {
	if !mask.In(text) {
		return nil
	}
	for name := range names {
		if mask.Fits(text, name) {
			found = append(found, name)
		}
	}
	return found
}

// maskedRelationKeys returns the keys of the relations that are given as a read shows them, with placeholders.
func (c *Client) maskedRelationKeys(ctx context.Context, given []relation) (keys []string, err error) {
	matches := map[relation]int{}
	for _, r := range given {
		if slices.ContainsFunc([]string{r.From, r.To, r.RelationType}, mask.In) {
			matches[r] = 0
		}
	}
	if len(matches) == 0 {
		return nil, nil
	}
	err = c.scan(ctx, relations, func(m *pb.Memory) bool {
		r, _ := relationOf(m)
		if _, wanted := matches[r]; wanted {
			keys = append(keys, m.Key)
			matches[r]++
		}
		return true
	})
	for r, count := range matches {
		if count > 1 {
			return nil, fmt.Errorf("nothing was deleted: %s %s %.200s; give the names as they were before masking",
				plural.Count(count, "relation"), plural.Choose(count, "reads", "read"), r.value())
		}
	}
	return keys, err
}

// checkUnmasked refuses to delete observations that an entity may have only in a masked form.
func (e entity) checkUnmasked(unwanted []string) error {
	missing := setOf(unwanted)
	for _, o := range e.Observations {
		delete(missing, o)
	}
	for _, o := range e.Observations {
		if len(originals(o, missing)) > 0 {
			return fmt.Errorf("nothing was deleted: the observation %.200q is masked and cannot be compared; delete it by that text", o)
		}
	}
	return nil
}
