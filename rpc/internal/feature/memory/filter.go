package memory

import (
	"bytes"
	"encoding/json"
	"math/big"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Limits of a filter.
const (
	maxFilterBytes = 16 << 10
	maxFilterDepth = 16
	// maxNumberBytes bounds the numbers that are compared by value. Longer ones are only equal to the same text.
	maxNumberBytes = 100
)

// A condition tests a JSON value, which is nil for a missing member.
type condition func(json.RawMessage) bool

func rawValue(text string) json.RawMessage { return bytes.TrimSpace([]byte(text)) }

// A compiler turns filters into conditions. The JSON value of a memory has no digests, so a masked string in it cannot
// be compared with its original. If the masked string may have been the wanted string, the lookup gets a warning.
type compiler struct{ lookup *subject.Lookup }

// equalTo returns the condition that a value is want or, with same false, that it is not.
func (k compiler) equalTo(want json.RawMessage, same bool) condition {
	wanted, isString := rawjson.String(want)
	return func(v json.RawMessage) bool {
		if isString && bytes.ContainsAny(v, "[<*") {
			if text, _ := rawjson.String(v); mask.Fits(text, wanted) {
				k.lookup.Undecided("filter")
			}
		}
		return equal(v, want) == same
	}
}

// parse returns nil for a filter without conditions.
func (k compiler) parse(text string) (condition, error) {
	raw := rawValue(text)
	switch {
	case len(text) > maxFilterBytes:
		return nil, graph.Invalidf("filter", "is %d bytes, at most %d", len(text), maxFilterBytes)
	case len(raw) == 0 || string(raw) == "{}":
		return nil, nil
	case raw[0] != '{' || !json.Valid(raw):
		return nil, graph.Invalidf("filter", "must be a JSON object")
	}
	return k.compile(raw, 0)
}

func (k compiler) compile(pattern json.RawMessage, depth int) (condition, error) {
	if depth > maxFilterDepth {
		return nil, graph.Invalidf("filter", "is nested deeper than %d levels", maxFilterDepth)
	}
	switch pattern[0] {
	case '{':
		return k.compileObject(pattern, depth)
	case '[':
		var each []condition
		for e := range rawjson.Elements(pattern) {
			c, err := k.compile(e, depth+1)
			if err != nil {
				return nil, err
			}
			each = append(each, c)
		}
		return func(v json.RawMessage) bool {
			return begins(v, '[') && slices.EqualFunc(each, slices.Collect(rawjson.Elements(v)), func(c condition, e json.RawMessage) bool { return c(e) })
		}, nil
	}
	return k.equalTo(pattern, true), nil
}

// compileObject takes the members whose names begin with $ as operators.
func (k compiler) compileObject(pattern json.RawMessage, depth int) (condition, error) {
	var operators []condition
	members := map[string]condition{}
	for name, operand := range rawjson.Members(pattern) {
		c, err := k.compile(operand, depth+1) // for an operator, this only checks the depth
		members[name] = c
		if err == nil && strings.HasPrefix(name, "$") {
			delete(members, name)
			c, err = k.operator(name, operand)
			operators = append(operators, c)
		}
		if err != nil {
			return nil, err
		}
	}
	return func(v json.RawMessage) bool {
		if slices.ContainsFunc(operators, func(c condition) bool { return !c(v) }) {
			return false
		}
		if len(members) == 0 {
			return len(operators) > 0 || begins(v, '{')
		}
		values := membersOf(v)
		for name, c := range members {
			if !c(values[name]) {
				return false
			}
		}
		return begins(v, '{')
	}, nil
}

func (k compiler) operator(name string, operand json.RawMessage) (condition, error) {
	if name == "$eq" || name == "$ne" {
		return k.equalTo(operand, name == "$eq"), nil
	}
	wanted, known := map[string][]int{"$gt": {1}, "$gte": {0, 1}, "$lt": {-1}, "$lte": {-1, 0}}[name]
	if !known {
		return nil, graph.Invalidf("filter", "%.40q is not an operator; use $eq, $ne, $gt, $gte, $lt or $lte", name)
	}
	if _, ok := compare(operand, operand); !ok {
		return nil, graph.Invalidf("filter", "%s needs a number or a string", name)
	}
	return func(v json.RawMessage) bool {
		order, ok := compare(v, operand)
		return ok && slices.Contains(wanted, order)
	}, nil
}

func begins(v json.RawMessage, b byte) bool { return len(v) > 0 && v[0] == b }

func membersOf(v json.RawMessage) map[string]json.RawMessage {
	members := map[string]json.RawMessage{}
	for name, value := range rawjson.Members(v) {
		members[name] = value
	}
	return members
}

// equal reports whether v means the same as want, whatever its formatting.
func equal(v, want json.RawMessage) bool {
	switch {
	case len(v) == 0:
		return string(want) == "null"
	case begins(v, '[') && begins(want, '['):
		return slices.EqualFunc(slices.Collect(rawjson.Elements(v)), slices.Collect(rawjson.Elements(want)), equal)
	case begins(v, '{') && begins(want, '{'):
		have, wanted := membersOf(v), membersOf(want)
		for name, value := range wanted {
			if have[name] == nil || !equal(have[name], value) {
				return false
			}
		}
		return len(have) == len(wanted)
	}
	order, ok := compare(v, want)
	return ok && order == 0 || bytes.Equal(v, want)
}

// compare orders two strings or two numbers. Integers are compared exactly, however large.
func compare(a, b json.RawMessage) (order int, ok bool) {
	if s, isString := rawjson.String(a); isString {
		t, ok := rawjson.String(b)
		return strings.Compare(s, t), ok
	}
	if len(a) > maxNumberBytes || len(b) > maxNumberBytes {
		return 0, false
	}
	x, _, errA := big.ParseFloat(string(a), 10, 4*maxNumberBytes, big.ToNearestEven)
	y, _, errB := big.ParseFloat(string(b), 10, 4*maxNumberBytes, big.ToNearestEven)
	if errA != nil || errB != nil {
		return 0, false
	}
	return x.Cmp(y), true
}
