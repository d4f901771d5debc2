package improve

// This file lays out items as a sheet that an import reads back without a change.

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/tablefile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

const (
	// marksColumn lists the cells of its row that hold JSON instead of text.
	marksColumn = "json_columns"
	// questionColumn shows what a conversation asks. An import ignores it.
	questionColumn = "last user message (read only)"
	// leftOut stands for an input or variables that exceed a cell. It is no JSON, so no stored value equals it.
	leftOut          = "(left out: too long for a cell)"
	maxSheetBytes    = 32 << 20
	maxMemberColumns = 50
	sheetAlternative = "export JSONL instead (--format items)"
)

var (
	plainHeader       = regexp.MustCompile(`^\pL([\pL\pN_. -]{0,60}[\pL\pN])?$`)
	withoutSeparators = strings.NewReplacer("_", "", ".", "", " ", "", "-", "")
)

// membersOf returns nil for any value but an object.
func membersOf(value string) (members map[string]json.RawMessage) {
	_ = json.Unmarshal([]byte(value), &members)
	return members
}

// jsonCell returns compact JSON, with escapes for what a cell would not preserve.
func jsonCell(value string) string {
	if value == "" || value == leftOut {
		return value
	}
	return tablefile.UnsafeInCell.ReplaceAllStringFunc(render.CompactJSON(json.RawMessage(value)), func(match string) string {
		first, size := utf8.DecodeRuneInString(match)
		return fmt.Sprintf(`\u%04x%s`, first, match[size:])
	})
}

// cellOf returns a string as text if a cell preserves it, and any other value as JSON.
func cellOf(value string) (cell string, isJSON bool) {
	var text string
	_ = json.Unmarshal([]byte(value), &text) // it stays empty for other values
	if trimmed := strings.TrimSpace(text); trimmed == "" || trimmed == leftOut || tablefile.UnsafeInCell.MatchString(text) {
		return jsonCell(value), value != ""
	}
	return text, false
}

// isLeftOut reports whether a cell stands for a stored value that the sheet could not hold.
func (r itemRow) isLeftOut(column string) bool {
	mayBe := r.FromCSV && (column == "input" || column == "variables")
	return mayBe && strings.TrimSpace(textOf(r.Values[column])) == leftOut
}

// decodeMarked replaces the text of each marked cell with the value that it holds. It adds marks that name no column to unknown.
func (r itemRow) decodeMarked(unknown map[string]bool) error {
	if !r.FromCSV {
		return nil
	}
	for name := range strings.SplitSeq(textOf(r.take(marksColumn)), ",") {
		name = strings.TrimSpace(name)
		if name != "" && !slices.Contains(r.Header, name) {
			unknown[name] = true
		}
		if r.Values[name] == nil || r.isLeftOut(name) || textOf(r.Values[name]) == importer.MaskedCredential {
			continue
		}
		r.Values[name] = []byte(textOf(r.Values[name]))
		if !json.Valid(r.Values[name]) {
			return fmt.Errorf("%.80q is not valid JSON; correct it, or remove its name from the cell %q to store it as text", name, marksColumn)
		}
	}
	return nil
}

// memberColumns returns the keys of the metadata that get their own columns: those that an import reads back as metadata.
func memberColumns(keys map[string]json.RawMessage) []string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(keys)), func(name string) bool {
		plain := strings.ToLower(withoutSeparators.Replace(name))
		hasMeaning := slices.ContainsFunc(itemColumns, func(column string) bool { return withoutSeparators.Replace(column) == plain })
		isPlain := plainHeader.MatchString(name) && !tablefile.UnsafeInCell.MatchString(name)
		return hasMeaning || isNamedReference(name) || !isPlain
	})
	return names[:min(len(names), maxMemberColumns)]
}

// variableColumns returns the columns of items that are a table of variables, and otherwise none.
func variableColumns(items []*pb.DatasetItem) (columns []string) {
	for i, item := range items {
		if i == 0 {
			columns = memberColumns(membersOf(item.Json.Variables))
		}
		cells := membersOf(item.Json.Metadata)
		maps.DeleteFunc(cells, func(name string, _ json.RawMessage) bool { return !slices.Contains(columns, name) })
		isRow := item.Json.Input == "" && len(cells) > 0
		if !isRow || membersDigest(asVariables(cells, columns)) != membersDigest(item.Json.Variables) {
			return nil
		}
	}
	return columns
}

// sheetRow returns the cells of an item by column. members are the keys of the metadata that have columns.
func sheetRow(item *pb.DatasetItem, members []string) map[string]string {
	values := map[string]string{"input": item.Json.Input, "expected_output": item.Json.ExpectedOutput}
	for column, id := range map[string]string{
		"id": item.Id, "source_response_id": item.SourceResponseId, "source_trace_id": item.SourceTraceId, "source_span_id": item.SourceSpanId,
	} {
		if id != "" {
			values[column] = render.CompactJSON(id)
		}
	}
	row := map[string]string{"variables": jsonCell(item.Json.Variables), "metadata": jsonCell(item.Json.Metadata)}
	metadata := membersOf(item.Json.Metadata)
	if len(metadata) > 0 && hasCase(item) {
		for _, name := range members {
			values[name] = string(metadata[name])
			delete(metadata, name)
		}
		row["metadata"] = ""
		if len(metadata) > 0 {
			row["metadata"] = jsonCell(render.CompactJSON(metadata))
		}
	}
	var marks []string
	for _, column := range slices.Sorted(maps.Keys(values)) {
		cell, isJSON := cellOf(values[column])
		row[column] = cell
		if isJSON {
			marks = append(marks, column)
		}
	}
	row[marksColumn] = strings.Join(marks, ", ")
	return row
}

// metadataColumns leaves out the names of variables, because editing such a column would not change the variable.
func metadataColumns(items []*pb.DatasetItem) []string {
	keys := map[string]json.RawMessage{}
	variables := map[string]json.RawMessage{}
	for _, item := range items {
		maps.Copy(keys, membersOf(item.Json.Metadata))
		maps.Copy(variables, membersOf(item.Json.Variables))
	}
	maps.DeleteFunc(keys, func(name string, _ json.RawMessage) bool { return variables[name] != nil })
	return memberColumns(keys)
}

// questionCell needs an item that was read with its chat request.
func questionCell(item *pb.DatasetItem) string {
	return tablefile.ReadableCell(evaluate.LastUserMessage(item))
}

// A sheet collects the items of a workbook.
type sheet struct {
	items []*pb.DatasetItem
	size  int
	// questions is by the id of an item. They get a column if any is hard to find in its input.
	questions      map[string]string
	showsQuestions bool
	// shortened has the ids of the items with a value that is left out.
	shortened []string
}

// add takes an item that was read with its chat request, and removes what the sheet does not hold.
func (s *sheet) add(item *pb.DatasetItem) {
	question := questionCell(item)
	item.ChatRequest = nil
	values := item.Json
	input, isJSON := cellOf(values.Input)
	if !tablefile.FitsCell(input) {
		values.Input = leftOut
	}
	if values.Input != "" && !tablefile.FitsCell(jsonCell(values.Variables)) { // those of a collected call repeat its input
		values.Variables = leftOut
	}
	if values.Input == leftOut || values.Variables == leftOut {
		s.shortened = append(s.shortened, item.Id)
	}
	if question != "" && (isJSON || values.Input == leftOut) {
		s.showsQuestions = true
		s.size += len(question)
	}
	s.questions[item.Id] = question
	s.items = append(s.items, item)
	s.size += proto.Size(item)
}

func (s *sheet) write(c *cli.Call) error {
	members := variableColumns(s.items)
	columns := slices.Concat([]string{"id"}, members, []string{"expected_output"})
	if len(members) == 0 {
		members = metadataColumns(s.items)
		columns = slices.Concat([]string{"id", "input", "expected_output"}, members, []string{"variables"})
	}
	columns = append(columns, "metadata", marksColumn, "source_response_id", "source_trace_id", "source_span_id")
	if s.showsQuestions {
		columns = slices.Insert(columns, 1, questionColumn)
	}
	var rows []map[string]string
	for _, item := range s.items {
		row := sheetRow(item, members)
		row[questionColumn] = s.questions[item.Id]
		rows = append(rows, row)
	}
	if err := tablefile.WriteWorkbook(c.Stdout, columns, rows); err != nil {
		return cli.Usagef("cannot write .xlsx: %w; %s", err, sheetAlternative)
	}
	if len(s.shortened) > 0 {
		fmt.Fprintf(c.Stderr, "note: items whose input or variables are too long for a cell, and are left out: %d (first: %q); "+
			"importing their rows into this dataset keeps the stored values\n", len(s.shortened), s.shortened[0])
	}
	return nil
}
