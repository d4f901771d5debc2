package console

import (
	"regexp"
	"strings"
)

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
