package judge

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"
)

// maxSchemaObjects bounds a schema whose references are replaced by their targets. A validation cannot be interrupted, and
// references can make its time exponential.
const maxSchemaObjects = 5000

// drafts are the values of $schema that the library validates.
var drafts = []string{
	"", "https://json-schema.org/draft/2020-12/schema", "http://json-schema.org/draft-07/schema#", "https://json-schema.org/draft-07/schema#",
}

// compileSchema returns nil for no schema. It has no loader, so nothing is fetched.
func compileSchema(text json.RawMessage) (*jsonschema.Resolved, error) {
	if len(text) == 0 {
		return nil, nil
	}
	var root map[string]any
	if json.Unmarshal(text, &root) != nil || root == nil {
		return nil, fmt.Errorf("%.80q is not a JSON object", text)
	}
	var schema jsonschema.Schema
	if err := json.Unmarshal(text, &schema); err != nil {
		return nil, err
	}
	if !slices.Contains(drafts, schema.Schema) {
		return nil, fmt.Errorf("$schema must be absent, %s or %s", drafts[1], drafts[2])
	}
	delete(root, "$id")
	if err := (&expansion{root: root}).visit(root); err != nil {
		return nil, err
	}
	if err := checkSpelling(&schema); err != nil {
		return nil, err
	}
	return schema.Resolve(nil)
}

var leadingWord = regexp.MustCompile(`^[A-Za-z]*`)

// violation returns the keyword that a validation failed and its place in the schema, without any text of the instance.
// The library's errors have no fields: each schema wraps its cause in "validating PLACE: ", and the last cause begins with
// the keyword.
func violation(err error) string {
	var places []string // several if the way leads through references
	for cause := errors.Unwrap(err); cause != nil; err, cause = cause, errors.Unwrap(cause) {
		place := strings.TrimPrefix(strings.TrimSuffix(err.Error(), ": "+cause.Error()), "validating ")
		if strings.HasPrefix(place, "/") { // the root has a name instead
			places = slices.DeleteFunc(places, func(outer string) bool { return strings.HasPrefix(place, outer+"/") })
			places = append(places, place)
		}
	}
	where := " fails at " + cmp.Or(strings.Join(places, " -> "), "the top level")
	switch keyword := leadingWord.FindString(err.Error()); keyword {
	case "unexpected":
		return `"additionalProperties"` + where
	case "required": // the missing names are the schema's
		return `"required"` + where + strings.TrimPrefix(err.Error(), keyword)
	default:
		return strconv.Quote(keyword) + where
	}
}

var jsonTypes = []string{"array", "boolean", "integer", "null", "number", "object", "string"}

// checkSpelling refuses an unknown keyword, which every answer would pass, and an unknown type, which none would.
func checkSpelling(s *jsonschema.Schema) error {
	for _, keyword := range slices.Sorted(maps.Keys(s.Extra)) {
		if !strings.HasPrefix(keyword, "x-") {
			return fmt.Errorf("the keyword %.80q is unknown and would test nothing: correct it, or begin it with x-", keyword)
		}
	}
	for _, name := range append([]string{s.Type}, s.Types...) {
		if name != "" && !slices.Contains(jsonTypes, name) {
			return fmt.Errorf("the type %.80q is unknown: use %s", name, strings.Join(jsonTypes, ", "))
		}
	}
	for _, sub := range subschemas(s) {
		if err := checkSpelling(sub); err != nil {
			return err
		}
	}
	return nil
}

// subschemas returns the schemas directly within a schema, which the library does not list.
func subschemas(s *jsonschema.Schema) (all []*jsonschema.Schema) {
	for _, field := range reflect.ValueOf(*s).Fields() {
		switch value := field.Interface().(type) {
		case *jsonschema.Schema:
			all = append(all, value)
		case []*jsonschema.Schema:
			all = append(all, value...)
		case map[string]*jsonschema.Schema:
			all = slices.AppendSeq(all, maps.Values(value))
		}
	}
	return slices.DeleteFunc(all, func(sub *jsonschema.Schema) bool { return sub == nil })
}

// An expansion counts the objects of a schema, and follows each reference.
type expansion struct {
	root    any
	objects int
}

func (e *expansion) visit(value any) error {
	children, _ := value.([]any)
	object, isObject := value.(map[string]any)
	if isObject {
		e.objects++
	}
	if e.objects > maxSchemaObjects {
		return fmt.Errorf("it is recursive, or has more than %d objects once its references are replaced", maxSchemaObjects)
	}
	for name, member := range object {
		text, isText := member.(string)
		if isText && slices.Contains([]string{"$ref", "$dynamicRef", "$id"}, name) {
			member = e.target(text)
			if member == nil {
				return fmt.Errorf("%s %.80q must point into this schema, as #/$defs/NAME does; nothing is fetched", name, text)
			}
		}
		children = append(children, member)
	}
	for _, child := range children {
		if err := e.visit(child); err != nil {
			return err
		}
	}
	return nil
}

// target returns the value at a JSON Pointer in a URI fragment (RFC 6901), or nil.
func (e *expansion) target(reference string) any {
	pointer, err := url.PathUnescape(reference)
	tokens := strings.Split(pointer, "/")
	if err != nil || tokens[0] != "#" {
		return nil
	}
	value := e.root
	for _, token := range tokens[1:] {
		list, _ := value.([]any)
		object, _ := value.(map[string]any)
		value = object[strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~")]
		if i, err := strconv.ParseUint(token, 10, 32); err == nil && i < uint64(len(list)) {
			value = list[i]
		}
	}
	return value
}
