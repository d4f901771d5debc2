package usage

import (
	"os/exec"
	"strings"
	"testing"
)

func TestAShellReadsAQuotedNameAsItIs(t *testing.T) {
	for _, name := range []string{"tone", "it's $HOME; *", "a`$(echo b)`\\", " a   b  ", "", "plan=pro"} {
		word := shellWord(name)
		got, err := exec.CommandContext(t.Context(), "sh", "-c", "printf %s "+word).Output()
		if err != nil || string(got) != name || strings.Contains(word, "`") || strings.Contains(word, "  ") {
			t.Errorf("%s: got %q and %v, want %q", word, got, err, name)
		}
	}
}
