package templates

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jinja"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// PromptSource reads promptsource's files: YAML with dataset, subset and, under templates, Jinja texts of the form
// "input ||| target". The text is kept unchanged, and its free names are its variables. Templates of one file that
// differ only in the wording of the input inherit from the first of them.
type PromptSource struct{}

// MaxTemplateFileBytes bounds a YAML file. Its nodes take up to a hundred times as much in memory.
const MaxTemplateFileBytes = 1 << 20

// Claims reports whether the head begins an item of this format.
func (PromptSource) Claims(h input.Head) input.Claim {
	text := append([]byte("\n"), h.Text...)
	return input.ClaimIf(bytes.Contains(text, []byte("\ndataset:")) && bytes.Contains(text, []byte("\ntemplates:")))
}

// Read writes the records of the item to the builder.
func (PromptSource) Read(it *input.Item, out *records.Builder) error {
	text, err := io.ReadAll(io.LimitReader(it.Text, MaxTemplateFileBytes+1))
	if err != nil {
		return err
	}
	if len(text) > MaxTemplateFileBytes {
		out.Problem("", "is larger than %d bytes, too large for a file of templates", MaxTemplateFileBytes)
		return nil
	}
	for documents := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		err := documents.Decode(&document)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			out.Problem("", "%s; nothing after it can be read", truncate.Bytes(err.Error(), 200))
			return nil
		}
		if len(document.Content) == 0 {
			continue
		}
		if err := readTemplateGroup(document.Content[0], out); err != nil {
			return err
		}
	}
}

// A templateGroup is a file that is being read.
type templateGroup struct {
	*records.Builder
	// aliased is the remaining budget, in bytes, for expanding aliases, which can be far larger than the file.
	aliased  int
	metadata []records.Pair
	// families are the first templates of each family.
	families map[string]*records.TemplateRef
}

func readTemplateGroup(root *yaml.Node, out *records.Builder) error {
	g := &templateGroup{Builder: out, aliased: MaxTemplateFileBytes, families: make(map[string]*records.TemplateRef)}
	f := g.members(root)
	templates := f.get("templates")
	if templates == nil || templates.Kind != yaml.MappingNode {
		out.Problem(lineOf(root), "has no templates")
		return nil
	}
	for _, member := range f {
		if member.key != "templates" {
			g.metadata = append(g.metadata, g.flatten(member.key, member.value)...)
		}
	}
	for _, member := range g.members(templates) {
		g.add(member.key, member.value)
		if err := out.Release(); err != nil {
			return err
		}
	}
	return nil
}

func lineOf(n *yaml.Node) string { return fmt.Sprintf("line %d", n.Line) }

// yamlFields are the members of a mapping, in order.
type yamlFields []yamlField

type yamlField struct {
	key   string
	value *yaml.Node
}

func (g *templateGroup) members(n *yaml.Node) yamlFields {
	if n.Kind != yaml.MappingNode {
		return nil
	}
	var all yamlFields
	for i := 0; i+1 < len(n.Content); i += 2 {
		all = append(all, yamlField{g.follow(n.Content[i]).Value, g.follow(n.Content[i+1])})
	}
	return all
}

// follow resolves an alias. It returns an empty node if the expansion exceeds the limit.
func (g *templateGroup) follow(n *yaml.Node) *yaml.Node {
	if n.Kind != yaml.AliasNode {
		return n
	}
	g.aliased -= weight(n.Alias, g.aliased)
	if g.aliased < 0 {
		g.Problem(lineOf(n), "the aliases of the file stand for more than %d bytes; this one is left out", MaxTemplateFileBytes)
		return &yaml.Node{Line: n.Line}
	}
	return n.Alias
}

// weight estimates the size of a node in bytes. It stops counting beyond most.
func weight(n *yaml.Node, most int) int {
	sum := len(n.Value) + 1
	for _, one := range n.Content {
		if sum > most {
			break
		}
		sum += weight(one, most-sum)
	}
	return sum
}

func (f yamlFields) get(key string) *yaml.Node {
	for _, one := range f {
		if one.key == key {
			return one.value
		}
	}
	return nil
}

// text is a member that is a scalar, as YAML reads it; numbers and the like keep their spelling.
func (f yamlFields) text(key string) (string, bool) { return scalar(f.get(key)) }

func scalar(n *yaml.Node) (string, bool) {
	if n == nil || n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		return "", false
	}
	return n.Value, true
}

func (g *templateGroup) add(key string, n *yaml.Node) {
	where := lineOf(n)
	f := g.members(n)
	text, ok := f.text("jinja")
	if !ok {
		g.Problem(where, "template %s has no jinja text", records.CutLong(key))
		return
	}
	spec := records.TemplateSpec{Where: where, ID: key, Name: key, Text: text, Metadata: slices.Clone(g.metadata)}
	if id, ok := f.text("id"); ok {
		spec.ID = id
	}
	_, kept := records.UUIDText(spec.ID)
	if name, ok := f.text("name"); ok && name != "" {
		spec.Name = name
	}
	for _, member := range f {
		isUsed := member.key == "jinja" || member.key == "name"
		isKeptID := member.key == "id" && kept
		if !isUsed && !isKeptID {
			spec.Metadata = append(spec.Metadata, g.flatten(member.key, member.value)...)
		}
	}
	choices, given := f.text("answer_choices")
	for _, name := range jinja.FreeNames(text) {
		v := &pb.VariableSpec{Name: name, Required: true}
		if name == "answer_choices" && given {
			v.DefaultValue, v.Required = proto.String(choices), false
		}
		spec.Variables = append(spec.Variables, v)
	}
	spec.Variables = g.Variables(where, spec.Variables)
	family := familyOf(spec, choices)
	spec.Parent = g.families[family]
	if told := g.Template(spec); told.OK && family != "" && spec.Parent == nil {
		g.families[family] = &records.TemplateRef{Ref: told.Ref}
	}
}

// familyOf returns the key shared by templates that differ only in wording: their target, choices and variables. A
// template without a target has no family.
func familyOf(spec records.TemplateSpec, choices string) string {
	i := strings.LastIndex(spec.Text, "|||")
	if i < 0 {
		return ""
	}
	names := make(map[string]bool)
	for _, v := range spec.Variables {
		names[v.Name] = true
	}
	key, err := json.Marshal([]any{strings.TrimSpace(spec.Text[i+3:]), choices, names})
	if err != nil {
		panic(err) // texts and names always marshal
	}
	return string(key)
}

// flatten converts a member to metadata pairs. The members of a mapping get dotted keys, and lists are kept as JSON.
// Deeper nesting is reported.
func (g *templateGroup) flatten(key string, n *yaml.Node) []records.Pair {
	if n.Kind != yaml.MappingNode {
		return g.leaf(key, n)
	}
	var pairs []records.Pair
	for _, one := range g.members(n) {
		pairs = append(pairs, g.leaf(key+"."+one.key, one.value)...)
	}
	return pairs
}

func (g *templateGroup) leaf(key string, n *yaml.Node) []records.Pair {
	switch n.Kind {
	case yaml.ScalarNode:
		if text, ok := scalar(n); ok && text != "" {
			return []records.Pair{records.Entry(key, text)}
		}
	case yaml.SequenceNode:
		return g.list(key, n)
	default:
		g.Problem(lineOf(n), "%s is nested too deep to keep", records.CutLong(key))
	}
	return nil
}

// list is a list of texts as JSON.
func (g *templateGroup) list(key string, n *yaml.Node) []records.Pair {
	list := []string{}
	for _, one := range n.Content {
		if text, ok := scalar(g.follow(one)); ok {
			list = append(list, text)
		}
	}
	if left := len(n.Content) - len(list); left > 0 {
		g.Problem(lineOf(n), "%s of %s %s left out", plural.Count(left, "element"), records.CutLong(key),
			plural.Choose(left, "is no text and is", "are no texts and are"))
	}
	value, err := json.Marshal(list)
	if err != nil {
		panic(err) // texts always marshal
	}
	return []records.Pair{records.Entry(key, string(value))}
}
