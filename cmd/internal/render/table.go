package render

import (
	"fmt"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// MaxCellWidth is how many columns one cell of a table may take.
const MaxCellWidth = 60

// Table draws a table with a heading. Cells are made printable and cut.
func Table(heading []string, rows [][]string) string {
	return TableWithCellWidth(heading, rows, MaxCellWidth)
}

// TableWithCellWidth draws a table whose cells are cut at so many columns.
func TableWithCellWidth(heading []string, rows [][]string, most int) string {
	t := table.NewWriter()
	style := table.StyleLight
	style.Options = table.OptionsNoBordersAndSeparators
	style.Format.Header = text.FormatUpper
	style.Box.PaddingLeft, style.Box.PaddingRight = "", "  "
	t.SetStyle(style)
	t.AppendHeader(tableRow(heading, most))
	for _, r := range rows {
		t.AppendRow(tableRow(r, most))
	}
	lines := strings.Split(t.Render(), "\n")
	for i, l := range lines {
		lines[i] = strings.TrimRight(l, " ")
	}
	return strings.Join(lines, "\n")
}

func tableRow(cells []string, most int) table.Row {
	row := make(table.Row, len(cells))
	for i, c := range cells {
		row[i] = Truncate(oneLine(c), most)
	}
	return row
}

// Fields draws names and values below each other, values of several lines as such; empty ones are left out.
func Fields(pairs ...string) string {
	width := 0
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			width = max(width, DisplayWidth(pairs[i]))
		}
	}
	var b strings.Builder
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
