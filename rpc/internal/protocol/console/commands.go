package console

import (
	"regexp"
	"strings"
)

// Commands is the code of the command line that pages run. It lives in the layer above, so the program passes it in. A page
// does not offer what needs a nil function.
type Commands struct {
}

var plainShellWord = regexp.MustCompile(`^[\w./:-]+$`)

// Command returns a shell command to copy, for the server and the tenant of this page.
func (v *visit) Command(words ...string) string {
	words = append(words, "--address", v.origin)
	if v.Base != Path {
		words = append(words, "--tenant", v.Who.GetTenant())
	}
	command := []string{"memory-graph"}
	for _, word := range words {
		if !plainShellWord.MatchString(word) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		command = append(command, word)
	}
	return strings.Join(command, " ")
}
