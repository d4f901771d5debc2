package clitest

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

const (
	casesAsSheet = "download/items?dataset=cases&format=xlsx&anyway=1"
	casesAsLines = "download/items?dataset=cases&format=jsonl&anyway=1"
)

func TestSheetUploadedUnchangedCreatesNoVersion(t *testing.T) {
	u, _ := startForms(t)
	u.api("datasets/cases/items", `{"calls":{},"expect_answers":true}`).want(200, `"added":1`)
	u.upload("a.jsonl", `{"id":"007","input":"=1+1","expected":"1.10","metadata":{"z":"NULL","a":7,"Question":"q","a,b":null,"e":""}}
{"id":" a\u0001","input":{"b": 9007199254740993, "a": "_x0041_x0042_"},"expected":4,"metadata":"text"}
{"input":" a\r\nb\uffff","expected":"","variables":{"z": [1]},"metadata":{}}
{"input":"{\"a\":1}","expected":" \u00e9\n\t<😀> ","source_trace_id":"t","source_span_id":"s"}
{"id":"empty","metadata":{"a":1}}
{"id":"full","input":"`+strings.Repeat("я", 32767)+`"}`).want(200, "8 items")
	u.upload("a.csv", "phrase,language,expected\nHi,,question\nBye,French,Salut\n", "dataset", "table").want(200, "2 items")
	const all = "dataset-items?as_json=true&include_archived=true"
	before := u.api(all, "").want(200).text
	for _, name := range []string{"cases", "table"} {
		sheet := u.open("download/items?format=xlsx&anyway=1&dataset=" + name).want(200).text
		u.upload("a.xlsx", sheet, "dataset", name).want(200)
		u.upload("a.xlsx", sheet, "dataset", name, "replace", "1").want(200, "0 archived, 0 restored, 0 kept")
	}
	u.api(all, "").want(200, before)

	sheet := u.open(casesAsSheet).text
	u.submit("datasets/cases/delete").want(200)
	u.upload("a.xlsx", sheet).want(200, "8 items")
	u.open(casesAsLines).want(200, `"id":"007","input":"=1+1","expected_output":"1.10"`, `{"b":9007199254740993,`, `"expected_output":4`,
		`{"Question":"q","a":7,"a,b":null,"e":"","z":"NULL"}`, `"source_response_id"`, `"source_span_id":"s"`)

	u.upload("a.csv", "input,json_columns\n{,input\n").want(400, "line 2", "not valid JSON")
	u.upload("a.csv", "input,json_columns\n4,inptu\n").want(200, "inptu", "is not a column")
	u.upload("a.csv", "id,input,expected\nlong,q,"+strings.Repeat("😀", 16384)).want(200)
	u.open(casesAsSheet).want(400, "long", "32768 characters", "JSONL")
}

func TestSheetReplacesItems(t *testing.T) {
	u, _ := startForms(t)
	u.api("datasets/cases/items", `{"calls":{}}`).want(200, `"added":1`)
	const first, second = "input,expected\nReturn?,14 days\n", "input,expected\nReturn?,30 days\n"
	u.upload("a.csv", first).want(200, "3 items")
	u.upload("a.csv", second).want(200, "4 items", "stay beside it: 1", "would archive: 2")

	u.api("tenants", `{"name":"acme"}`).want(200)
	u.withRole("default", "reader").upload("a.csv", second, "replace", "1").want(403)
	stranger := u.withRole("acme", "admin")
	stranger.open(casesAsSheet).want(404)
	for _, name := range []string{"cases", u.api("datasets/cases", "").find(`"id":"(.*?)"`)} {
		stranger.upload("a.csv", second, "dataset", name, "replace", "1").want(200, "0 archived", "1 item")
	}
	u.upload("a.csv", "id,input\none,q\n..,refused\n", "replace", "1").want(400, "stopped at line 3")
	u.api("datasets/cases", "").want(200, `"item_count":4`)

	u.upload("a.csv", second, "replace", "1").want(200, "2 items", "2 archived, 0 restored, 1 kept")
	u.upload("a.csv", first).want(200, "2 items", "stay archived")
	u.upload("a.csv", first, "replace", "1").want(200, "1 archived, 1 restored")
	u.open(casesAsLines).want(200, "14 days", "=1+1")

	const emptied = "id,input,Soll\none,q,\ntwo,r,b\n"
	u.upload("a.csv", emptied, "expected_output", "Soll").want(200, "clears them: 1")
	u.upload("a.csv", "id,input\none,q\n", "replace", "1").want(200)
	u.open(casesAsLines).want(200, `{"id":"one","input":"q","expected_output":"a"}`)
	u.upload("a.csv", emptied, "expected_output", "Soll", "replace", "1").want(200)
	u.open(casesAsLines).want(200, `{"id":"one","input":"q"}`)
}

func TestSheetsShareIDsAndFillVariables(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const table = "id,phrase,user_id,expected\n1,Hi,ada,Salut\n2,Bye,,Adieu\n"
	for _, step := range []struct{ input, args, want string }{
		{"id,input\n1,a\n2,b\n", "dataset import first -", "2"},
		{table, "dataset import first -", `item "1" has an input`},
		{table, "dataset import second -", "another dataset has theirs: 2"},
		{"", "dataset export first --format items", `{"id":"1","input":"a"}`},
		{"", "dataset delete first", "deleted"},
		{table, "dataset import second - --replace", "0 archived"},
		{"", "dataset import second - --replace", "has no rows"},
		{"", "dataset export second --format items", `"metadata":{"phrase":"Bye"},"variables":{"phrase":"Bye","user_id":""}`},
		{"", "dataset export second --format xlsx", "xl/workbook.xml"},
		{"", "erase subject user_id=ada", "done"},
		{"", "dataset list -o json", `"item_count": 1`},
		{"input,topic\n,shop\n", "dataset import bad -", "line 2: needs"},
		{`{"inptu":1}` + "\n" + `{"input":2}`, "dataset import bad -", "line 1: needs"},
	} {
		r := execute(t, step.input, append(strings.Fields(step.args), "--address", s.api)...)
		if !strings.Contains(r.out+r.err, step.want) {
			t.Errorf("%s: got %+v, want %q", step.args, r, step.want)
		}
	}
}

func TestSheetShowsAnAgentsQuestionsAndKeepsLongInputs(t *testing.T) {
	const question, note = "last user message (read only)", "(left out: too long for a cell)"
	u, _ := startForms(t)
	long := strings.Repeat("😀", 16384)
	u.api("calls", `{"call_id":"agent","output":"No.","input":[{"role":"user","content":"Hello"},{"role":"assistant","content":"Yes?"},
		{"role":"user","content":"=cello()\r\n_x0041_"},{"role":"assistant","tool_calls":[{"id":"c","type":"function","function":{"name":"f","arguments":"{}"}}]},
		{"role":"tool","tool_call_id":"c","content":"`+long+`"}]}`).want(200)
	u.api("dataset-items", `{"dataset":"cases","id":"agent","source_response_id":"agent","variables":{"history":"`+long+`"}}`).want(200)
	u.upload("a.jsonl", `{"id":"text","input":"`+long+`"}
{"id":"same as the note","input":"`+note+`","last user message":"mine"}
{"id":"short","input":[{"role":"system","content":"Rules."},{"role":"user","content":[{"type":"text","text":"A bag?"}]}]}`).want(200, "5 items")
	u.open("download/items?dataset=cases&format=xlsx").want(200, "are left out: 2", "Download anyway")

	sheet := u.open(casesAsSheet).want(200).text
	var rows []map[string]string
	source := importer.Source{Name: "a.xlsx", Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(sheet)), nil }}
	u.check(importer.ReadRows(t.Context(), source, importer.RowOptions{Columns: []string{"id", "input"}}, func(row importer.Row) error {
		cells := map[string]string{}
		rows = append(rows, cells)
		return json.Unmarshal(row.JSON, &cells)
	}))
	for i, want := range [][]string{
		{"one", "q", "q"}, {"agent", "=cello()\n x0041_", note}, {"text", long[4:] + "…", note},
		{"same as the note", note, `"` + note + `"`}, {"short", "A bag?"},
	} {
		if got := []string{rows[i]["id"], rows[i][question], rows[i]["input"]}; !slices.Equal(got[:len(want)], want) {
			t.Errorf("row %d is %.60q, want %.60q", i, got, want)
		}
	}

	const all = "dataset-items?as_json=true&include_archived=true"
	before := u.api(all, "").want(200, `lastusermessage\":\"mine`).text
	u.upload("a.xlsx", sheet, "replace", "1").want(200, "0 archived")
	if text := u.upload("a.xlsx", sheet).want(200).text; strings.Contains(text, "was ignored") || strings.Contains(text, "is now text") {
		t.Errorf("an unchanged sheet got a note: %s", text)
	}
	u.upload("a.xlsx", sheet, "dataset", "new").want(400, "row 3", "has no item with the row", "deleted or erased")
	u.api("datasets/new", "").want(404)
	u.api("datasets", `{"name":"other"}`).want(200)
	u.upload("a.xlsx", sheet, "dataset", "other").want(400, "has no item with the row")
	u.upload("a.csv", "input,expected\n"+note+",a\n").want(400, "has no item with the row")
	u.api(all, "").want(200, before)

	edited := fmt.Sprintf("id,%s,input,expected_output,variables,json_columns\nagent,ignored,%s,Yes.,%s,input\n",
		question, rows[1]["input"], rows[1]["variables"])
	u.upload("a.csv", "id,input\nshort,\""+strings.ReplaceAll(rows[4]["input"], `"`, `""`)+"\"\n").want(200, "is now text", "name it: 1")
	u.upload("a.csv", edited, "replace", "1").want(200, "and was ignored: 1")
	lines := u.open(casesAsLines).want(200, `"expected_output":"Yes."`, `"content":"`+long, fmt.Sprintf(`"variables":{"history":"%s"}`, long))
	if strings.Contains(lines.text, "ignored") {
		t.Error("the column of questions was stored")
	}
	u.submit("datasets/cases/delete").want(200)
	u.upload("a.csv", "input\nq\n").want(200)
	u.upload("a.xlsx", sheet).want(400, "has no item with the row")
}
