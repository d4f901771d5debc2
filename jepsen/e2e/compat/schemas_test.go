package compat

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// observeOpenAPI lists the operations and schemas of /openapi.json. The TypeScript package generates its types from
// them, so their names are also names of that package.
func observeOpenAPI(t *testing.T, p program) (observed []string) {
	document := openAPI(t, "http://"+p.startNode(t, t.TempDir(), "--in-memory").Address())
	for route, operation := range documentedRoutes(document) {
		observed = append(observed, route,
			fmt.Sprintf("%s is %s, calls %s", route, field(operation, "operationId"), field(operation, "x-grpc-method")))
		for _, parameter := range list(operation, "parameters") {
			if ref, ok := field(parameter, "$ref").(string); ok {
				parameter = field(document, "components", "parameters", path.Base(ref))
			}
			name := fmt.Sprint(field(parameter, "in"), " ", field(parameter, "name"))
			observed = append(observed, route+" "+name+": "+typeOf(field(parameter, "schema")))
			if field(parameter, "required") == true {
				observed = append(observed, route+requires+name)
			}
		}
		for mediaType, content := range object(operation, "requestBody", "content") {
			observed = append(observed, route+" takes "+mediaType+": "+typeOf(field(content, "schema")))
		}
		for mediaType, content := range object(operation, "responses", "200", "content") {
			observed = append(observed, route+" returns "+mediaType+": "+typeOf(field(content, "schema")))
		}
	}
	for name, schema := range object(document, "components", "schemas") {
		observed = append(observed, observeSchema(name, schema, true)...)
	}
	return observed
}

func openAPI(t *testing.T, url string) any {
	_, _, text := request(t, "GET", url+"/openapi.json", "")
	return values(t, text)[0]
}

// documentedRoutes returns the operations of an OpenAPI document by "METHOD /path".
func documentedRoutes(document any) map[string]any {
	routes := map[string]any{}
	for path, methods := range object(document, "paths") {
		for method, operation := range object(methods) {
			routes[strings.ToUpper(method)+" "+path] = operation
		}
	}
	return routes
}

// observeMCP lists the resources, and the tools with their arguments and results.
func observeMCP(t *testing.T, p program) (observed []string) {
	client := api{address: p.startNode(t, t.TempDir(), "--in-memory").Address()}
	for _, tool := range list(client.mcp(t, "", "tools/list", "{}"), "tools") {
		name := fmt.Sprint("tool ", field(tool, "name"))
		observed = append(observed, observeSchema(name, field(tool, "inputSchema"), true)...)
		observed = append(observed, observeSchema(name+" result", field(tool, "outputSchema"), false)...)
	}
	for _, resource := range list(client.mcp(t, "", "resources/list", "{}"), "resources") {
		observed = append(observed, fmt.Sprintf("resource %s: %s", field(resource, "uri"), field(resource, "mimeType")))
	}
	return observed
}

// observeSchema lists the members and enum values of a JSON schema at any depth, and for an input the required members.
func observeSchema(name string, schema any, input bool) (observed []string) {
	for _, value := range list(schema, "enum") {
		observed = append(observed, fmt.Sprint(name, " may be ", value))
	}
	if items := field(schema, "items"); items != nil {
		observed = append(observed, observeSchema(name+"[]", items, input)...)
	}
	properties := object(schema, "properties")
	if properties != nil {
		observed = append(observed, name)
	}
	for key, member := range properties {
		observed = append(observed, name+"."+key+": "+typeOf(member))
		observed = append(observed, observeSchema(name+"."+key, member, input)...)
		if input && slices.Contains(list(schema, "required"), any(key)) {
			observed = append(observed, name+requires+key)
		}
	}
	return observed
}

// typeOf names the type of a JSON schema, without its members.
func typeOf(schema any) string {
	if ref, ok := field(schema, "$ref").(string); ok {
		return path.Base(ref)
	}
	if items := field(schema, "items"); items != nil {
		return "[]" + typeOf(items)
	}
	if element := object(schema, "additionalProperties"); element != nil {
		return "map of " + typeOf(element)
	}
	var alternatives []string
	for _, alternative := range slices.Concat(list(schema, "allOf"), list(schema, "anyOf"), list(schema, "oneOf")) {
		alternatives = append(alternatives, typeOf(alternative))
	}
	switch {
	case field(schema, "type") != nil:
		return fmt.Sprint(field(schema, "type"))
	case alternatives != nil:
		return strings.Join(alternatives, ", ")
	}
	return "any"
}

func TestSchemaGuardReportsChanges(t *testing.T) {
	const schema = `{"required": ["q"], "properties": {"q": {"type": "string"}, "n": {"type": "integer"},
		"rows": {"items": {"properties": {"kind": {"enum": ["a", "b"]}}}}}}`
	for _, c := range []struct {
		name, old, new string
		reported       bool
	}{
		{"added member", `"n":`, `"m": {}, "n":`, false},
		{"added object with a required member", `"n":`, `"m": {"required": ["x"], "properties": {"x": {}}}, "n":`, false},
		{"no longer required", `["q"]`, `[]`, false},
		{"newly required", `["q"]`, `["q", "n"]`, true},
		{"renamed member", `"n":`, `"m":`, true},
		{"renamed nested member", `"kind"`, `"sort"`, true},
		{"changed type", `"integer"`, `"string"`, true},
		{"removed enum value", `, "b"`, ``, true},
	} {
		before := observeSchema("tool", values(t, schema)[0], true)
		after := observeSchema("tool", values(t, strings.Replace(schema, c.old, c.new, 1))[0], true)
		got := slices.Concat(missing(before, after), newlyRequired(before, after))
		if (len(got) > 0) != c.reported {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, c.reported)
		}
	}
}
