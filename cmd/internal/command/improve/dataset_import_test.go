package improve

import (
	"io"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func TestARowThatOverwritesAnotherGetsAWarning(t *testing.T) {
	for rows, want := range map[string]string{
		"a,One?\nb,Two?\n":                 "",
		"a,One?\na,One?\n":                 "",
		"a,One?\nb,Two?\na,Six?\nb,Ten?\n": `warning: 2 rows overwrite an earlier row with the same id, first "a" in line 4` + "\n",
	} {
		var stderr strings.Builder
		c := cli.InProcess(nil, io.Discard, io.Discard)
		c.Stderr = &stderr
		open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("id,input\n" + rows)), nil }
		file := ItemFile{Source: importer.Source{Name: "cases.csv", Open: open}, MaxBytes: 1000, MaxRows: 10}
		if _, err := readItems(t.Context(), c, "d", file); err != nil || stderr.String() != want {
			t.Errorf("%q: got %q (%v), want %q", rows, stderr.String(), err, want)
		}
	}
}

func TestAMaskDoesNotOverwriteStoredMetadata(t *testing.T) {
	stored := &pb.DatasetItem{Json: &pb.DatasetItemJson{Input: `"Q"`, Metadata: `{"topic":"login","password":"stored"}`}}
	for content, wantChange := range map[string]bool{
		`{"id":"a","input":"Q","metadata":{"topic":"login","password":"stored"}}`: false,
		`{"id":"a","input":"Q","topic":"login","password":"stored"}`:              false,
		`{"id":"a","input":"Q","metadata":{"topic":"other","password":"stored"}}`: true,
	} {
		open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }
		file := ItemFile{Source: importer.Source{Name: "cases", Open: open}, MaxBytes: 1000, MaxRows: 10}
		rows, err := readItems(t.Context(), cli.InProcess(nil, io.Discard, io.Discard), "d", file)
		if err != nil {
			t.Fatal(err)
		}
		m := &merge{stored: map[string]*itemState{"a": stateOf(stored)}}
		if changes := m.reduce(rows[0]); changes != wantChange {
			t.Errorf("%s: changes the item: got %t, want %t", content, changes, wantChange)
		}
	}
}

func TestAFileHasOneColumnOfExpectedOutputs(t *testing.T) {
	const chat = `"[{""role"":""user"",""content"":""q""},{""role"":""assistant"",""content"":""app""}]"`
	for content, want := range map[string]string{
		"question,answer,ground_truth\nq,app,truth\nr,app,\n":            `"truth"|`,
		"question,answer,ground_truth\nq,app,\n":                         "",
		"question,answer,Reference Answer (v2)\nq,app,\nr,app,truth\n":   `|"truth"`,
		"question,reference,goldenOutput,output\nq,T-1,truth,app\n":      `"truth"`,
		"question,refined_answer,answer\nq,app,truth\n":                  `"truth"`,
		"text,target,correct-response\nq,French,truth\n":                 `"truth"`,
		"messages,expected\n" + chat + ",\n":                             "",
		`{"input":"q","answer":"app"}` + "\n" + `{"input":"r","gold":1}`: "|1",
	} {
		open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(content)), nil }
		file := ItemFile{Source: importer.Source{Name: "cases", Open: open}, MaxBytes: 1000, MaxRows: 10}
		if !strings.HasPrefix(content, "{") {
			file.Source.Name += ".csv"
		}
		items, err := readItems(t.Context(), cli.InProcess(nil, io.Discard, io.Discard), "d", file)
		var got []string
		for _, item := range items {
			got = append(got, item.Json.ExpectedOutput)
		}
		if err != nil || strings.Join(got, "|") != want {
			t.Errorf("%q: got %q (%v), want %q", content, got, err, want)
		}
	}
}
