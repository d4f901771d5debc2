package message

// This file finds the keys that an error quotes, by their form and by the words before them.

import (
	"regexp"
	"strings"
)

const (
	// minRandomBytes is longer than the random part of providers' ids of requests, replies and tool calls.
	minRandomBytes = 32
	// maxLeadBytes bounds the text before a word that may name it.
	maxLeadBytes = 64
)

var (
	// longWord matches a word that may be a key. It also matches escapes, whose letters are no part of a word.
	longWord = regexp.MustCompile(`\\u[[:xdigit:]]{4}|\\.|[\w*][\w*+~-]{7,}(?:\.[\w-]{16,})*=*`)
	idPrefix = regexp.MustCompile(`^[a-z]+[-_]`)
	// assignment matches the end of "api_key=", "API key provided: " or "'Authorization': 'Basic ". A name ends at each group.
	assignment = regexp.MustCompile(`^(?s)((.*?)(?: [a-z]+)?)[\\'"]* ?[:=] ?b?[\\'"]*(?:[A-Z][a-z]+ )?$`)
	// mention matches the word for a credential, and up to two further words.
	mention  = regexp.MustCompile(`(?i)(?:key|token|secret|credential|password)s?[ :='"\\]+(?:[a-z]+[ :='"\\]+){0,2}$`)
	unbroken = regexp.MustCompile(`[[:alnum:]]{20}`)
)

func maskKeys(text string) string {
	var masked strings.Builder
	copied := 0
	for _, at := range longWord.FindAllStringIndex(text, -1) {
		if isKey(text[max(0, at[0]-maxLeadBytes):at[0]], text[at[0]:at[1]]) {
			masked.WriteString(text[copied:at[0]] + MaskedCredential)
			copied = at[1]
		}
	}
	return masked.String() + text[copied:]
}

// isKey reports whether a word is a key. lead is the text before it.
func isKey(lead, word string) bool {
	hasDigit := strings.ContainsAny(word, "0123456789")
	isNumber := strings.Trim(word, "0123456789eE+-") == ""
	isPlain := !hasDigit && (len(word) < 16 || word == strings.ToUpper(word)) // a word, or the name of a variable
	switch {
	case strings.ContainsAny(word, `*\`), isNumber, isPlain: // providers hide most of a key with asterisks
		return false
	case strings.HasPrefix(word, "sk-"), isRandom(word), strings.HasSuffix(lead, "Bearer "):
		return true
	case hasDigit && unbroken.MatchString(word) && mention.MatchString(lead):
		return true
	}
	names := assignment.FindStringSubmatch(lead)
	return names != nil && (IsCredential(names[1]) || IsCredential(names[2]))
}

// isRandom reports whether a word is long, and alternates between capitals, small letters and digits as no name does.
// A hexadecimal word is not, because ids and digests look the same.
func isRandom(word string) bool {
	if len(word) < minRandomBytes {
		return false
	}
	word = idPrefix.ReplaceAllString(word, "")
	if len(word) < minRandomBytes || word == strings.ToLower(word) || word == strings.ToUpper(word) {
		return false
	}
	changes := 0
	for i := 1; i < len(word); i++ {
		isAlphanumeric := !strings.ContainsAny(word[i-1:i+1], "_+~-.=")
		if isAlphanumeric && word[i-1]>>5 != word[i]>>5 { // ASCII has each of the three in a block of 32
			changes++
		}
	}
	return 5*changes >= 2*len(word)
}
