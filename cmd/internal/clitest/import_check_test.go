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
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const file = `{"type":"entity","name":"Ada","entityType":"person","observations":["Keeps bees"]}
{"type":"relation","from":"Ada","to":"Hive","relationType":"owns"}
{"namespace":["users","ada"],"key":"drink","text":"Prefers tea"}
{"namespace":"users/ada","key":"n","value":{"n":12345678901234567890}}
{"memory":"Cycles to work","user_id":"ada"}`
	const mem0 = `{"results":[{"id":"m1","memory":"Lives in Porto","metadata":null,"user_id":"bob","role":"user"},
{"id":"m2","memory":"Lives in Ghent","user_id":"eve"},{"id":"m3","memory":"Is brief","agent_id":"desk"},
{"id":"m4","memory":"Keeps bees","user_id":"[mail]"}]}`
	const oneKey = "user_id,key,text\nada@example.com,diet,Is vegetarian\nbob@example.com,diet,Is vegetarian\n"
	for _, c := range []struct{ input, args, want string }{
		{oneKey, "import - -n plain", `line 3: the memory "diet" is stored for another user`},
		{`[{"id":"e","memory":"","role":"user"},{"id":"f","memory":"Sails","role":"user"}]`, "import - -n empty", "1 record created"},
		{"id,memory,role\ng,,user\nh,Rows,user\n", "import - -n empty", "line 2: has an empty memory"},
		{"prompt,gpt\na,b\nc,d\ne,f\n", "import -", "--column NAME=response\nskipped: 2 more"},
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
		{mem0, "import - -n users/{user_id}", "2 records created, 0 already"},
		{mem0, "import - -n users/{user_id}", "0 records created, 2 already"},
		{mem0, "import - -n users/{user_id}", `element 3: the namespace names "user_id", which the record lacks`},
		{mem0, "import - -n users/{user_id}", `element 4: the namespace names "user_id", which is masked`},
		{"", "memory get m1 -n users/bob", "Lives in Porto"},
		{"", "memory get m2 -n users/eve", "Lives in Ghent"},
		{mem0, "import - -n users/{user}", "write {user_id}"},
		{mem0, "import - -n users/u-{user_id}", "not a whole placeholder"},
		{`{"key":"k","text":"Braces stay"}`, "import - --format memories -n shop{eu}", "1 record created"},
		{"", "memory get k -n shop{eu}", "Braces stay"},
		{file, "import - -n users/{user_id}", "line 1: is a record of a knowledge graph"},
		{"", "plugin enable pii_redactor", "pii_redactor"},
		{`{"memory":"Rows","user_id":"ada@example.com"}`, "import - -n users/{user_id}", "would mask the value that fills in the namespace"},
		{oneKey, "import - -n masked", "1 record created, 0 already existed, 1 memory not stored"},
		{oneKey, "import - -n masked", "0 records created, 1 already existed, 1 memory not stored"},
	} {
		r := execute(t, c.input, append(strings.Fields(c.args), "--address", s.api)...)
		if !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s: got %+v, want %q", c.args, r, c.want)
		}
	}
}
