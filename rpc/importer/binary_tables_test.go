package importer

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/binarytable"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func tableFixture(t *testing.T, name string) string {
	t.Helper()
	content, err := os.ReadFile("testdata/tables/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// rowsAndNotes refuses a row that has an id and no input.
func rowsAndNotes(t *testing.T, content string) (lines []string, err error) {
	options := RowOptions{Columns: []string{"input", "expected_output", "id"}, Note: func(text string) { lines = append(lines, text) }}
	err = ReadRows(t.Context(), tableSource(content), options, func(r Row) error {
		if r.Values["id"] != nil && r.Values["input"] == nil {
			return errors.New("no input")
		}
		lines = append(lines, r.Where+" "+message.JSONText(r.Values))
		return nil
	})
	return lines, err
}

func TestWorkbooksAndParquetKeepTheirValues(t *testing.T) {
	const uncalculated = `sheet %q: formulas without a saved result, such as %s, are read as empty; ` +
		`recalculate and save the file in a spreadsheet program`
	for name, want := range map[string][]string{
		"cases.xlsx": {
			`sheet "Read me" has other columns than "Cases", and was not read; save it as a file of its own to read it`,
			fmt.Sprintf(uncalculated, "Cases", "C14"),
			`sheet "Old" is hidden, and was not read`,
			`sheet "Cases", row 4 {"expected_output":" \"東京\",\n007","input":"text"}`,
			`sheet "Cases", row 5 {"expected_output":"2025-03-04","input":"date"}`,
			`sheet "Cases", row 6 {"expected_output":"2025-03-04 09:30:15","input":"timestamp"}`,
			`sheet "Cases", row 7 {"expected_output":"09:30","input":"time"}`,
			`sheet "Cases", row 8 {"expected_output":"1234.567","input":"amount"}`,
			`sheet "Cases", row 9 {"expected_output":"123456789012345","input":"order"}`,
			`sheet "Cases", row 10 {"expected_output":"0.3","input":"fraction"}`,
			`sheet "Cases", row 11 {"expected_output":"15%","input":"share"}`,
			`sheet "Cases", row 12 {"expected_output":"01067","input":"postcode"}`,
			`sheet "Cases", row 13 {"expected_output":"TRUE","input":"boolean"}`,
			`sheet "Cases", row 14 {"input":"formula"}`,
			`sheet "Cases", row 15: the last row looks like a total, and was left out`,
			`sheet "More", row 2 {"expected_output":"yes","input":"More"}`,
		},
		"chats.xlsx": {
			fmt.Sprintf(uncalculated, "Sheet1", "D2"),
			`sheet "Sheet1", row 2 {"Created At":"2025-03-04 09:30:15","Prompt":"Where?","Response":"Here"}`,
		},
		"chats.parquet": {
			`row 1 {"created_at":"2025-03-04T09:30:15Z","messages":[{"content":"Where?","role":"user"},` +
				`{"content":"Here","name":"bot","role":"assistant"}]}`,
		},
		"types.parquet": {
			`row 1 {"at":"2025-03-04T09:30:15Z","count":18446744073709551615,"day":"2025-03-04","input":"a",` +
				`"lists":[[1,null],[],null,[-2]],"pairs":{"k":["v","w"],"l":[]},"price":-12.50,"share":0.1}`,
			`row 2 {"count":0,"input":"b","lists":[],"local":"2025-03-04T09:30:15","pairs":{},"price":0.05}`,
			`row 3 {"input":"c"}`,
		},
	} {
		got, err := rowsAndNotes(t, tableFixture(t, name))
		if diff := cmp.Diff(want, got); diff != "" || err != nil {
			t.Errorf("%s: %v (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestAnUnreadableTableNamesTheCause(t *testing.T) {
	workbook := tableFixture(t, "chats.xlsx")
	inSheet := strings.Index(workbook, "sheet1.xml") + 100
	for _, c := range []struct{ content, want string }{
		{workbook[:len(workbook)/2], "cannot be read as an .xlsx workbook"},
		{workbook[:inSheet] + "damage" + workbook[inSheet+6:], "cannot be read as an .xlsx workbook"},
		{tableFixture(t, "types.parquet")[:500], "cannot be read as Parquet"},
		{tableFixture(t, "large.parquet"), "128 MiB"},
		{string(declaring(t, 1, binarytable.MaxBytes+1)), "128 MiB"},
		{string(zipOf(t, "word/document.xml", "x")), "another kind of document"},
		{compoundMagic, "without a password"},
		{"Frage\nWo?\n", `needs a column such as "input"`},
		{"id,input\n1,a\nTotal,\n2,b\n", "line 3: no input"},
	} {
		if _, err := rowsAndNotes(t, c.content); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.20q: got %v, want %s", c.content, err, c.want)
		}
	}
}

func TestOnlyNamedBinaryTablesAreImported(t *testing.T) {
	for path, want := range map[string]int{"chats.xlsx": 1, "chats.parquet": 1, ".": 0} {
		sources, done, err := Sources([]string{"testdata/tables/" + path}, nil)
		if err != nil {
			t.Fatal(err)
		}
		sessions := 0
		_, err = Import(t.Context(), nil, sources, Options{DryRun: true, Session: func(string) { sessions++ }})
		if sessions != want || errors.Is(err, errParquet) != (want == 0) {
			t.Errorf("%s: got %d sessions and %v, want %d", path, sessions, err, want)
		}
		if err := done(); err != nil {
			t.Error(err)
		}
	}
}

func TestAnImportNotesATotalAndAMissingColumn(t *testing.T) {
	for text, want := range map[string]string{
		"prompt,response\na,b\nTotal,1\n": "looks like a total",
		"prompt,Antwort\na,b\n":           "NAME=response",
		"Frage,answer\na,b\n":             "NAME=prompt",
		"Wer,text\nuser,b\n":              "NAME=role",
		"role,Inhalt\nuser,b\n":           "NAME=content",
		"Frage,Antwort\na,b\n":            `"prompt" and "response"`,
	} {
		notes := ""
		_, err := Import(t.Context(), nil, []Source{textSource("a.csv", text)}, Options{DryRun: true, Note: func(n Note) { notes += n.Reason }})
		if !strings.Contains(notes, want) {
			t.Errorf("%q: got %q and %v, want %s", text, notes, err, want)
		}
	}
}
