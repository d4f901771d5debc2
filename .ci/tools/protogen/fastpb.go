package main

// This file generates package graph/internal/fastpb from fastpb.tmpl.

import (
	_ "embed"
	"fmt"
	"slices"
	"text/template"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

//go:embed fastpb.tmpl
var fastpbTemplate string

const (
	apiPackage = "llm.memory.graph.v1."
	logPackage = "llm.memory.graph.log.v1."
)

// These messages and all that they contain get an encoder. The first group also gets a size function and a decoder.
var (
	decodedMessages = []protoreflect.FullName{logPackage + "Command"}
	encodedMessages = []protoreflect.FullName{
		logPackage + "StoredEvent", logPackage + "Outcome", apiPackage + "AddPromptRequest",
		apiPackage + "BatchCreateNodesRequest", apiPackage + "ImportRequest", apiPackage + "RecordCallRequest",
	}
)

func writeFastpb(name string, files []*descriptorpb.FileDescriptorProto) error {
	plugin, err := protogen.Options{}.New(&pluginpb.CodeGeneratorRequest{ProtoFile: files})
	if err != nil {
		return err
	}
	out := plugin.NewGeneratedFile(name, "fastpb")
	functions := template.FuncMap{"ident": out.QualifiedGoIdent, "field": newFieldCode}
	t, err := template.New("fastpb").Funcs(functions).Parse(fastpbTemplate)
	if err != nil {
		return err
	}
	err = t.Execute(out, map[string][]*protogen.Message{
		"Encoded": reachable(plugin, slices.Concat(decodedMessages, encodedMessages)),
		"Decoded": reachable(plugin, decodedMessages),
	})
	if err != nil {
		return err
	}
	content, err := out.Content()
	if err != nil {
		return err
	}
	return writeFile(name, string(content))
}

// reachable returns the named messages and all that they contain, except map entries.
func reachable(plugin *protogen.Plugin, roots []protoreflect.FullName) []*protogen.Message {
	var all []*protogen.Message
	var visit func(*protogen.Message)
	visit = func(m *protogen.Message) {
		if m == nil || slices.Contains(all, m) {
			return
		}
		all = append(all, m)
		for _, f := range m.Fields {
			visit(f.Message)
		}
	}
	for _, file := range plugin.Files {
		for _, m := range file.Messages {
			if slices.Contains(roots, m.Desc.FullName()) {
				visit(m)
			}
		}
	}
	return slices.DeleteFunc(all, func(m *protogen.Message) bool { return m.Desc.IsMapEntry() })
}

// fieldCode is what the template needs to know about a field.
type fieldCode struct {
	*protogen.Field
	// Codec is the suffix of the functions for its values: Message, String, Bytes, Double, Bool or Varint.
	Codec string
	// Tag is its encoded number and wire type.
	Tag     uint64
	TagSize int
}

func newFieldCode(f *protogen.Field) (fieldCode, error) {
	c := fieldCode{Field: f, TagSize: protowire.SizeTag(f.Desc.Number())}
	wireType := protowire.BytesType
	switch f.Desc.Kind() {
	case protoreflect.MessageKind:
		c.Codec = "Message"
	case protoreflect.StringKind:
		c.Codec = "String"
	case protoreflect.BytesKind:
		c.Codec = "Bytes"
	case protoreflect.DoubleKind:
		c.Codec = "Double"
		wireType = protowire.Fixed64Type
	case protoreflect.BoolKind:
		c.Codec = "Bool"
		wireType = protowire.VarintType
	case protoreflect.EnumKind, protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		c.Codec = "Varint"
		wireType = protowire.VarintType
	default:
		return c, fmt.Errorf("%s: kind %s has no canonical encoding", f.Desc.FullName(), f.Desc.Kind())
	}
	if f.Desc.IsPacked() {
		wireType = protowire.BytesType
	}
	c.Tag = protowire.EncodeTag(f.Desc.Number(), wireType)
	return c, nil
}

// Key and Value return the fields of a map's entry.
func (c fieldCode) Key() (fieldCode, error)   { return newFieldCode(c.Message.Fields[0]) }
func (c fieldCode) Value() (fieldCode, error) { return newFieldCode(c.Message.Fields[1]) }

// Var names the variable that holds one value of the field.
func (c fieldCode) Var() string {
	if c.Parent.Desc.IsMapEntry() && c.Desc.Name() == "key" {
		return "k"
	}
	return "v"
}

// InOneof reports whether the field is a member of a declared oneof.
func (c fieldCode) InOneof() bool { return c.Oneof != nil && !c.Oneof.Desc.IsSynthetic() }

// IsPointer reports whether the field is a pointer to a scalar.
func (c fieldCode) IsPointer() bool {
	return c.Desc.HasOptionalKeyword() && c.Codec != "Message" && c.Codec != "Bytes"
}
