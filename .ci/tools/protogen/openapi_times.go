package main

import (
	"slices"
	"strings"

	"github.com/getkin/kin-openapi/openapi3"
)

// timeFilters repeats the gateway's list. A test of the gateway compares the document with what it accepts.
var timeFilters = []string{"after", "before", "active_after", "active_before", "arrived_after", "arrived_before", "updated_since", "as_of"}

// addTimeZone adds common.yaml's time_zone to the query or the body of an operation that has a time filter there. The filters
// keep the format date-time, so that generated clients keep their types.
func addTimeZone(op *openapi3.Operation, components *openapi3.Components) {
	zone := components.Parameters["time_zone"].Value
	query := openapi3.Schemas{}
	for _, p := range op.Parameters {
		query[p.Value.Name] = p.Value.Schema
	}
	if lacksTimeZone(query) {
		op.AddParameter(zone)
	}
	if op.RequestBody == nil {
		return
	}
	body := op.RequestBody.Value.Content[jsonType].Schema
	if name, ok := strings.CutPrefix(body.Ref, schemaPrefix); ok {
		body = components.Schemas[name]
	}
	if lacksTimeZone(body.Value.Properties) {
		property := openapi3.NewStringSchema()
		property.Description = zone.Description
		body.Value.WithProperty(zone.Name, property)
	}
}

func lacksTimeZone(fields openapi3.Schemas) bool {
	return fields["time_zone"] == nil && slices.ContainsFunc(timeFilters, func(name string) bool {
		return fields[name] != nil && fields[name].Value.Format == "date-time"
	})
}
