package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestImportMasksTheCredentialsThatItTurnsIntoMetadata(t *testing.T) {
	const rows = "session_id,role,content,api_key,Helicone-Auth,token\ns,user,Q,secret-1,secret-2,kept\ns,assistant,A,secret-3,,\n"
	const chat = `{"messages":[{"role":"user","content":"Q","Password":"secret-1","key":"kept"},{"role":"assistant","content":"A"}]}`
	for _, c := range []struct{ file, flag, masked, stored string }{
		{rows, "--strict", `"Helicone-Auth", "api_key"`, `"token"`},
		{rows, "--as-calls", `"Helicone-Auth", "api_key"`, `"token"`},
		{chat, "--strict", `"Password"`, ""},
		{"memory,api_key,token\nLikes tea,secret-1,kept\n", "--strict", `"api_key"`, `"token"`},
		{"memory,api_key,favorite_cookie,prior_authorization\nLikes tea,secret-1,kept,granted\n", "--strict", `"api_key"`,
			`"favorite_cookie", "prior_authorization"`},
		{`{"memory":"Likes tea","authorization":"secret-1","metadata":{"password":"secret-2","token":"kept"}}`, "--strict",
			`"authorization", "password"`, `"token"`},
		{`{"memory":"Likes tea","metadata":"{\"shop\":{\"api_key\":\"secret-1\",\"name\":\"kept\"}}"}`, "--strict", `"api_key"`, ""},
	} {
		s := startDev(t, on(t.TempDir(), "--in-memory")...)
		remarks := importText(t, s.api, c.file, c.flag)
		const note = "note: -: values that look like credentials are "
		namesStored := strings.Contains(remarks, note+"stored unmasked in "+c.stored+",")
		if !strings.Contains(remarks, note+"masked or left out in "+c.masked+";") || namesStored != (c.stored != "") {
			t.Errorf("%s: got the remarks %q", c.file, remarks)
		}
		if export := mustAt(t, s.api, "export"); strings.Contains(export, "secret-") || !strings.Contains(export, "kept") {
			t.Errorf("%s: got the export\n%s", c.file, export)
		}
		if again := execute(t, c.file, "import", "-", c.flag, "--address", s.api); !strings.Contains(again.out, "\n0 records created") {
			t.Errorf("%s: a second import gives %+v", c.file, again)
		}
	}
}

func TestAMaskedColumnNamesNoNamespace(t *testing.T) {
	r := execute(t, "memory,api_key\nLikes tea,secret-1\n", "import", "-", "--dry-run", "-n", "users/{api_key}")
	if r.code != exitFailed || !strings.Contains(r.err, "masked as a credential") {
		t.Errorf("got %+v", r)
	}
}

func TestOtherNotesDoNotDisplaceThoseOnCredentials(t *testing.T) {
	dir := t.TempDir()
	for i := range 22 {
		rows := fmt.Sprintf("role,content,password,time\nuser,Q%d,secret,soon\nassistant,A,,\n", i)
		if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".csv")), []byte(rows), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r := execute(t, "", "import", dir, "--dry-run")
	if strings.Count(r.err, "values that look like") != 20 || !strings.Contains(r.err, "note: 2 more on credentials") {
		t.Errorf("got %s", r.err)
	}
}

func TestDatasetImportMasksCredentialColumnsLikeThoseOfMessages(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for dataset, file := range map[string]string{
		"sheet":     "input,api_key,token\nQ,secret-1,kept\nR,secret-2,\n",
		"variables": `{"topic":"Q","api_key":"secret-1","token":"kept"}`,
		"marked":    "input,api_key,token,json_columns\nQ,987654321,kept,api_key\n",
		"lines":     `{"input":"Q","api_key":"secret-1","token":"kept"}`,
	} {
		r := execute(t, file, "dataset", "import", dataset, "-", "--address", s.api)
		wantAll(t, r.err, `masked or left out in "api_key";`, `stored unmasked in "token",`)
		items := mustAt(t, s.api, "dataset", "export", dataset, "--format", "items")
		wantAll(t, items, `"api_key":"[credential]"`, `"token":"kept"`)
		if strings.Contains(items, "secret-") || strings.Contains(items, "987654321") {
			t.Errorf("%s: got the items %s", dataset, items)
		}
	}
}

func TestDatasetImportMasksCredentialsInMetadata(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for dataset, file := range map[string]string{
		"sheet":  "input,metadata\n" + `Q,"{""api_key"":""secret-1"",""topic"":""kept""}"`,
		"lines":  `{"input":"Q","metadata":{"api_key":"secret-1","topic":"kept"}}`,
		"nested": `{"input":"Q","metadata":{"shop":{"api_key":"secret-1"},"topic":"kept"}}`,
	} {
		r := execute(t, file, "dataset", "import", dataset, "-", "--address", s.api)
		wantAll(t, r.err, `masked or left out in "api_key";`)
		items := mustAt(t, s.api, "dataset", "export", dataset)
		wantAll(t, items, `"api_key":"[credential]"`, `"topic":"kept"`)
	}
}

func TestAKeyInAURLThatAnErrorQuotesIsNotStored(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	quote := func(name string) string { return `"429 for url 'https://h.test/` + name + `?key=secret-1'"` }
	attribute := func(key, name string) string {
		return `{"key":"` + key + `","value":{"stringValue":` + quote(name) + `}}`
	}
	call := `{"input":"Q","model":"m","error":` + quote("call") + `}
{"input":"R","output":{"role":"assistant","tool_calls":[{"id":"t","type":"function","function":{"name":"get","arguments":"{}"}}]},` +
		`"tool_executions":[{"tool_call_id":"t","failed":true,"error":` + quote("tool") + `}]}`
	if r := execute(t, call, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	importText(t, s.api, `{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"0123456789abcdef0123456789abcdef",`+
		`"spanId":"0123456789abcdef","name":"chat","startTimeUnixNano":"1700000000000000000","endTimeUnixNano":"1700000001000000000",`+
		`"status":{"code":2,"message":`+quote("status")+`},"attributes":[{"key":"gen_ai.operation.name","value":{"stringValue":"chat"}},`+
		`{"key":"gen_ai.prompt.0.role","value":{"stringValue":"user"}},{"key":"gen_ai.prompt.0.content","value":{"stringValue":"S"}},`+
		attribute("error.message", "attribute")+`],"events":[{"name":"exception","attributes":[`+
		attribute("exception.message", "message")+`,`+attribute("exception.stacktrace", "stack")+`]}]}]}]}]}`)
	importText(t, s.api, `{"error":`+quote("chat")+`,"messages":[{"role":"user","content":"T"},{"role":"assistant","content":"A"}]}`)
	export := mustAt(t, s.api, "export")
	for _, name := range []string{"call", "tool", "status", "attribute", "message", "stack", "chat"} {
		wantAll(t, export, "h.test/"+name+"?key=[credential]'")
	}
	if strings.Contains(export, "secret-1") {
		t.Errorf("got the export\n%s", export)
	}
}
