package input

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// maxColumns bounds the columns that are given a meaning.
const maxColumns = 64

// The names under which a latency in seconds and a cost in USD are read. No usual name is read, because it states no unit.
const (
	SecondsColumn = "import_latency_s"
	CostColumn    = "import_cost"
)

// Columns renames the columns whose meaning the user has stated. A nil value renames none.
type Columns struct{ list []*column }

type column struct {
	// name is as the user wrote it, and target is the name that readers know.
	name, plain, target string
	used                bool
	// unreadable is a value that should be an amount, and is not.
	unreadable string
}

func plainName(name string) string { return jsonvalue.PlainKey(strings.Join(strings.Fields(name), "")) }

// ParseColumns reads a list of NAME=MEANING. targets has the name that readers know for each meaning.
func ParseColumns(list []string, targets map[string]string) (*Columns, error) {
	if len(list) > maxColumns {
		return nil, fmt.Errorf("%d columns have a meaning, at most %d", len(list), maxColumns)
	}
	c := &Columns{}
	for _, text := range list {
		at := strings.LastIndexByte(text, '=')
		name := text[:max(at, 0)]
		target := targets[strings.ToLower(strings.TrimSpace(text[at+1:]))]
		if plainName(name) == "" || target == "" {
			return nil, fmt.Errorf("column %q: want NAME=MEANING, with one of the meanings %s",
				text, strings.Join(slices.Sorted(maps.Keys(targets)), ", "))
		}
		if c.find(name) != nil {
			return nil, fmt.Errorf("column %q has two meanings", name)
		}
		c.list = append(c.list, &column{name: name, plain: plainName(name), target: target})
	}
	return c, nil
}

func (c *Columns) all() []*column {
	if c == nil {
		return nil
	}
	return c.list
}

func (c *Columns) find(name string) *column {
	for _, one := range c.all() {
		if one.plain == plainName(name) {
			return one
		}
	}
	return nil
}

// Has reports whether a column has a stated meaning.
func (c *Columns) Has(name string) bool { return c.find(name) != nil }

// HasTarget reports whether a column is read under a name.
func (c *Columns) HasTarget(target string) bool {
	return slices.ContainsFunc(c.all(), func(one *column) bool { return one.target == target })
}

// Name returns the name under which a column is read.
func (c *Columns) Name(name string) string {
	one := c.find(name)
	if one == nil {
		return name
	}
	one.used = true
	return one.target
}

// HeaderName is Name for a column that may have no value, and so does not count as used.
func (c *Columns) HeaderName(name string) string {
	if one := c.find(name); one != nil {
		return one.target
	}
	return name
}

// Rename returns a row under the names that readers know. A member that had such a name gets the prefix "original_".
// A nested member, which is named by its dotted path, is copied.
func (c *Columns) Rename(f jsonvalue.Fields) jsonvalue.Fields {
	if len(c.all()) == 0 || f == nil {
		return f
	}
	renamed := f.Without()
	stated := jsonvalue.Fields{}
	for _, key := range f.Keys() {
		if c.Has(key) && !stated.Filled(c.Name(key)) {
			stated[c.Name(key)] = f[key]
			delete(renamed, key)
		}
	}
	for _, one := range c.list {
		path := strings.Split(one.name, ".")
		inner := f
		for _, key := range path[:len(path)-1] {
			inner = inner.EmbeddedObject(key)
		}
		if last := path[len(path)-1]; len(path) > 1 && inner.Filled(last) {
			stated[c.Name(one.name)] = inner[last]
		}
		isAmount := one.target == SecondsColumn || one.target == CostColumn
		if isAmount && stated.Filled(one.target) && stated.Amount(one.target) == nil {
			one.unreadable = cmp.Or(one.unreadable, strings.TrimSpace(stated.Value(one.target)))
		}
	}
	for target, raw := range stated {
		if renamed.Filled(target) {
			renamed["original_"+target] = renamed[target]
		}
		renamed[target] = raw
	}
	return renamed
}

// Unused returns the stated names that no row has had.
func (c *Columns) Unused() (names []string) {
	for _, one := range c.all() {
		if !one.used {
			names = append(names, one.name)
		}
	}
	return names
}

// Unreadable describes the columns of seconds or costs that have had another value than an amount.
func (c *Columns) Unreadable() (texts []string) {
	for _, one := range c.all() {
		if one.unreadable != "" {
			texts = append(texts, fmt.Sprintf("values such as %.40q under %q are not numbers from 0 to %d, and are not used",
				one.unreadable, one.name, jsonvalue.MaxAmount))
		}
	}
	return texts
}
