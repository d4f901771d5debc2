package clitest

import (
	"path/filepath"
	"strings"
	"testing"
)

// testdata/misread has files, and the export of what the earlier importer made of them.
func TestImportDoesNotDoubleMisreadFiles(t *testing.T) {
	s, dir := startDev(t, on(t.TempDir(), "--in-memory")...), filepath.Join("testdata", "misread")
	mustAt(t, s.api, "import", "--without-plugins", filepath.Join(dir, "export.jsonl"))
	for _, name := range []string{"grok.json", "opencode.json", "adk.json"} {
		r := execute(t, "", "import", filepath.Join(dir, name), "--address", s.api)
		if r.code != exitOK || !strings.Contains(r.err, "first delete session") || !strings.Contains(r.out, "\n0 records created") {
			t.Errorf("%s: got %+v", name, r)
		}
	}
}

func TestImportLangfuseScores(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const file = `{"id":"t","projectId":"p","timestamp":"2025-03-01T10:00:00Z","input":"Q","output":"A","scores":[
		{"id":"a","name":"depth","value":0.625,"dataType":"NUMERIC","stringValue":null,"metadata":"{}"},
		{"id":"b","name":"tone","value":2,"dataType":"CATEGORICAL","stringValue":"polite"},
		{"name":"right","value":1,"dataType":"BOOLEAN","stringValue":"True"},
		{"id":"d","name":"empty"}]}`
	for _, c := range []struct{ input, args, want string }{
		{file, "import -", "a score was not stored"},
		{strings.Replace(file, "0.625", "0.5", 1), "import -", "\n0 records created"},
		{"", "score list --trace t --name depth", "0.625"},
		{"", "score list --trace t --name tone", "polite"},
		{"", "score list --trace t --name right", "true"},
	} {
		r := execute(t, c.input, append(strings.Fields(c.args), "--address", s.api)...)
		if r.code != exitOK || !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s: got %+v, want %q", c.args, r, c.want)
		}
	}
}
