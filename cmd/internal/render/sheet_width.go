package render

// This file fits a sheet into the width of a terminal.

import "slices"

const (
	// columnGap is the space between two columns of a table.
	columnGap = 2
	// minCellWidth is the least that a column is shortened to.
	minCellWidth = 8
)

// columnWidths returns the width of each column, up to a limit.
func (s Sheet) columnWidths(limit int) []int {
	widths := make([]int, len(s.heading))
	for _, row := range append([][]string{s.heading}, s.rows...) {
		for i, cell := range row {
			widths[i] = max(widths[i], min(limit, DisplayWidth(oneLine(cell))))
		}
	}
	return widths
}

func lineWidth(widths []int) int {
	total := columnGap * (len(widths) - 1)
	for _, width := range widths {
		total += width
	}
	return total
}

// shortened returns a table whose widest columns are cut to fit. The first column identifies a row, and is cut last.
func (s Sheet) shortened(width int) string {
	widths := s.columnWidths(width)
	for _, columns := range [][]int{widths[1:], widths[:1]} {
		for lineWidth(widths) > width && slices.Max(columns) > minCellWidth {
			columns[slices.Index(columns, slices.Max(columns))]--
		}
	}
	return s.table(width, func(row []string) (cells []string) {
		for i, cell := range row {
			cells = append(cells, Truncate(oneLine(cell), widths[i]))
		}
		return cells
	})
}

// folded returns a table whose columns continue in further tables, each of which repeats the first column.
func (s Sheet) folded(width int) string {
	cellWidth := max(minCellWidth, (width-columnGap)/2)
	widths := s.columnWidths(cellWidth)
	var tables []string
	for start := 1; start < len(widths); {
		end := start + 1
		for end < len(widths) && lineWidth(slices.Concat(widths[:1], widths[start:end+1])) <= width {
			end++
		}
		tables = append(tables, s.table(cellWidth, func(row []string) []string { return slices.Concat(row[:1], row[start:end]) }))
		start = end
	}
	return paragraphs(tables...)
}

// table formats the cells that a function returns for the heading and for each row.
func (s Sheet) table(cellWidth int, cells func(row []string) []string) string {
	var rows [][]string
	for _, row := range s.rows {
		rows = append(rows, cells(row))
	}
	return TableWithCellWidth(cells(s.heading), rows, cellWidth)
}
