package importer

import (
	"cmp"
	"slices"
	"strings"
)

// This file reads the cells in which databases and pandas write a missing value or a list.

// isNullWord recognizes what exports write for a missing value.
func isNullWord(cell string) bool {
	return slices.Contains([]string{"NULL", "null", `\N`, "NaN", "nan", "NaT", "<NA>"}, cell)
}

// inColumns reports whether a column has one of the names, in any spelling.
func inColumns(column string, names []string) bool {
	column = plainKey(column)
	return slices.ContainsFunc(names, func(name string) bool { return plainKey(name) == column })
}

// A columnKind says whether a column holds users' text, and whether that is an answer.
type columnKind struct{ text, content, answer bool }

func kindOfColumn(name string) columnKind {
	content := inColumns(name, contentKeys) && !inColumns(name, []string{"parts", "message"})
	return columnKind{content: content, answer: inColumns(name, answerKeys),
		text: !inColumns(name, []string{"parts"}) && inColumns(name, slices.Concat(contentKeys, promptKeys, answerKeys, systemKeys, []string{"context"}))}
}

// readCells empties the cells of a row that stand for no value, and rewrites Python literals as JSON. In a column of text,
// a word such as NULL is no value only if the table has used it in another column.
func (s *rowSplitter) readCells(record []string, where string) {
	if s.kinds == nil {
		s.nulls = map[string]bool{`\N`: true}
		for _, name := range s.table.columns {
			s.kinds = append(s.kinds, kindOfColumn(name))
		}
	}
	for i, cell := range record {
		if !s.kinds[i].text && isNullWord(cell) {
			s.nulls[cell] = true
		}
	}
	for i, cell := range record {
		kind := s.kinds[i]
		if kind.text && cell != "null" && isNullWord(cell) {
			s.nullText = cmp.Or(s.nullText, where)
		}
		if s.nulls[cell] && (!kind.text || cell != "null") {
			record[i] = ""
		} else if !kind.content && (strings.HasPrefix(cell, "[{'") || strings.HasPrefix(cell, "{'")) {
			p := &python{text: cell, printed: true}
			if raw, err := p.value(0); err == nil && p.next() == 0 && (!kind.text || isBody(raw, 0) || fieldsIn(string(raw)).hasMessageList()) {
				record[i] = string(raw)
			}
		}
	}
}
