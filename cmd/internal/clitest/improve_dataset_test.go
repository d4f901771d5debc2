package clitest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestDataset(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	run := func(input, args string, parts ...string) string {
		t.Helper()
		r := execute(t, input, append(strings.Fields(args), "--address", s.api)...)
		for _, part := range parts {
			if !strings.Contains(r.out+r.err, part) {
				t.Errorf("%s lacks %q:\n%s%s", args, part, r.out, r.err)
			}
		}
		return r.out
	}
	const messages = `{"content":"Be brief.","role":"system"},{"content":"Rain?","role":"user"},{"content":null,"role":"assistant",` +
		`"tool_calls":[{"function":{"arguments":"{\"b\": 1, \"a\": 2}","name":"weather"},"id":"t","type":"function"}]},` +
		`{"content":"<sunny>","role":"tool","tool_call_id":"t"}`
	const tools = `"tools":[{"function":{"name":"weather"},"type":"function"}]`
	run(`{"call_id": "c", "output": "No.", "input": [`+messages+`],`+tools+`}`, "record")
	run("", "dataset create d --description =1+1")
	run("", "dataset add d --call c", "stored item")
	run("=SUM(A1)", "dataset add d --id f --input - --expected @x", "stored item f")
	run("", `dataset add d --json --input {"role":"user","n":9007199254740993} --expected 4`, "stored item")
	want := `{"messages":[` + messages + `,{"content":"No.","role":"assistant"}],` + tools + `}
{"messages":[{"role":"user","content":"=SUM(A1)"},{"role":"assistant","content":"@x"}]}
{"messages":[{"role":"user","content":"{\"role\":\"user\",\"n\":9007199254740993}"},{"role":"assistant","content":"4"}]}
`
	run("", "dataset export d --format chat", want)
	run(want+want, "dataset import copy - -o json", `"item_count": 3`)
	run("", "dataset export copy --format chat", want)
	run(run("", "dataset export d --format items"), "dataset import d - -o json", `"item_count": 3`)
	run(`{"input": 1}`+"\n"+`{"id": "x", "inptu": 2}`, "dataset import bad -", "line 2", `"inptu"`)
	run("Cases\nQuestion; Expected Output; Topic; Metadata\n\"a;b\"; NULL; shop; {\"n\":1}\n", "dataset import sheet -")
	run("", "dataset export sheet --format items", `"input":"a;b","expected_output":"NULL","metadata":{"Topic":"shop","n":1}`)
	run(`[{"id": 7, "input": 9007199254740993, "answer": [2]}]`, "dataset import array -")
	run("", "dataset export array --format items", `{"id":"7","input":9007199254740993,"expected_output":[2]}`)
	run("", "dataset items bad", "Dataset not found")
	run("", "dataset items d -o csv", "f,'=SUM(A1),'@x", "9007199254740993")
	run("", "dataset list -o csv", "'=1+1")

	run(`{"id": "f", "input": "=SUM(A1)", "expected_output": "@x", "metadata": {"topic": "sums"}}`, "dataset import d -")
	for i, name := range []string{"=v1", "v2"} {
		body := fmt.Sprintf(`{"run": {"dataset": "d", "name": %q}, "items": [{"item_id": "f", "output": "+y", "scores": {"ok": %d}}]}`, name, i)
		reply, err := http.Post("http://"+s.api+"/v1/dataset-runs", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		reply.Body.Close()
	}
	run("", "dataset compare d =v1 v2 -o csv", "'=v1 ok,v2 output", "f,'@x,'+y,,0,'+y,,1")
	run("", "dataset runs d -o csv", "d,v2,1,0,0,,USD,0,1")
	run("", "dataset runs d v2", "+y")
	run(`{"id": "f", "input": "later", "metadata": {"topic": "later"}}`, "dataset import d -")
	run("", "dataset runs d v2 -o csv", "ok,input,metadata", `1,'=SUM(A1),"{""topic"":""sums""}"`)
	run("", "dataset delete d --item=", "is required")
	run("", "dataset delete copy --item f", `is in dataset "d"`)
	run("", "dataset delete d --item f", "deleted item f")
	run("", "dataset delete d --run v2", "deleted run v2")
	run("", "dataset delete d", "deleted dataset d")
}

func TestAChatFileBringsBackNoErasedItem(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	run := func(input string, args ...string) {
		t.Helper()
		if r := execute(t, input, append(args, "--address", s.api)...); r.code != exitOK {
			t.Fatalf("%s: %+v", args, r)
		}
	}
	run(`{"session_metadata": {"user_id": "ada"}, "input": "<walnut>", "output": "x"}
{"session_metadata": {"user_id": "bob"}, "input": "pear", "output": "y"}`, "record")
	run(`{"id": "text", "input": "walnut cake", "expected_output": "first", "user_id": "ada"}
{"input": {"nut": "walnut"}, "expected_output": {"count": 1}, "user_id": "ada"}
{"input": [{"role": "user", "content": "walnut"}, {"role": "assistant", "content": "Which?"}], "user_id": "ada"}`, "dataset", "import", "d", "-")
	s.must(t, "dataset", "collect", "d", "--expect-answers")
	file := s.must(t, "dataset", "export", "d", "--format", "chat")
	run(`{"id": "text", "expected_output": "edited after the export"}`, "dataset", "import", "d", "-")
	s.must(t, "erase", "--user", "ada")

	r := execute(t, file, "dataset", "import", "again", "-", "--address", s.api)
	wantAll(t, r.err, "left out 4 of 5 rows")
	if left := s.must(t, "dataset", "export", "again"); strings.Contains(left, "walnut") || !strings.Contains(left, "pear") {
		t.Errorf("the file brought back:\n%s", left)
	}
	run(`{"messages": [{"role": "user", "content": "walnut cake"}, {"role": "assistant", "content": "another answer"}]}
{"messages": [{"role": "user", "content": "walnut cake"}, {"role": "assistant", "content": "first"}], "user_id": "bob"}`, "dataset", "import", "others", "-")
	wantAll(t, s.must(t, "dataset", "export", "others"), "another answer", "bob")
	run(file, "dataset", "import", "again", "-", "--include-erased")
	wantAll(t, s.must(t, "dataset", "export", "again"), "<walnut>")
}

func TestImportedDatasetItemsAreErasedWithTheirSources(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	run := func(input, args, wantOut, wantErr string) string {
		t.Helper()
		r := execute(t, input, append(strings.Fields(args), "--address", s.api)...)
		if r.code != 0 || !strings.Contains(r.out, wantOut) || !strings.Contains(r.err, wantErr) || wantErr == "" && r.err != "" {
			t.Fatalf("%s: got %+v, want %q and %q", args, r, wantOut, wantErr)
		}
		return r.out
	}
	run(`{"call_id": "a", "trace_id": "t", "session_metadata": {"user_id": "ada"}, "input": "<walnut>", "output": "x"}`, "record", "", "")
	run(`{"call_id": "b", "session_metadata": {"user_id": "bob"}, "input": "pear", "output": "y"}`, "record", "", "")
	run(`[{"input": "walnut cake", "source_trace_id": "t"}, {"input": "plum"}]`, "dataset import d -", "1 of 2 lines", "")
	s.must(t, "dataset", "collect", "d", "--expect-answers")
	items := strings.ReplaceAll(run("", "dataset export d", "", ""), `{"id":"`, `{"id":"copy-`)
	run(items, "dataset import items -", "3 of 4 lines", "")

	s.must(t, "erase", "subject", "user_id=ada")
	if left := run("", "dataset export items", "pear", ""); strings.Contains(left, "walnut") || !strings.Contains(left, "plum") {
		t.Errorf("after the erasure, the copy has:\n%s", left)
	}

	items += `{"input": "fig", "source_trace_id": "unknown"}`
	const leftOut = `left out 2 of 5 rows, whose item or source was erased (first: item "copy-`
	run(items, "dataset import items - -o json", `"item_count": 3`, leftOut)
	run(items, "dataset import items - --replace", "", "the source of 1 of 5 rows is not in this cluster")
	run(items, "dataset import new - -o json", `"item_count": 3`, leftOut)
	if left := run("", "export", "pear", ""); strings.Contains(left, "walnut") {
		t.Errorf("an old file brought back erased text:\n%s", left)
	}
	const ofAda = `{"input": "hazel", "user_id": "ada"}`
	run(ofAda, "dataset import named - -o json", `"item_count": 0`, "left out 1 of 1 row")
	run(ofAda, "dataset import named - --include-erased -o json", `"item_count": 1`, "become metadata")

	s = startDev(t, on(t.TempDir())...)
	run(items, "dataset import items - -o json", `"item_count": 5`, "the source of 4 of 5 rows is not in this cluster")
}
