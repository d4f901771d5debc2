package importer

import (
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
)

// A toolCase is an entry of testdata/tools/expected.json.
type toolCase struct {
	File         string
	Counts       map[string]int64
	Contains     []string
	RefusalNames string `json:"refusal_names"`
}

func TestFilesOfOtherToolsGiveTheirRecords(t *testing.T) {
	dir := filepath.Join("testdata", "tools")
	var cases []toolCase
	decodeFile(t, filepath.Join(dir, "expected.json"), &cases)
	if len(cases) == 0 {
		t.Fatalf("no cases in %s", dir)
	}
	for _, c := range cases {
		t.Run(c.File, func(t *testing.T) { checkToolCase(t, filepath.Join(dir, c.File), c) })
	}
}

func checkToolCase(t *testing.T, path string, c toolCase) {
	sources, done, err := Sources([]string{path}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = done() }()
	fake, client := serve(t)
	problems := ""
	got, err := Import(t.Context(), client, sources, Options{Problem: func(p Problem) { problems += p.String() + "\n" }})
	if c.RefusalNames != "" {
		if got.Skipped == 0 || !strings.Contains(problems, c.RefusalNames) {
			t.Errorf("skipped %d with problems %q, want a refusal that names %q", got.Skipped, problems, c.RefusalNames)
		}
		return
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, problems)
	}
	counts := map[string]int64{
		"sessions": got.Sessions, "prompts": got.Prompts, "responses": got.Responses, "tool_invocations": got.ToolInvocations,
	}
	for name, want := range c.Counts {
		if counts[name] != want {
			t.Errorf("got %d %s, want %d", counts[name], name, want)
		}
	}
	var records strings.Builder
	for _, n := range fake.nodes {
		records.WriteString(protojson.Format(n))
	}
	for _, want := range c.Contains {
		if !strings.Contains(records.String(), want) {
			t.Errorf("no record contains %q:\n%s", want, &records)
		}
	}
}
