package clitest

import (
	"strings"
	"testing"
)

func TestImportWarnsOfWhatItDidNotUnderstand(t *testing.T) {
	const partly = `[{"role":"user","content":"When?","card":"The ferry leaves at noon from the northern pier."}]`
	for _, c := range []struct {
		input, flag string
		ok          bool
	}{
		{partly, "--verbose", true},
		{partly, "--strict", false},
		{strings.Replace(partly, "When?", "", 1), "--verbose", false},
	} {
		r := execute(t, c.input, "import", "-", "--dry-run", c.flag)
		if (r.code == exitOK) != c.ok || !strings.Contains(r.err, `not understood: "card"`) || !strings.Contains(r.out, "warnings") {
			t.Errorf("%+v: got %+v", c, r)
		}
	}
}

func TestImportMemories(t *testing.T) {
	s := startDev(t, "--in-memory")
	const file = `{"type":"entity","name":"Ada","entityType":"person","observations":["Keeps bees"]}
{"type":"relation","from":"Ada","to":"Hive","relationType":"owns"}
{"namespace":["users","ada"],"key":"drink","text":"Prefers tea"}
{"namespace":"users/ada","key":"n","value":{"n":12345678901234567890}}
{"memory":"Cycles to work","user_id":"ada"}`
	for _, c := range []struct{ input, args, want string }{
		{file, "import - -n app", "5 records created, 0 already"},
		{file, "import - -n app", "0 records created, 5 already"},
		{`{"namespace":"app/users/ada","key":"drink","text":"Coffee"}`, "import -", `"drink" is stored with another`},
		{"", "memory get drink -n app/users/ada", "Prefers tea"},
		{"", "memory get n -n app/users/ada", "12345678901234567890"},
		{"", "memory get Ada -n app/mcp/entities", "Keeps bees"},
		{"", "memory list --metadata user_id=ada", "Cycles to work"},
		{`{"text":"Plain"}`, "import - --format memories", "1 record created"},
		{`{"key":"a","json":"{"}` + "\n" + `{"key":"b","text":"Fine"}`, "import -", "1 record created"},
		{`{"name":"","entityType":"x","observations":[]}`, "import -", "an entity name must have"},
	} {
		r := execute(t, c.input, append(strings.Fields(c.args), "--address", s.api)...)
		if !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s: got %+v, want %q", c.args, r, c.want)
		}
	}
}
