package langfuse

// This file moves the conditions of a list into our request, and applies the others to the items as they are presented.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Limits of a filter.
const (
	maxConditions = 50
	maxValues     = 200
	// maxSelectedTags is the most that our lists take.
	maxSelectedTags = 16
)

// A condition is an entry of the query parameter `filter`. Its column is a member of the items.
type condition struct {
	Type, Column, Key, Operator string
	Value                       any
	// at is the value of a condition on a time, in whole milliseconds like the times of items.
	at *time.Time
}

type filter []condition

// operators compare the values of an item, none if it is null, with those of a condition.
var operators = map[string]func(have, want []string) bool{
	"=":                some(func(a, b string) bool { return compare(a, b) == 0 }),
	"!=":               some(func(a, b string) bool { return compare(a, b) != 0 }),
	"<":                some(func(a, b string) bool { return compare(a, b) < 0 }),
	"<=":               some(func(a, b string) bool { return compare(a, b) <= 0 }),
	">":                some(func(a, b string) bool { return compare(a, b) > 0 }),
	">=":               some(func(a, b string) bool { return compare(a, b) >= 0 }),
	"contains":         some(strings.Contains),
	"does not contain": func(have, want []string) bool { return !some(strings.Contains)(have, want) },
	"starts with":      some(strings.HasPrefix),
	"ends with":        some(strings.HasSuffix),
	"any of":           anyOf,
	"none of":          func(have, want []string) bool { return !anyOf(have, want) },
	"is null":          func(have, _ []string) bool { return have == nil },
	"is not null":      func(have, _ []string) bool { return have != nil },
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
		case c.Column == "score_categories" && c.Key == "":
			return nil, graph.Invalidf("filter", "a condition on score_categories needs the name of a score as its key")
		case len(values) > maxValues:
			return nil, graph.Invalidf(c.Column, "has %d values, at most %d", len(values), maxValues)
		case c.Type == "datetime":
			t, err := r.parseTime(c.Column, message.JSONText(c.Value))
			if err != nil {
				return nil, err
			}
			f[i].at = new(t.AsTime().Truncate(time.Millisecond))
			f[i].Value = timeOf(timestamppb.New(*f[i].at))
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

// take is only, and removes the condition: our list will apply it.
func (f *filter) take(column string) string {
	value := f.only(column)
	if value == "" {
		return ""
	}
	*f = slices.DeleteFunc(*f, func(c condition) bool {
		return c.Column == column && c.Operator == "any of" && slices.Contains(textsOf(c.Value), value)
	})
	return value
}

// takeTags removes and returns the tags that an item must have, as far as our lists take them.
func (f *filter) takeTags() (tags []string) {
	var rest filter
	for _, c := range *f {
		values := textsOf(c.Value)
		requiresTags := c.Column == "tags" && c.Operator == "all of"
		if requiresTags && len(tags)+len(values) <= maxSelectedTags && !slices.Contains(values, "") {
			tags = append(tags, values...)
		} else {
			rest = append(rest, c)
		}
	}
	*f = rest
	return tags
}

// takeRange removes a lower and an upper bound on a time, and returns them as a half-open range.
func (f *filter) takeRange(column string) (after, before *timestamppb.Timestamp) {
	after = f.takeBound(column, ">=", ">")
	before = f.takeBound(column, "<", "<=")
	if after != nil && before != nil && !after.AsTime().Before(before.AsTime()) {
		// Our lists refuse a reversed range, and Langfuse's are empty.
		*f = append(*f, condition{Column: column, Operator: "is null"})
		before = timestamppb.New(after.AsTime().Add(1))
	}
	return after, before
}

// takeBound removes a condition whose operator divides the times before its millisecond, or after it.
func (f *filter) takeBound(column, dividesBefore, dividesAfter string) *timestamppb.Timestamp {
	for i, c := range *f {
		isBound := c.Operator == dividesBefore || c.Operator == dividesAfter
		if c.Column != column || c.at == nil || !isBound {
			continue
		}
		*f = slices.Delete(*f, i, i+1)
		if c.Operator == dividesAfter {
			return timestamppb.New(c.at.Add(time.Millisecond))
		}
		return timestamppb.New(*c.at)
	}
	return nil
}

func (f filter) columns() (names []string) {
	for _, c := range f {
		names = append(names, c.Column)
	}
	return names
}
