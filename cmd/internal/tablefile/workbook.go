package tablefile

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/xuri/excelize/v2"
)

const (
	sheetName   = "Sheet1"
	columnWidth = 36
	// textFormat is the number format "@", with which an edited cell becomes neither a number nor a formula.
	textFormat = 49
	// maxCells bounds a workbook, which is built in memory.
	maxCells = 1_000_000
)

// UnsafeInCell matches what XML forbids, and what spreadsheet programs change or read as an escape.
var UnsafeInCell = regexp.MustCompile(`[\x00-\x08\x0b-\x1f\x{FDD0}\x{FFFE}\x{FFFF}]|_x[[:xdigit:]]{4}`)

func cellLength(text string) int { return len(utf16.Encode([]rune(text))) }

// FitsCell reports whether a text is short enough for a cell.
func FitsCell(text string) bool { return cellLength(text) <= excelize.TotalCellChars }

// ReadableCell returns a text for people to read in a cell. It replaces what a cell cannot hold, and cuts a text that is too long.
func ReadableCell(text string) string {
	text = UnsafeInCell.ReplaceAllStringFunc(strings.ReplaceAll(text, "\r", ""), func(match string) string {
		_, size := utf8.DecodeRuneInString(match)
		return " " + match[size:]
	})
	if FitsCell(text) {
		return text
	}
	return string([]rune(text)[:excelize.TotalCellChars/2]) + "…" // a rune may count twice
}

// WriteWorkbook writes an .xlsx file whose cells are all text, and must not match [UnsafeInCell]. It writes nothing if one
// is too long. The error then names the row by its first column.
func WriteWorkbook(w io.Writer, columns []string, rows []map[string]string) (err error) {
	if len(columns)*len(rows) > maxCells {
		return fmt.Errorf("the sheet would have more than %d cells", maxCells)
	}
	file := excelize.NewFile()
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := writeHeader(file, columns); err != nil {
		return err
	}
	for y, row := range rows {
		for x, column := range columns {
			length := cellLength(row[column])
			if length == 0 {
				continue
			}
			if length > excelize.TotalCellChars {
				return fmt.Errorf("the %s of %q has %d characters, and a cell holds %d", column, row[columns[0]], length, excelize.TotalCellChars)
			}
			cell, _ := excelize.CoordinatesToCellName(x+1, y+2) // SetCellStr refuses an invalid name
			if err := file.SetCellStr(sheetName, cell, row[column]); err != nil {
				return err
			}
		}
	}
	return file.Write(w)
}

// writeHeader formats the columns, and freezes their names in the first row.
func writeHeader(file *excelize.File, columns []string) error {
	style, err := file.NewStyle(&excelize.Style{NumFmt: textFormat, Alignment: &excelize.Alignment{Vertical: "top", WrapText: true}})
	if err != nil {
		return err
	}
	last, _ := excelize.ColumnNumberToName(len(columns)) // SetColStyle refuses an invalid name
	return errors.Join(
		file.SetColStyle(sheetName, "A:"+last, style),
		file.SetColWidth(sheetName, "A", last, columnWidth),
		file.SetPanes(sheetName, &excelize.Panes{Freeze: true, YSplit: 1, TopLeftCell: "A2", ActivePane: "bottomLeft"}),
		file.SetSheetRow(sheetName, "A1", &columns),
	)
}
