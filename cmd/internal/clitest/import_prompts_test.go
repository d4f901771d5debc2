package clitest

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

func TestAnImportLeavesAPromptThatExists(t *testing.T) {
	live, staging := startTryServer(t, nil), startTryServer(t, nil)
	live.command("prompt", "create", "greeting", "--text", "Greet.", "--label", "production")
	staging.command("prompt", "create", "greeting", "--text", "Wave.", "--label", "production")
	file := filepath.Join(t.TempDir(), "staging.jsonl")
	staging.command("export", "-o", file)
	const want = `the prompt "greeting" already exists and differs from the imported one, so its labels did not move`
	if got := execute(t, "", "import", file, "--address", live.api); !strings.Contains(got.out+got.err, want) {
		t.Errorf("import: got %+v", got)
	}
	var list struct {
		Versions []struct {
			Text   string
			Labels []string
		}
	}
	if err := json.Unmarshal([]byte(live.command("prompt", "versions", "greeting", "-o", "json")), &list); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(list.Versions); got != "[{Wave. []} {Greet. [production latest]}]" {
		t.Errorf("the versions are %s", got)
	}
	page := live.signIn("default", "writer")
	page.open("prompt?name=greeting").want(200, "Greet.</textarea>")
	page.open("prompt?name=greeting&version=1").want(200, "Greet.</textarea>")
}
