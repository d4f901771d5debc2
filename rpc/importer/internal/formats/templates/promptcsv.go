package templates

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

// PromptCSV reads tables of prompt templates: CSV with the columns act (or title) and prompt. Each row is a template,
// whose variables are written as ${name} or ${name:default}.
type PromptCSV struct{}

// Claims reports whether the head begins an item of this format.
func (PromptCSV) Claims(h input.Head) input.Claim {
	_, ok := promptColumns(split.FindHeader(h.Text, h.Columns).Columns, h.Columns)
	return input.ClaimIf(ok)
}

// promptColumns returns the names of the columns, and whether they include those of a template table.
func promptColumns(record []string, stated *input.Columns) (names []string, ok bool) {
	for _, name := range record {
		names = append(names, strings.ToLower(strings.TrimSpace(stated.Name(name))))
	}
	return names, slices.Contains(names, "prompt") && (slices.Contains(names, "act") || slices.Contains(names, "title"))
}

// Read writes the records of the item to the builder.
func (PromptCSV) Read(it *input.Item, out *records.Builder) error {
	text := bufio.NewReaderSize(it.Text, input.HeadBytes)
	begin, _ := text.Peek(input.HeadBytes) // an error comes again with the first record
	rows := split.NewTable(text, split.FindHeader(begin, it.Source.Columns))
	columns, ok := promptColumns(rows.Columns, it.Source.Columns)
	if !ok {
		out.Problem("line 1", "has no columns act and prompt")
		return nil
	}
	if err := split.CheckEncoding(it.Source); err != nil {
		return err
	}
	for {
		record, where, err := rows.Next(out.Problem)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case slices.ContainsFunc(record, func(field string) bool { return !utf8.ValidString(field) }):
			return fmt.Errorf("%s: %s", where, split.NotUTF8)
		}
		readPromptRow(where, columns, record, out)
		if err := out.Release(); err != nil {
			return err
		}
	}
}

func readPromptRow(where string, columns, record []string, out *records.Builder) {
	spec := records.TemplateSpec{Where: where}
	for i, name := range columns {
		switch value := record[i]; {
		case name == "prompt" && spec.Text == "":
			spec.Text = value
		case (name == "act" || name == "title") && spec.Name == "":
			spec.Name = value
		case value != "":
			spec.Metadata = append(spec.Metadata, records.Entry(name, value))
		}
	}
	spec.Variables = out.Variables(where, placeholders(spec.Text))
	out.Template(spec)
}

// placeholders are the variables that a text has as ${name} or ${name:default}, each once, in their order. One that has
// a default anywhere is not required.
func placeholders(text string) []*pb.VariableSpec {
	var all []*pb.VariableSpec
	known := make(map[string]*pb.VariableSpec)
	for {
		var found bool
		_, text, found = strings.Cut(text, "${")
		if !found {
			return all
		}
		end := strings.IndexAny(text[:min(len(text), graph.MaxNameBytes+1)], "{}:$\n")
		if end < 1 || text[end] != ':' && text[end] != '}' {
			continue
		}
		name, standard := text[:end], (*string)(nil)
		if text[end] == ':' {
			value, _, closed := strings.Cut(text[end+1:], "}")
			if !closed {
				return all
			}
			standard = &value
			end += 1 + len(value)
		}
		text = text[end+1:]
		v := known[name]
		if v == nil {
			v = &pb.VariableSpec{Name: name, Required: true}
			known[name] = v
			all = append(all, v)
		}
		if v.DefaultValue == nil && standard != nil {
			v.DefaultValue, v.Required = standard, false
		}
	}
}
