package judge

// This file tests an answer against a JSON Schema, within the limits of a meter.
//
// The validator cannot be interrupted, and a small schema can take long: 40 definitions that each refer twice to the next
// make 2^40 visits. So each compiled schema is replaced by a step, which asks the meter before it validates.

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

const (
	// schemaURL is the base of a schema without $id. Nothing is read from it.
	schemaURL = "check:///schema"
	// maxLevels bounds the nesting of a schema and of an answer.
	maxLevels = 200
	// maxSubschemas bounds the compilation, whose time grows with its square.
	maxSubschemas = 10_000
)

var errTooDeep = fmt.Errorf("the JSON has more than %d levels", maxLevels)

// keywords are those that a schema may use. They lack $dynamicAnchor and $recursiveRef, which a step would hide from the
// validator. They include discriminator, which is not tested: Pydantic writes it beside a oneOf that decides the same.
var keywords = strings.Fields(`$schema $id $ref $dynamicRef $anchor $defs $comment $vocabulary definitions
	type enum const allOf anyOf oneOf not if then else discriminator
	properties patternProperties additionalProperties unevaluatedProperties propertyNames required minProperties maxProperties
	dependencies dependentRequired dependentSchemas
	items prefixItems additionalItems unevaluatedItems contains minContains maxContains minItems maxItems uniqueItems
	minLength maxLength pattern format contentEncoding contentMediaType contentSchema
	minimum maximum exclusiveMinimum exclusiveMaximum multipleOf
	title description default examples deprecated readOnly writeOnly`)

// compileSchema returns nil for no schema.
func compileSchema(text json.RawMessage, m *meter) (*jsonschema.Schema, error) {
	if len(text) == 0 {
		return nil, nil
	}
	document, err := decodeJSON(text)
	if errors.Is(err, errTooDeep) {
		return nil, errTooDeep
	}
	root, isObject := document.(map[string]any)
	if err != nil || !isObject {
		return nil, fmt.Errorf("%.80q is not a JSON object", text)
	}
	if countSubschemas(root) > maxSubschemas {
		return nil, fmt.Errorf("it has more than %d objects and booleans", maxSubschemas)
	}
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft2020)
	compiler.UseLoader(nil)
	compiler.UseRegexpEngine(func(source string) (jsonschema.Regexp, error) {
		return compilePattern(source, root["$schema"] != nil, m)
	})
	// The compiler calls a vocabulary for each subschema, so this one collects them.
	var all []*jsonschema.Schema
	compiler.AssertVocabs()
	compiler.RegisterVocabulary(&jsonschema.Vocabulary{
		URL: "check:///each-object",
		Compile: func(c *jsonschema.CompilerContext, object map[string]any) (jsonschema.SchemaExt, error) {
			all = append(all, c.Enqueue(nil))
			return nil, checkSpelling(object)
		},
	})
	if err := compiler.AddResource(schemaURL, root); err != nil {
		return nil, err
	}
	schema, err := compiler.Compile(schemaURL)
	if err != nil {
		return nil, compileError(err)
	}
	addSteps(all, m)
	return schema, nil
}

// decodeJSON reads numbers as Python does: an integer is exact, and any other is a double. Exact arithmetic on 1e-999999
// would be slow.
func decodeJSON(text []byte) (value any, err error) {
	readNumber := func(d *jsontext.Decoder, into *any) error {
		if d.StackDepth() > maxLevels {
			return errTooDeep
		}
		if d.PeekKind() != '0' {
			return errors.ErrUnsupported
		}
		literal, err := d.ReadValue()
		if err != nil {
			return err
		}
		*into, err = strconv.ParseFloat(string(literal), 64)
		if !strings.ContainsAny(string(literal), ".eE") {
			*into = json.Number(literal)
		}
		return err
	}
	err = jsonv2.Unmarshal(text, &value, json.DefaultOptionsV1(), jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(readNumber)))
	return value, err
}

// countSubschemas counts the values that may be schemas.
func countSubschemas(value any) (count int) {
	children, _ := value.([]any)
	switch value := value.(type) {
	case bool:
		count++
	case map[string]any:
		count++
		children = slices.Collect(maps.Values(value))
	}
	for _, child := range children {
		count += countSubschemas(child)
	}
	return count
}

// checkSpelling refuses an unknown keyword, which every answer would pass.
func checkSpelling(object map[string]any) error {
	for _, keyword := range slices.Sorted(maps.Keys(object)) {
		if !slices.Contains(keywords, keyword) && !strings.HasPrefix(keyword, "x-") {
			return fmt.Errorf("the keyword %.80q is unknown and would test nothing: correct it, or begin it with x-", keyword)
		}
	}
	return nil
}

// compileError returns one line for the validator's error, which may be a tree.
func compileError(err error) error {
	if load, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		return fmt.Errorf("%.80q is outside this schema, and nothing is fetched", strings.TrimPrefix(load.URL, "check:///"))
	}
	if invalid, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		cause, _ := errors.AsType[*jsonschema.ValidationError](invalid.Err)
		for cause != nil {
			err = cause
			cause = cmp.Or(cause.Causes...) // the first, or nil
		}
	}
	return fmt.Errorf("%.*s", maxQuotedCharacters, strings.ReplaceAll(err.Error(), schemaURL, ""))
}

// A step validates a value against one schema, if the meter allows that.
type step struct {
	meter  *meter
	schema jsonschema.Schema
	// tags are the properties with fixed values, which distinguish the members of a union.
	tags []string
}

// addSteps replaces each schema, in place, with one that only runs a step on a copy of the original.
func addSteps(all []*jsonschema.Schema, m *meter) {
	steps := map[*jsonschema.Schema]*step{}
	for _, s := range all {
		s.Format = nil // the older drafts would test it
		steps[s] = &step{meter: m, schema: *s}
		for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
			if property := s.Properties[name]; property.Const != nil || property.Enum != nil {
				steps[s].tags = append(steps[s].tags, name)
			}
		}
	}
	for s, step := range steps {
		*s = jsonschema.Schema{Location: s.Location, Extensions: []jsonschema.SchemaExt{step}}
	}
}

// Validate tests the tags first. Otherwise each member of a recursive tagged union would visit all children, on each level.
func (s *step) Validate(c *jsonschema.ValidatorContext, value any) {
	defer s.meter.leave()
	if !s.meter.enter() {
		return
	}
	object, _ := value.(map[string]any)
	for _, name := range s.tags {
		tag, isPresent := object[name]
		if !isPresent {
			continue
		}
		if err := c.Validate(s.schema.Properties[name], tag, []string{name}); err != nil {
			c.AddErr(err)
			return
		}
	}
	if failure, ok := errors.AsType[*jsonschema.ValidationError](c.Validate(&s.schema, value, nil)); ok {
		s.meter.work += len(failure.Causes) // the schema false has no step
		c.AddErr(failure)
	}
}

// violation returns a keyword that a validation failed and its place in the schema, without any text of the answer.
func violation(e *jsonschema.ValidationError) (string, error) {
	var places []string // several if the way leads through references
	for {
		_, fragment, _ := strings.Cut(e.SchemaURL, "#")
		place, _ := url.PathUnescape(fragment) // the validator has escaped it
		if place != "" && !slices.Contains(places, place) {
			places = slices.DeleteFunc(places, func(outer string) bool { return strings.HasPrefix(place, outer+"/") })
			places = append(places, place)
		}
		where := " fails at " + cmp.Or(strings.Join(places, " -> "), "the top level")
		switch k := e.ErrorKind.(type) {
		case *kind.Schema, *kind.Group, *kind.Reference, *kind.AllOf, *kind.PropertyNames:
			e = slices.MinFunc(e.Causes, func(a, b *jsonschema.ValidationError) int { return cmp.Compare(a.SchemaURL, b.SchemaURL) })
		case *kind.RefCycle:
			return "", errors.New("a $ref of the schema leads back to itself for the same value")
		case *kind.Required: // the names are the schema's
			return fmt.Sprintf(`"required"%s: missing properties: %q`, where, k.Missing), nil
		case *kind.Not:
			return `"not"` + where, nil
		default:
			keyword := cmp.Or(k.KeywordPath()...) // the schema false has none
			return strconv.Quote(cmp.Or(keyword, "false")) + where, nil
		}
	}
}
