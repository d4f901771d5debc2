package graphgrpc_test

import (
	"os"
	"strings"
	"testing"
)

// What people copy from the documentation compiles: it is the body of Example.
func TestTheGoProgramInTheDocsIsTheExample(t *testing.T) {
	_, body, found := strings.Cut(read(t, "example_test.go"), "func Example() {")
	if !found {
		t.Fatal("example_test.go has no Example")
	}
	body = strings.TrimSuffix(body, "}\n")
	block := "```go" + strings.ReplaceAll(body, "\n\t", "\n") + "```"
	if !strings.Contains(read(t, "../../../../../../docs/record/go.md"), block) {
		t.Errorf("docs/record/go.md does not show what example_test.go compiles:\n%s", block)
	}
}

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}
