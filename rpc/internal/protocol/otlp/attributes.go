package otlp

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Limits of one attribute value, structured or JSON text.
const (
	maxDepth  = 200
	maxValues = 1_000_000
)

// An object is a set of attributes or a JSON object. Its accessors take alternative keys, and use the first that has a value.
type object map[string]any

func attributesOf(list []*commonpb.KeyValue, depth int) object {
	o := make(object, len(list))
	for _, kv := range list {
		v := valueOf(kv.GetValue(), depth)
		if text, isText := v.(string); isText && depth == 0 && message.IsError(kv.GetKey()) {
			v = message.MaskError(text)
		}
		o[kv.GetKey()] = v
	}
	return o
}

// valueOf converts a value to decoded JSON. What is nested too deeply becomes nil.
func valueOf(v *commonpb.AnyValue, depth int) any {
	if depth > maxDepth {
		return nil
	}
	switch v := v.GetValue().(type) {
	case *commonpb.AnyValue_StringValue:
		return v.StringValue
	case *commonpb.AnyValue_BoolValue:
		return v.BoolValue
	case *commonpb.AnyValue_IntValue:
		return v.IntValue
	case *commonpb.AnyValue_DoubleValue:
		if math.IsNaN(v.DoubleValue) || math.IsInf(v.DoubleValue, 0) {
			return nil
		}
		return v.DoubleValue
	case *commonpb.AnyValue_BytesValue:
		return base64.StdEncoding.EncodeToString(v.BytesValue)
	case *commonpb.AnyValue_KvlistValue:
		return map[string]any(attributesOf(v.KvlistValue.GetValues(), depth+1))
	case *commonpb.AnyValue_ArrayValue:
		list := make([]any, len(v.ArrayValue.GetValues()))
		for i, item := range v.ArrayValue.GetValues() {
			list[i] = valueOf(item, depth+1)
		}
		return list
	}
	return nil
}

func isTooDeep(v *commonpb.AnyValue, depth int) bool {
	return depth > maxDepth ||
		slices.ContainsFunc(v.GetArrayValue().GetValues(), func(item *commonpb.AnyValue) bool { return isTooDeep(item, depth+1) }) ||
		slices.ContainsFunc(v.GetKvlistValue().GetValues(), func(kv *commonpb.KeyValue) bool { return isTooDeep(kv.GetValue(), depth+1) })
}

func asObject(v any) object {
	o, _ := v.(map[string]any)
	return o
}

func asList(v any) []any {
	list, _ := v.([]any)
	return list
}

func (o object) value(keys ...string) any {
	for _, key := range keys {
		if v := o[key]; v != nil && v != "" {
			return v
		}
	}
	return nil
}

// text returns a string as it is, and any other value as JSON.
func (o object) text(keys ...string) string { return message.JSONText(o.value(keys...)) }

// name is text, cut to the length of a name.
func (o object) name(keys ...string) string {
	return truncate.Bytes(o.text(keys...), graph.MaxNameBytes)
}

// decoded returns a value that may be structured or JSON text. Other text is returned as it is.
func (o object) decoded(keys ...string) any { return decoded(o.value(keys...)) }

func (o object) object(keys ...string) object { return asObject(o.decoded(keys...)) }

// count returns a whole number that is not negative, and false if there is none.
func (o object) count(keys ...string) (int64, bool) {
	n, ok := o.amount(keys...)
	return int64(n), ok && n == math.Trunc(n)
}

// below returns the attributes whose keys begin with a prefix, without it.
func (o object) below(prefix string) (found map[string]any) {
	for key, v := range o {
		if rest, ok := strings.CutPrefix(key, prefix); ok && v != nil {
			if found == nil {
				found = map[string]any{}
			}
			found[rest] = v
		}
	}
	return found
}

// indexed returns the list that was flattened into the keys PREFIX.N.*, as one set of attributes for each N, in numeric order.
func (o object) indexed(prefix string) []object {
	items := map[int]object{}
	for key, v := range o {
		rest, ok := strings.CutPrefix(key, prefix)
		if !ok {
			continue
		}
		number, field, _ := strings.Cut(rest, ".")
		if i, err := strconv.Atoi(number); err == nil && strconv.Itoa(i) == number {
			if items[i] == nil {
				items[i] = object{}
			}
			items[i][field] = v
		}
	}
	var list []object
	for _, i := range slices.Sorted(maps.Keys(items)) {
		list = append(list, items[i])
	}
	return list
}

// decoded decodes text that is a JSON object or list, and returns anything else as it is.
func decoded(v any) any {
	if text, ok := v.(string); ok && looksLikeJSON(text) {
		if d, err := decodeJSON(text); err == nil {
			return d
		}
	}
	return v
}

func looksLikeJSON(text string) bool {
	text = strings.TrimSpace(text)
	return strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
}

var (
	errCutOff  = errors.New("the JSON is cut off; raise OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT")
	errTooMuch = fmt.Errorf("the JSON has more than %d levels or %d values", maxDepth, maxValues)
)

// decodeJSON keeps numbers as they were written.
func decodeJSON(text string) (v any, err error) {
	if err := checkShape(text); err != nil {
		return nil, err
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	if err := d.Decode(&v); errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, errCutOff
	} else if err != nil || strings.TrimSpace(text[d.InputOffset():]) != "" {
		return nil, errors.New("the value is not valid JSON")
	}
	return v, nil
}

// checkShape enforces maxDepth and maxValues without decoding.
func checkShape(text string) error {
	if depth, values := rawjson.Shape(text); depth > maxDepth || values > maxValues {
		return errTooMuch
	}
	return nil
}

// timeOf returns the zero time for 0, which means unknown.
func timeOf(nanos uint64) time.Time {
	if nanos == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(min(nanos, math.MaxInt64))).UTC()
}

// maxKeyLevels bounds the levels that unflatten makes of a key.
const maxKeyLevels = 12

// A branch is an object that unflatten is building, as opposed to the value of an attribute, which it must not change.
type branch map[string]any

// unflatten nests the members whose keys have dots, and makes a list of members that are numbered from 0. The value of a
// key that also begins other keys becomes their sibling "value".
func unflatten(flat map[string]any) object {
	root := branch{}
	for _, key := range slices.Sorted(maps.Keys(flat)) {
		into := root
		path := strings.SplitN(key, ".", maxKeyLevels)
		for _, name := range path[:len(path)-1] {
			next, exists := into[name].(branch)
			if !exists {
				next = branch{}
				if into[name] != nil {
					next["value"] = into[name]
				}
				into[name] = next
			}
			into = next
		}
		into[path[len(path)-1]] = flat[key]
	}
	return asObject(root.finish())
}

func (b branch) finish() any {
	for name, v := range b {
		if inner, ok := v.(branch); ok {
			b[name] = inner.finish()
		}
	}
	var list []any
	for b[strconv.Itoa(len(list))] != nil {
		list = append(list, b[strconv.Itoa(len(list))])
	}
	if list != nil && len(list) == len(b) {
		return list
	}
	return map[string]any(b)
}

// structured is like decoded, but also reads JSON that was encoded twice, and lists and dictionaries as Python prints
// them.
func structured(v any) any {
	text, isText := v.(string)
	if !isText {
		return v
	}
	text = unquote(text)
	if !looksLikeJSON(text) {
		return text
	}
	if d, err := decodeJSON(text); err == nil {
		return d
	}
	if len(text) <= maxValueBytes {
		if raw, ok := python.ParseObjects(text); ok {
			return decoded(string(raw))
		}
	}
	return text
}

// wordsOf splits a name into lower-case words, at separators and where a capital begins one.
func wordsOf(name string) []string {
	var b strings.Builder
	letters := []rune(name[max(0, len(name)-graph.MaxNameBytes):])
	isLower := func(i int) bool { return i < len(letters) && unicode.IsLower(letters[i]) }
	for i, c := range letters {
		isInnerCapital := i > 0 && unicode.IsUpper(c)
		if isInnerCapital && (isLower(i-1) || isLower(i+1)) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(c))
	}
	return strings.FieldsFunc(b.String(), func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) })
}

func hasAny(words []string, wanted ...string) bool {
	return slices.ContainsFunc(words, func(word string) bool { return slices.Contains(wanted, word) })
}
