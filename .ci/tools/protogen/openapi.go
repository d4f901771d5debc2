package main

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/getkin/kin-openapi/openapi2"
	"github.com/getkin/kin-openapi/openapi2conv"
	"github.com/getkin/kin-openapi/openapi3"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	publicPackage = "llm.memory.graph.v1"
	jsonType      = "application/json"
	ndjsonType    = "application/x-ndjson"
	schemaPrefix  = "#/components/schemas/"
)

// writeOpenAPI writes openapi/openapi.json. protoc-gen-openapiv2 describes the routes of gateway.yaml; the result is
// converted to OpenAPI 3.0, adapted to the errors and streams of this server, and merged into common.yaml.
func writeOpenAPI(root string, files linker.Files) error {
	dir := filepath.Join(root, "openapi")
	public := slices.DeleteFunc(slices.Clone(files), func(f linker.File) bool { return f.Package() != publicPackage })
	generated, err := describeRoutes(filepath.Join(dir, "gateway.yaml"), public)
	if err != nil {
		return err
	}
	doc, err := openapi3.NewLoader().LoadFromFile(filepath.Join(dir, "common.yaml"))
	if err != nil {
		return err
	}
	maps.Copy(doc.Components.Schemas, generated.Components.Schemas)
	methods := map[string]protoreflect.MethodDescriptor{}
	for _, f := range public {
		for i := range f.Services().Len() {
			s := f.Services().Get(i)
			doc.Tags = append(doc.Tags, &openapi3.Tag{Name: string(s.Name()), Description: comment(s)})
			for j := range s.Methods().Len() {
				methods[string(s.Name()+"_"+s.Methods().Get(j).Name())] = s.Methods().Get(j)
			}
		}
	}
	rows, err := readMethodRows(filepath.Join(root, "methods.txt"), methods)
	if err != nil {
		return err
	}
	if err := writeMethodTables(filepath.Join(root, "..", "rpc", "method_tables.go"), rows); err != nil {
		return err
	}
	slices.SortStableFunc(doc.Tags, func(a, b *openapi3.Tag) int { return tagRank(a) - tagRank(b) })
	for path, item := range generated.Paths.Map() {
		for verb, op := range item.Operations() {
			key := strings.TrimRight(op.OperationID, "0123456789") // additional bindings are numbered
			method := methods[key]
			if method == nil {
				return fmt.Errorf("%s %s: no method for operation %s", verb, path, op.OperationID)
			}
			op.Summary = string(method.Name())
			op.Description = comment(method)
			op.Extensions = map[string]any{
				"x-grpc-method": fullMethod(method),
				"x-retry":       rows[fullMethod(method)].retry,
			}
			adaptBody(op, method, doc.Components.Examples[op.OperationID])
			adaptResponses(op, method)
			renamed := adaptParameters(op, method, path)
			addTimeZone(op, doc.Components)
			addHeaders(op, method, verb, rows[fullMethod(method)].retry)
			doc.AddOperation(renamed, verb, op)
		}
	}
	doc.Components.Examples = nil // they are in their operations now
	for _, s := range doc.Components.Schemas {
		adaptSchema(s)
	}
	if err := writeRetryLists(filepath.Join(root, "..", "rpc", "client"), doc); err != nil {
		return err
	}
	return writeValid(filepath.Join(dir, "openapi.json"), doc)
}

// tagRank puts the services that applications use first.
func tagRank(t *openapi3.Tag) int {
	return -slices.Index([]string{"MemoryGraphService", "CallService"}, t.Name)
}

func describeRoutes(routes string, files linker.Files) (*openapi3.T, error) {
	var names []string
	for _, f := range files {
		names = append(names, f.Path())
	}
	parameter := "allow_merge=true,json_names_for_fields=false,disable_default_errors=true," +
		"openapi_naming_strategy=simple,grpc_api_configuration=" + routes
	all := closure(files)
	for _, f := range all {
		if f.SourceCodeInfo == nil { // the well-known types; the generator would warn
			f.SourceCodeInfo = &descriptorpb.SourceCodeInfo{}
		}
	}
	out, err := runPlugin("protoc-gen-openapiv2", parameter, names, all)
	if err != nil {
		return nil, err
	}
	var v2 openapi2.T
	if err := json.Unmarshal([]byte(out[0].GetContent()), &v2); err != nil {
		return nil, err
	}
	return openapi2conv.ToV3(&v2)
}

func writeValid(name string, doc *openapi3.T) error {
	encoded, err := json.MarshalIndent(doc, "", " ")
	if err != nil {
		return err
	}
	loaded, err := openapi3.NewLoader().LoadFromData(encoded)
	if err == nil {
		err = loaded.Validate(context.Background())
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return os.WriteFile(name, append(encoded, '\n'), 0o644)
}

// comment returns the leading comment of a declaration as one paragraph.
func comment(d protoreflect.Descriptor) string {
	return strings.Join(strings.Fields(d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments), " ")
}

// adaptBody makes the body optional, and names the field that it fills. example may be nil.
func adaptBody(op *openapi3.Operation, method protoreflect.MethodDescriptor, example *openapi3.ExampleRef) {
	if op.RequestBody == nil {
		return
	}
	body := op.RequestBody.Value
	if name := body.Extensions["x-originalParamName"]; name != "body" {
		op.Extensions["x-body-field"] = name
	}
	body.Extensions = nil
	body.Required = false
	body.Description = ""
	adaptSchema(body.Content[jsonType].Schema)
	if example != nil {
		body.Content[jsonType].Example = example.Value.Value
	}
	if method.IsStreamingClient() {
		body.Description = "Any number of these objects, one after the other (NDJSON)."
	}
}

func adaptResponses(op *openapi3.Operation, method protoreflect.MethodDescriptor) {
	ok := op.Responses.Status(http.StatusOK).Value
	ok.WithDescription("The call succeeded.")
	if method.IsStreamingServer() {
		message := ok.Content[jsonType].Schema.Value.Properties["result"]
		line := &openapi3.Schema{AnyOf: openapi3.SchemaRefs{message, {Ref: schemaPrefix + "StreamError"}}}
		events := openapi3.NewStringSchema()
		events.Description = "The data of each event is one message. The last event is named `end` or `error`."
		ok.WithDescription("A stream of messages, one to a line or event.").Content = openapi3.Content{
			ndjsonType:          openapi3.NewMediaType().WithSchema(line),
			"text/event-stream": openapi3.NewMediaType().WithSchema(events),
		}
	}
	for _, class := range []string{"4XX", "5XX"} {
		op.Responses.Set(class, &openapi3.ResponseRef{Ref: "#/components/responses/Error"})
	}
}

// adaptParameters describes maps as objects, and gives nested path variables flat names: {node.id} becomes {node_id},
// and {tool_invocation.response_id} {response_id}. It returns the path with those names.
func adaptParameters(op *openapi3.Operation, method protoreflect.MethodDescriptor, path string) string {
	for _, ref := range op.Parameters {
		p := ref.Value
		adaptSchema(p.Schema)
		base, _, _ := strings.Cut(p.Name, "[")
		field := method.Input().Fields().ByName(protoreflect.Name(base))
		switch {
		case p.In == openapi3.ParameterInPath:
			name := p.Name
			if nested, isID := strings.CutSuffix(name, ".id"); isID {
				name = nested + "_id"
			}
			name = name[strings.LastIndexByte(name, '.')+1:]
			path = strings.Replace(path, "{"+p.Name+"}", "{"+name+"}", 1)
			p.Extensions = map[string]any{"x-field": p.Name}
			p.Name = name
		case field != nil && field.IsMap():
			p.Name = base
			p.Description = comment(field)
			p.Style = openapi3.SerializationDeepObject
			p.Explode = new(true)
			p.Schema = openapi3.NewObjectSchema().WithAdditionalProperties(openapi3.NewStringSchema()).NewRef()
			p.Example = map[string]any{}
		}
	}
	return path
}

// addHeaders lists the request headers of common.yaml that matter to a call.
func addHeaders(op *openapi3.Operation, method protoreflect.MethodDescriptor, verb, retryClass string) {
	names := []string{"Idempotency-Key"}
	if verb == http.MethodGet {
		names = []string{"memory-graph-consistency"}
	}
	if method.Input().Fields().ByName("after_event_id") != nil {
		names = append(names, "Last-Event-ID")
	}
	if method.Name() == "DeleteNode" {
		names = append(names, "memory-graph-cascade")
	}
	names = append(names, "memory-graph-tenant")
	if retryClass == "read" { // last, so that the other arguments of generated clients keep their positions
		names = append(names, "memory-graph-failover")
	}
	for _, name := range names {
		op.Parameters = append(op.Parameters, &openapi3.ParameterRef{Ref: "#/components/parameters/" + name})
	}
}

// adaptSchema moves titles into descriptions, because the generator makes a title of any comment without a final
// period. It also allows null in free-form JSON, which OpenAPI 3.0 must be told.
func adaptSchema(ref *openapi3.SchemaRef) {
	if ref == nil || ref.Ref != "" {
		return
	}
	s := ref.Value
	s.Title, s.Description = "", strings.TrimSpace(s.Title+"\n\n"+s.Description)
	s.Default = nil // of an enum: Swagger UI would send it, and an optional field would then be set
	s.Nullable = s.Nullable || s.Type == nil && len(s.Properties) == 0
	for _, p := range s.Properties {
		adaptSchema(p)
	}
	adaptSchema(s.Items)
}
