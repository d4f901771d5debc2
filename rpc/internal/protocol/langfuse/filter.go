package langfuse

// This file applies the filters of a list to its items as they are presented.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// Limits of a filter.
const (
	maxConditions = 50
	maxValues     = 200
)

// A condition is an entry of the query parameter `filter`. Its column is a member of the items.
type condition struct {
	Type, Column, Key, Operator string
	Value                       any
}

type filter []condition

// operators compare the values of an item, none if it is null, with those of a condition.
var operators = map[string]func(have, want []string) bool{
	"=":           some(func(a, b string) bool { return compare(a, b) == 0 }),
	"!=":          some(func(a, b string) bool { return compare(a, b) != 0 }),
	"<":           some(func(a, b string) bool { return compare(a, b) < 0 }),
	"<=":          some(func(a, b string) bool { return compare(a, b) <= 0 }),
	">":           some(func(a, b string) bool { return compare(a, b) > 0 }),
	">=":          some(func(a, b string) bool { return compare(a, b) >= 0 }),
	"contains":    some(strings.Contains),
	"starts with": some(strings.HasPrefix),
	"ends with":   some(strings.HasSuffix),
	"any of":      anyOf,
	"none of":     func(have, want []string) bool { return !anyOf(have, want) },
	"is null":     func(have, _ []string) bool { return have == nil },
	"is not null": func(have, _ []string) bool { return have != nil },
	"all of": func(have, want []string) bool {
		return !slices.ContainsFunc(want, func(w string) bool { return !slices.Contains(have, w) })
	},
}

func some(holds func(have, want string) bool) func(have, want []string) bool {
	return func(have, want []string) bool {
		return len(have) > 0 && slices.ContainsFunc(want, func(w string) bool { return holds(have[0], w) })
	}
}

func anyOf(have, want []string) bool {
	return slices.ContainsFunc(want, func(w string) bool { return slices.Contains(have, w) })
}

// compare orders two numbers by their value, and anything else as text.
func compare(a, b string) int {
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	if errX != nil || errY != nil {
		return strings.Compare(a, b)
	}
	return cmp.Compare(x, y)
}

func textsOf(v any) (texts []string) {
	switch v := v.(type) {
	case nil:
	case []string:
		return v
	case []any:
		for _, item := range v {
			texts = append(texts, message.JSONText(item))
		}
	default:
		return []string{message.JSONText(v)}
	}
	return texts
}

// filter returns the conditions of a request. example has the members of an item, of which date is the time. Each of
// the columns is also a query parameter.
func (r *request) filter(example object, date, columns string) (f filter, err error) {
	if text := r.query.Get("filter"); text != "" && (decodeJSON([]byte(text), &f) != nil || len(f) > maxConditions) {
		return nil, graph.Invalidf("filter", "must be a JSON list of at most %d conditions", maxConditions)
	}
	for name := range strings.FieldsSeq(columns) {
		if r.query.Get(name) != "" {
			f = append(f, condition{Column: name, Operator: "any of", Value: r.query[name]})
		}
	}
	for name, operator := range map[string]string{"fromTimestamp": ">=", "fromStartTime": ">=", "toTimestamp": "<", "toStartTime": "<"} {
		if text := r.query.Get(name); text != "" {
			f = append(f, condition{Type: "datetime", Column: date, Operator: operator, Value: text})
		}
	}
	for i, c := range f {
		_, isColumn := example[c.Column]
		switch values := textsOf(c.Value); {
		case !isColumn || operators[c.Operator] == nil:
			return nil, graph.Invalidf("filter", "the condition %.40q on the column %.40q is not supported", c.Operator, c.Column)
		case len(values) > maxValues:
			return nil, graph.Invalidf(c.Column, "has %d values, at most %d", len(values), maxValues)
		case c.Type == "datetime":
			t, err := legacy.ParseTime(c.Column, message.JSONText(c.Value))
			if err != nil {
				return nil, err
			}
			f[i].Value = timeOf(timestamppb.New(t))
		case c.Type == "string" && c.Operator == "=": // an id may look like a number
			f[i].Operator = "any of"
		}
	}
	return f, nil
}

func (f filter) accepts(item object) bool {
	return !slices.ContainsFunc(f, func(c condition) bool {
		v := item[c.Column]
		if entries, isObject := v.(object); isObject {
			v = entries[c.Key]
		}
		return !operators[c.Operator](textsOf(v), textsOf(c.Value))
	})
}

// only returns the one value that a filter allows in a column, or "".
func (f filter) only(column string) string {
	for _, c := range f {
		if values := textsOf(c.Value); c.Column == column && c.Operator == "any of" && len(values) == 1 {
			return values[0]
		}
	}
	return ""
}

// startsAfter reports whether a filter excludes everything before a time.
func (f filter) startsAfter(t *timestamppb.Timestamp) bool {
	return slices.ContainsFunc(f, func(c condition) bool {
		return c.Type == "datetime" && c.Operator[0] == '>' && message.JSONText(c.Value) > message.JSONText(timeOf(t))
	})
}

// maxListed bounds the spans, sessions or scores that a list reads.
const maxListed = 20_000

// A listing is the newest items that a filter accepts.
type listing[T any] struct {
	items []T
	// cut is true if older items were not read.
	cut bool
}

// reply returns the page that a request asks for. It refuses one that may lack items.
func (l listing[T]) reply(r *request, present func(T) (object, error)) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	total, rest, items := len(l.items), l.items[min(len(l.items), p.offset()):], []object{}
	if l.cut {
		total++ // so that a loop over the pages reaches the refusal
	}
	if l.cut && (len(rest) < p.limit || !slices.Contains([]string{"", "timestamp.desc"}, r.query.Get("orderBy"))) {
		return nil, &graph.Error{Kind: graph.Invalid, Message: "the page needs more than the newest " + strconv.Itoa(maxListed) +
			" records: name a trace, a session or a user, or a later time to start from"}
	}
	for _, item := range rest[:min(len(rest), p.limit)] {
		presented, err := present(item)
		if err == nil {
			items = append(items, presented)
		} else if !isNotFound(err) { // else it was deleted meanwhile
			return nil, err
		}
	}
	return p.reply(items, total), nil
}

func asItIs(item object) (object, error) { return item, nil }
