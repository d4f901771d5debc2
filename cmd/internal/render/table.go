package render

import (
	"fmt"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// MaxCellWidth is the default limit on the width of a table cell, in columns.
const MaxCellWidth = 60

// Table formats a table with a heading. Cells are sanitized and truncated to MaxCellWidth.
func Table(heading []string, rows [][]string) string {
	return TableWithCellWidth(heading, rows, MaxCellWidth)
}

// TableWithCellWidth is like Table with another limit on the width of a cell.
func TableWithCellWidth(heading []string, rows [][]string, maxWidth int) string {
	t := table.NewWriter()
	style := table.StyleLight
	style.Options = table.OptionsNoBordersAndSeparators
	style.Format.Header = text.FormatUpper
	style.Box.PaddingLeft = ""
	style.Box.PaddingRight = "  "
	t.SetStyle(style)
	t.AppendHeader(tableRow(heading, maxWidth))
	for _, r := range rows {
		t.AppendRow(tableRow(r, maxWidth))
	}
	lines := strings.Split(t.Render(), "\n")
	for i, l := range lines {
		lines[i] = strings.TrimRight(l, " ")
	}
	return strings.Join(lines, "\n")
}

func tableRow(cells []string, maxWidth int) table.Row {
	row := make(table.Row, len(cells))
	for i, c := range cells {
		row[i] = Truncate(oneLine(c), maxWidth)
	}
	return row
}

// Fields formats alternating names and values as an aligned list. It omits empty values and keeps line breaks.
func Fields(pairs ...string) string {
	width := 0
	// #nosec G602 -- callers list names and values in pairs
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			width = max(width, DisplayWidth(pairs[i]))
		}
	}
	var b strings.Builder
	// #nosec G602 -- callers list names and values in pairs
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] == "" {
			continue
		}
		name := pairs[i]
		for _, line := range sanitizeLines(pairs[i+1]) {
			b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s  %s", width, name, line), " ") + "\n")
			name = ""
		}
	}
	return b.String()
}
