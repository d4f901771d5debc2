package usage

// This file groups the errors that differ only in ids and numbers.

import (
	"cmp"
	"regexp"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	// maxErrorRunes bounds the part of an error that is read, and maxErrorGroupRunes the name of its group.
	maxErrorRunes      = 4096
	maxErrorGroupRunes = 300
	// noMessage is the group of the failures without an error text.
	noMessage = "(no message)"
)

var (
	errorWord = regexp.MustCompile(`[\w-]+`)
	// identifier matches a word with a digit, a hexadecimal number, and the id of a provider.
	identifier = regexp.MustCompile(`\d|^[a-fA-F][a-fA-F-]{6,}$|^(req|org|proj|msg|resp|toolu|chatcmpl)[_-][a-zA-Z]{3,}$`)
	// wildcardRun matches what remains of a decimal number, a time, an address or a list of ids.
	wildcardRun = regexp.MustCompile(`\*(([.,:/+]|, )?\*)+`)
)

// errorGroup returns an error on one line, with * for each id and number. The name of a group is in that group.
func errorGroup(message string) string { return errorGroupKeeping(message, nil) }

// errorGroupKeeping is errorGroup, but keeps the words that have a count.
func errorGroupKeeping(message string, kept map[string]int) string {
	group := errorWord.ReplaceAllStringFunc(truncate.Runes(message, maxErrorRunes), func(word string) string {
		if kept[word] == 0 && (identifier.MatchString(word) || looksRandom(word)) {
			return "*"
		}
		return word
	})
	group = wildcardRun.ReplaceAllString(strings.Join(strings.Fields(group), " "), "*")
	if runes := []rune(group); len(runes) > maxErrorGroupRunes {
		// Keep both ends, because a stack trace names its cause last. A part of a word could pass for an id.
		const part = maxErrorGroupRunes/2 - 1
		inWord := func(r rune) bool { return errorWord.MatchString(string(r)) }
		group = strings.TrimRightFunc(string(runes[:part]), inWord) + "…" +
			strings.TrimLeftFunc(string(runes[len(runes)-part:]), inWord)
	}
	return cmp.Or(group, noMessage)
}

// looksRandom reports whether a long word changes its case more often than a name in camel case does.
func looksRandom(word string) bool {
	word = word[strings.LastIndexAny(word, "_-")+1:]
	capitals, humps := 0, 0
	for i, r := range word {
		if !unicode.IsUpper(r) {
			continue
		}
		capitals++
		if i > 0 && unicode.IsLower(rune(word[i-1])) {
			humps++
		}
	}
	return len(word) >= 16 && humps >= 4 && capitals*10 >= len(word)*3
}
