package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/openapi"
)

// A route binds an HTTP method and a path to a gRPC method.
type route struct {
	verb, fullMethod string
	segments         []segment
	// bodyField is the field of the request that the body fills, or empty for the whole request.
	bodyField string
	// decodeOTLP is nil unless the route follows OTLP/HTTP.
	decodeOTLP func(body []byte, req proto.Message) error
}

// A segment is a literal part of a path or, if field is set, a variable that fills that field of the request.
type segment struct{ literal, field string }

// A variable is the value that a path gives to a field.
type variable struct{ field, value string }

// HandleOTLP serves a unary method, of a service that is registered, at POST path by the rules of OTLP/HTTP. The request is
// protobuf or JSON, with the limits of every other route. The reply has the encoding of the request, and an error is a
// google.rpc.Status. decodeJSON must decode a JSON body, whose ids are hexadecimal unlike in the protobuf mapping.
func (g *Gateway) HandleOTLP(path, fullMethod string, decodeJSON func(body []byte, req proto.Message) error) {
	g.routes = append(g.routes, &route{
		verb: http.MethodPost, fullMethod: fullMethod, segments: parsePath(path, nil), decodeOTLP: decodeJSON,
	})
}

// HasRoute reports whether a method is served.
func (g *Gateway) HasRoute(fullMethod string) bool {
	_, registered := g.methods[fullMethod]
	return registered && slices.ContainsFunc(g.routes, func(r *route) bool { return r.fullMethod == fullMethod })
}

// documentedRoutes returns the routes of the OpenAPI document. The caller must not modify them.
var documentedRoutes = sync.OnceValues(func() ([]*route, error) {
	var doc struct {
		Paths map[string]map[string]struct {
			Method     string `json:"x-grpc-method"`
			BodyField  string `json:"x-body-field"`
			Parameters []struct {
				Name  string
				Field string `json:"x-field"`
			}
		}
	}
	if err := json.Unmarshal([]byte(openapi.JSON()), &doc); err != nil {
		return nil, fmt.Errorf("OpenAPI document: %w", err)
	}
	var routes []*route
	for path, operations := range doc.Paths {
		for verb, op := range operations {
			fields := map[string]string{}
			for _, p := range op.Parameters {
				fields["{"+p.Name+"}"] = p.Field
			}
			routes = append(routes, &route{
				verb: strings.ToUpper(verb), fullMethod: op.Method, segments: parsePath(path, fields), bodyField: op.BodyField,
			})
		}
	}
	return routes, nil
})

// parsePath splits a path template. fields maps each variable, with its braces, to the field that it fills.
func parsePath(path string, fields map[string]string) (segments []segment) {
	for part := range strings.SplitSeq(path, "/") {
		segments = append(segments, segment{part, fields[part]})
	}
	return segments
}

func (r *route) matches(parts []string) bool {
	return slices.EqualFunc(r.segments, parts, func(s segment, part string) bool { return s.field != "" || s.literal == part })
}

// A wrongMethodError refuses a path that exists only for other HTTP methods.
type wrongMethodError struct {
	error
	allow string
}

func (e *wrongMethodError) Unwrap() error { return e.error }

func wrongMethod(verb, path, allow string) error {
	return &wrongMethodError{refusal(graph.Invalid, ReasonMethodNotAllowed, "%.200q takes %s, not %.20s", path, allow, verb), allow}
}

// findRoute returns the one route that a request matches. Paths are not cleaned, because an id may be any text: an empty
// segment is an empty id, which the handler refuses by its name.
func findRoute(routes []*route, verb, escapedPath string) (*route, []variable, error) {
	parts := strings.Split(escapedPath, "/")
	for i, part := range parts {
		parts[i], _ = url.PathUnescape(part) // net/http has refused invalid escapes
	}
	var allowed []string
	for _, r := range routes {
		if !r.matches(parts) {
			continue
		}
		if r.verb != verb {
			allowed = append(allowed, r.verb)
			continue
		}
		var variables []variable
		for i, s := range r.segments {
			if s.field != "" {
				variables = append(variables, variable{s.field, parts[i]})
			}
		}
		return r, variables, nil
	}
	if trimmed, ok := strings.CutSuffix(escapedPath, "/"); ok && !strings.HasSuffix(trimmed, "/") {
		if r, variables, err := findRoute(routes, verb, trimmed); err == nil {
			return r, variables, nil
		}
	}
	if len(allowed) > 0 {
		slices.Sort(allowed)
		return nil, nil, wrongMethod(verb, escapedPath, strings.Join(allowed, ", "))
	}
	return nil, nil, noRoute(escapedPath)
}

func noRoute(path string) error {
	return refusal(graph.NotFound, ReasonNoRoute,
		"no route for %.200q; /swagger lists the routes, and /metrics, /health and /ready are on the metrics port", path)
}
