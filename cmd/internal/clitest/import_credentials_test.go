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
		{`{"memory":"Likes tea","authorization":"secret-1","metadata":{"password":"kept"}}`, "--strict", `"authorization"`, `"password"`},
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

func TestDatasetImportNamesTheCredentialsThatItKeeps(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	r := execute(t, "input,api_key,key\nQ,kept-1,a\nR,kept-2,b\n", "dataset", "import", "d", "-", "--address", s.api)
	if strings.Count(r.err, `note: values that look like credentials are stored unmasked in "api_key",`) != 1 {
		t.Errorf("got %+v", r)
	}
	if items := mustAt(t, s.api, "dataset", "export", "d", "--format", "items"); strings.Count(items, "kept-") != 2 {
		t.Errorf("got the items %s", items)
	}
}
