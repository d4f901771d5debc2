package httpclient

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxURLBytes is well below the server's limit on headers.
const maxURLBytes = 8 << 10

// An operation is one route of the OpenAPI document.
type operation struct {
	verb, path string
	Method     string `json:"x-grpc-method"`
	BodyField  string `json:"x-body-field"`
	Parameters []struct {
		Name  string
		Field string `json:"x-field"`
	}
}

// A request is a message in its HTTP form.
type request struct {
	verb, target string
	body         []byte
}

// encode returns the HTTP form of a message by the first operation that can carry it. ok is false if none can.
func encode(operations []operation, message any) (r request, ok bool) {
	m, ok := message.(proto.Message)
	if !ok || len(m.ProtoReflect().GetUnknown()) > 0 {
		return r, false
	}
	for _, op := range operations {
		if r, err := op.encode(proto.Clone(m).ProtoReflect()); err == nil && len(r.target) <= maxURLBytes {
			return r, true
		}
	}
	return r, false
}

// encode moves the fields of m into the path, the body and the query, in that order.
func (op operation) encode(m protoreflect.Message) (r request, err error) {
	r = request{verb: op.verb, target: op.path}
	for _, p := range op.Parameters {
		if p.Field != "" {
			r.target = strings.Replace(r.target, "{"+p.Name+"}", url.PathEscape(take(m, p.Field)), 1)
		}
	}
	switch f := m.Descriptor().Fields().ByName(protoreflect.Name(op.BodyField)); {
	case f != nil && m.Has(f):
		if r.body, err = protojson.Marshal(m.Get(f).Message().Interface()); err != nil {
			return r, err
		}
		m.Clear(f)
	case f == nil && op.verb != http.MethodGet && op.verb != http.MethodDelete:
		r.body, err = protojson.Marshal(m.Interface())
		return r, err
	}
	query, err := queryOf(m.Interface())
	if query != "" {
		r.target += "?" + query
	}
	return r, err
}

// take clears the string field at a path and returns its value.
func take(m protoreflect.Message, path string) string {
	name, rest, nested := strings.Cut(path, ".")
	f := m.Descriptor().Fields().ByName(protoreflect.Name(name))
	switch {
	case !m.Has(f):
		return ""
	case nested:
		return take(m.Mutable(f).Message(), rest)
	}
	defer m.Clear(f)
	return m.Get(f).String()
}

func queryOf(m proto.Message) (string, error) {
	encoded, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return "", err
	}
	in := json.NewDecoder(bytes.NewReader(encoded))
	in.UseNumber()
	var fields map[string]any
	if err := in.Decode(&fields); err != nil {
		return "", err
	}
	query := url.Values{}
	addParameters(query, "", m.ProtoReflect().Descriptor(), fields)
	return query.Encode(), nil
}

// addParameters adds the fields of a message in their JSON form. Those of a nested message have dotted names.
func addParameters(query url.Values, prefix string, d protoreflect.MessageDescriptor, fields map[string]any) {
	for name, value := range fields {
		path := prefix + name
		switch v := value.(type) {
		case []any:
			for _, element := range v {
				query.Add(path, fmt.Sprint(element))
			}
		case map[string]any:
			if f := d.Fields().ByName(protoreflect.Name(name)); !f.IsMap() {
				addParameters(query, path+".", f.Message(), v)
				continue
			}
			for key, entry := range v {
				query.Add(path+"["+key+"]", fmt.Sprint(entry))
			}
		default:
			query.Add(path, fmt.Sprint(v))
		}
	}
}
