package mcp

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/jsonschema-go/jsonschema"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/openapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// An operation is a route of the OpenAPI document, which has the comments that the compiled descriptors lack.
type operation struct {
	Method     string `json:"x-grpc-method"`
	Parameters []struct {
		Name, Description string
		Required          bool
		Schema            *jsonschema.Schema
	}
}

// readOperations returns the GET routes by their gRPC method.
func readOperations() map[string]operation {
	var document struct {
		Paths map[string]struct{ Get operation }
	}
	if err := json.Unmarshal([]byte(openapi.JSON()), &document); err != nil {
		panic(err) // the document is compiled in
	}
	operations := map[string]operation{}
	for _, path := range document.Paths {
		operations[path.Get.Method] = path.Get
	}
	return operations
}

// schema describes the parameters of a route, and those of an excerpt.
func (r read) schema(route operation) *jsonschema.Schema {
	schema := schemaOf[excerpt]()
	for _, p := range route.Parameters {
		if p.Schema == nil { // a reference to a header
			continue
		}
		p.Schema.Description, _, _ = strings.Cut(p.Description, "\n\n") // an enum's values follow
		switch p.Schema.Format {
		case "date-time":
			p.Schema.Description = strings.TrimSpace(p.Description + " RFC 3339, a date, or an age such as 7d.")
		case "int64":
			p.Schema.Type = "integer"
		}
		p.Schema.Format = ""
		schema.Properties[p.Name] = p.Schema
		if p.Required {
			schema.Required = append(schema.Required, p.Name)
		}
	}
	if size := sizeField(r.request); size != nil {
		schema.Properties[string(size.Name())].Description = fmt.Sprint("The most entries; by default ", r.request.ProtoReflect().Get(size))
	}
	return schema
}

// parse returns the request that the arguments state. It refuses unknown ones: a misspelled filter would select everything.
func (r read) parse(schema *jsonschema.Schema, raw json.RawMessage) (req proto.Message, wanted excerpt, err error) {
	arguments := map[string]any{}
	if len(raw) > 0 && json.Unmarshal(raw, &arguments) != nil {
		return nil, wanted, fmt.Errorf("the arguments of %s must be an object", r.name)
	}
	req = proto.Clone(r.request)
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		property := schema.Properties[name]
		if property == nil {
			return nil, wanted, fmt.Errorf("the argument %.80q is unknown; use %s", name, slices.Sorted(maps.Keys(schema.Properties)))
		}
		if err := setField(req, name, arguments); err != nil {
			return nil, wanted, fmt.Errorf("argument %s (%s): %w", name, property.Type, err)
		}
	}
	if err := json.Unmarshal([]byte(encode(arguments, "")), &wanted); err != nil || wanted.From < 0 {
		return nil, wanted, errors.New("part must be a string, and from an integer of at least 0")
	}
	period, ok := req.(*pb.PeriodRequest)
	if ok && period.Environment == nil && arguments["exclude_environment"] == nil {
		period.ExcludeEnvironment = stored.ExperimentEnvironment
	}
	return req, wanted, nil
}

// setField copies an argument into the field of that name, if the request has one. A page size of 0 keeps the default.
func setField(req proto.Message, name string, arguments map[string]any) error {
	field := fieldOf(req, name)
	if field == nil {
		return nil
	}
	if field.Message() != nil && field.Message().FullName() == "google.protobuf.Timestamp" {
		return setTime(req.ProtoReflect(), field, arguments)
	}
	single := req.ProtoReflect().New().Interface()
	if err := protojson.Unmarshal([]byte(encode(map[string]any{name: arguments[name]}, "")), single); err != nil {
		return err
	}
	if field != sizeField(req) {
		req.ProtoReflect().Clear(field)
	}
	proto.Merge(req, single)
	return nil
}

func setTime(req protoreflect.Message, field protoreflect.FieldDescriptor, arguments map[string]any) error {
	zoneName, _ := arguments["time_zone"].(string)
	zone, err := timetext.LoadZone(zoneName)
	if err != nil {
		return fmt.Errorf("time_zone %w", err)
	}
	text := fmt.Sprint(arguments[string(field.Name())])
	at, err := timetext.Parse(text, time.Now(), zone)
	if err != nil || at == nil {
		return err
	}
	if prefix, isEnd := strings.CutSuffix(string(field.Name()), "before"); isEnd { // equal dates select that day
		start, _ := arguments[prefix+"after"].(string)
		_, at, err = timetext.ParseRange(start, text, time.Now(), zone)
		if err != nil {
			return err
		}
	}
	req.Set(field, protoreflect.ValueOfMessage(at.ProtoReflect()))
	return nil
}
