// Package render formats results for standard output: tables, session trees, JSON and YAML.
//
// Stored text is untrusted, so everything that the package prints is escaped: no stored byte can control the terminal.
// It knows the protobuf messages of the API, and nothing of flags, commands or the server.
package render

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Format is an output format: the value of --output.
type Format string

// The output formats.
const (
	FormatTable Format = "table"
	FormatJSON  Format = "json"
	FormatYAML  Format = "yaml"
)

// DefaultWidth is the line width when the output is not a terminal.
const DefaultWidth = 100

// A Printer writes results in one format. JSON and YAML use the proto field names and include default values.
type Printer struct {
	W      io.Writer
	Format Format
	Width  int
}

// Show prints one result: the text that draw returns in table format, otherwise m as a JSON or YAML document.
func (o *Printer) Show(m proto.Message, draw func() string) error {
	if o.Format == FormatTable {
		return o.Text(draw())
	}
	raw, err := Marshal(m)
	if err != nil {
		return err
	}
	return o.document(raw)
}

// ShowValue is like Show for a value that is not a protobuf message.
func (o *Printer) ShowValue(v any, draw func() string) error {
	if o.Format == FormatTable {
		return o.Text(draw())
	}
	raw, err := MarshalValue(v)
	if err != nil {
		return err
	}
	return o.document(raw)
}

// Item prints one result of a stream: a line of text, a line of JSON, or a document of YAML.
func (o *Printer) Item(raw func() ([]byte, error), line func() string) error {
	if o.Format == FormatTable {
		return o.Text(line())
	}
	b, err := raw()
	if err != nil {
		return err
	}
	if o.Format == FormatJSON {
		return o.Text(string(b))
	}
	if err := o.Text("---"); err != nil {
		return err
	}
	return o.document(b)
}

func (o *Printer) document(raw []byte) error {
	if o.Format == FormatYAML {
		text, err := toYAML(raw)
		if err != nil {
			return err
		}
		return o.Text(text)
	}
	var b bytes.Buffer
	if err := json.Indent(&b, raw, "", "  "); err != nil {
		return err
	}
	return o.Text(b.String())
}

// Text prints s as it is, and ends it with a line break.
func (o *Printer) Text(s string) error {
	if s != "" && !strings.HasSuffix(s, "\n") {
		s += "\n"
	}
	_, err := io.WriteString(o.W, s)
	return err
}

// Marshal returns a message as one line of JSON. The output is deterministic.
func Marshal(m proto.Message) ([]byte, error) {
	raw, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	// protojson deliberately randomizes its whitespace.
	var b bytes.Buffer
	if err := json.Compact(&b, raw); err != nil {
		return nil, err
	}
	return escapeUnsafeJSON(b.Bytes()), nil
}

// MarshalValue is like Marshal for a value that is not a protobuf message.
func MarshalValue(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return escapeUnsafeJSON(bytes.TrimSpace(b.Bytes())), nil
}

// marshalList returns messages as a JSON array.
func marshalList[M proto.Message](list []M) (json.RawMessage, error) {
	all := make([]json.RawMessage, 0, len(list))
	for _, m := range list {
		raw, err := Marshal(m)
		if err != nil {
			return nil, err
		}
		all = append(all, raw)
	}
	return MarshalValue(all)
}

// toYAML converts JSON to YAML and preserves the order of keys.
func toYAML(raw []byte) (string, error) {
	in := json.NewDecoder(bytes.NewReader(raw))
	in.UseNumber()
	node, err := yamlNode(in)
	if err != nil {
		return "", err
	}
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	if err := e.Encode(node); err != nil {
		return "", err
	}
	return string(EscapeUnsafeYAML(b.Bytes())), e.Close()
}

// yamlNode reads the next JSON value as a YAML node. A string with unsafe characters is double-quoted, because only
// that style interprets escapes.
func yamlNode(in *json.Decoder) (*yaml.Node, error) {
	token, err := in.Token()
	if err != nil {
		return nil, err
	}
	switch v := token.(type) {
	case json.Delim:
		n := &yaml.Node{Kind: yaml.SequenceNode}
		if v == '{' {
			n.Kind = yaml.MappingNode
		}
		for in.More() {
			child, err := yamlNode(in)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err := in.Token()
		return n, err
	case string:
		n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: v}
		if strings.ContainsFunc(v, func(r rune) bool { return IsUnsafe(r) && r != '\n' }) || isYAML11Bool(v) {
			n.Style = yaml.DoubleQuotedStyle
		}
		return n, nil
	case json.Number, bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}, nil
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"}, nil
	}
}

// isYAML11Bool reports whether a YAML 1.1 parser reads s as a boolean unless it is quoted.
func isYAML11Bool(s string) bool {
	switch strings.ToLower(s) {
	case "y", "n", "yes", "no", "on", "off":
		return true
	}
	return false
}

// EventJSON returns an event as one line of JSON, with its payload embedded as an object instead of a string.
func EventJSON(e *pb.Event) ([]byte, error) {
	raw, err := Marshal(e)
	if err != nil || !json.Valid([]byte(e.GetPayload())) {
		return raw, err
	}
	type event struct {
		ID        json.RawMessage `json:"id"`
		Type      json.RawMessage `json:"type"`
		Timestamp json.RawMessage `json:"timestamp"`
		Payload   json.RawMessage `json:"payload"`
		Revision  json.RawMessage `json:"revision"`
		Chain     json.RawMessage `json:"chain"`
	}
	var v event
	if err := json.Unmarshal(raw, &v); err != nil {
		return nil, err
	}
	v.Payload = json.RawMessage(e.GetPayload())
	return MarshalValue(v)
}

// YAMLString returns a YAML string node, double-quoted if s has unsafe characters or looks like a boolean.
func YAMLString(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if strings.ContainsFunc(s, IsUnsafe) || isYAML11Bool(s) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
