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

// Format is how results are printed.
type Format string

const (
	FormatTable Format = "table"
	FormatJSON  Format = "json"
	FormatYAML  Format = "yaml"
)

// DefaultWidth is how many columns a line has where there is no terminal to ask.
const DefaultWidth = 100

// An Printer prints results in the format asked for. JSON has the names of the contract's fields, defaults included.
type Printer struct {
	W      io.Writer
	Format Format
	Width  int
}

// Show prints one result as one document: as a table, drawn by the function, or as JSON or YAML of the message.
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

// ShowValue is show for what is no message of the contract.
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

func (o *Printer) Text(s string) error {
	if s != "" && !strings.HasSuffix(s, "\n") {
		s += "\n"
	}
	_, err := io.WriteString(o.W, s)
	return err
}

// Marshal returns a message as one line of JSON, always the same for the same message.
func Marshal(m proto.Message) ([]byte, error) {
	raw, err := protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true}.Marshal(m)
	if err != nil {
		return nil, err
	}
	// protojson varies its white space on purpose.
	var b bytes.Buffer
	if err := json.Compact(&b, raw); err != nil {
		return nil, err
	}
	return escapeUnsafeJSON(b.Bytes()), nil
}

func MarshalValue(v any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return nil, err
	}
	return escapeUnsafeJSON(bytes.TrimSpace(b.Bytes())), nil
}

// marshalList returns messages as an array.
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

// toYAML turns JSON into YAML with the keys in the same order.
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

// yamlNode reads the next JSON value as a YAML node. Unsafe text is quoted, so that escapes inside it mean characters.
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
	case json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: v.String()}, nil
	case bool:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)}, nil
	default:
		return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null"}, nil
	}
}

// isYAML11Bool says that readers of YAML 1.1 take the word for a truth value unless it is quoted.
func isYAML11Bool(s string) bool {
	switch strings.ToLower(s) {
	case "y", "n", "yes", "no", "on", "off":
		return true
	}
	return false
}

// EventJSON is an event as one line of JSON, its payload as the object that it is.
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

// YAMLString is a text in YAML: in quotes unless it is plain.
func YAMLString(s string) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s}
	if strings.ContainsFunc(s, IsUnsafe) || isYAML11Bool(s) {
		n.Style = yaml.DoubleQuotedStyle
	}
	return n
}
