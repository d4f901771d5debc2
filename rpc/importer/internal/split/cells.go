package split

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
)

// This file reads the cells in which databases and pandas write a missing value, a number or a list.

// InColumns reports whether a column has one of the names, in any spelling.
func InColumns(column string, names []string) bool {
	column = jsonvalue.PlainKey(column)
	return slices.ContainsFunc(names, func(name string) bool { return jsonvalue.PlainKey(name) == column })
}

// A columnKind says whether a column holds users' text, and whether an empty cell of it stays as null.
type columnKind struct{ text, content, nullable, count, duration, role bool }

func kindOfColumn(name string) columnKind {
	content := InColumns(name, conversation.ContentKeys) && !InColumns(name, []string{"parts", "message"})
	return columnKind{content: content, nullable: InColumns(name, conversation.AnswerKeys), role: name == "role",
		count:    jsonvalue.IsTokenCount(name) && strings.Contains(jsonvalue.PlainKey(name), "token"),
		duration: strings.HasSuffix(conversation.UsualKeys[jsonvalue.PlainKey(name)], "_ms"),
		text: !InColumns(name, []string{"parts"}) &&
			InColumns(name, slices.Concat(conversation.ContentKeys, conversation.PromptKeys, conversation.AnswerKeys, conversation.SystemKeys, []string{"context", "memory", "fact"}))}
}

// isAmbiguous recognizes a number whose only separator may be a decimal mark. A table with commas has decimal points.
func (s *rowSplitter) isAmbiguous(kind columnKind, cell string) bool {
	cell = strings.TrimSpace(cell)
	numeric := kind.count || kind.duration
	if !numeric || len(cell) > len("123,456") || !jsonvalue.GroupedNumber.MatchString(cell) {
		return false
	}
	mark := cell[len(cell)-4]
	isDecimalMark := mark == '.' || mark == ','
	mayBeDecimal := kind.duration || strings.HasSuffix(cell, "000")
	unclearInTable := s.table.comma != ',' || mark == '.' && kind.count
	return isDecimalMark && mayBeDecimal && unclearInTable
}

// checkCell warns of a cell that may not be read as its author meant it.
func (s *rowSplitter) checkCell(column int, cell, where string) {
	kind := s.kinds[column]
	name := s.table.Columns[column]
	doubt := ""
	switch {
	case !kind.count && !kind.duration, strings.TrimSpace(cell) == "", conversation.IsNullWord(cell),
		strings.ContainsAny(cell[:1], "{["):
		return
	case jsonvalue.Fields{name: jsonvalue.Quote(cell)}.Number(name) == nil:
		doubt = "is not a number, and is not used"
	case s.isAmbiguous(kind, cell):
		doubt = fmt.Sprintf("is ambiguous, and is read as %d; save such numbers without a thousands separator",
			jsonvalue.Fields{name: jsonvalue.Quote(cell)}.Whole(name))
	default:
		return
	}
	text := fmt.Sprintf("%q in the column %q %s", records.CutLong(cell), records.CutLong(name), doubt)
	s.table.Warn(name, where, text)
}

// readCells empties the cells of a row that stand for no value, and rewrites Python literals as JSON. In a column of text,
// a word such as NULL is no value only if the table has used it in another column.
func (s *rowSplitter) readCells(record []string, where string) {
	if s.kinds == nil {
		s.nulls = map[string]bool{`\N`: true}
		for _, name := range s.table.Columns {
			s.kinds = append(s.kinds, kindOfColumn(s.Source.Columns.Name(name)))
		}
		s.keepEmptyMemories()
	}
	for i, cell := range record {
		if !s.kinds[i].text && conversation.IsNullWord(cell) {
			s.nulls[cell] = true
		}
	}
	for i, cell := range record {
		kind := s.kinds[i]
		s.checkCell(i, cell, where)
		if kind.text && cell != "null" && conversation.IsNullWord(cell) {
			s.NullText = cmp.Or(s.NullText, where)
		}
		if s.nulls[cell] && (!kind.text || cell != "null") {
			record[i] = ""
		} else if !kind.content && (strings.HasPrefix(cell, "[{'") || strings.HasPrefix(cell, "{'")) {
			if raw, ok := python.ParseRepr(cell); ok && (!kind.text || holdsMessages(raw)) {
				record[i] = string(raw)
			}
		}
	}
}

// keepEmptyMemories keeps the row of an empty memory from being read as a message, because it has a role.
func (s *rowSplitter) keepEmptyMemories() {
	at := slices.IndexFunc(s.table.Columns, func(name string) bool { return s.Source.Columns.Name(name) == "memory" })
	hasRole := slices.ContainsFunc(s.kinds, func(k columnKind) bool { return k.role })
	hasContent := slices.ContainsFunc(s.kinds, func(k columnKind) bool { return k.content })
	if at >= 0 && hasRole && !hasContent {
		s.kinds[at].nullable = true
	}
}

// holdsMessages recognizes a response body or an object with a list of messages.
func holdsMessages(raw []byte) bool {
	return conversation.IsBody(raw, 0) || conversation.HasMessageList(jsonvalue.FieldsIn(string(raw)))
}
