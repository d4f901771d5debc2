package extract

// This file finds the model's quotes in the user's messages. Models change punctuation, spacing and width when they copy:
// the message "我对花生过敏，能吃什么？" is quoted as "我对花生过敏。". So only letters and digits are compared.

import (
	"cmp"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// minQuoteBytes is the minimum size of the letters of a quote, because a shorter one could occur in any text. It counts
// bytes, so that two Chinese characters suffice.
const minQuoteBytes = 4

// lettersOf returns what a quote must share with its message. A text without letters, such as an emoji, counts as it is.
func lettersOf(text string) string { return cmp.Or(search.Letters(text), normalize(text)) }

// quoted returns the last passage that has a quote, or nil.
func quoted(passages []passage, quote string) *passage {
	quote = lettersOf(quote)
	for i := len(passages) - 1; i >= 0 && quote != ""; i-- {
		letters := passages[i].letters
		isPart := len(quote) >= minQuoteBytes && strings.Contains(letters, quote)
		if letters == quote || isPart {
			return &passages[i]
		}
	}
	return nil
}

// hasOverlap reports whether two quotes share a part of a passage.
func (p passage) hasOverlap(a, b string) bool {
	a, b = lettersOf(a), lettersOf(b)
	startA, startB := strings.Index(p.letters, a), strings.Index(p.letters, b)
	if startA < 0 || startB < 0 || b == "" {
		return false
	}
	isNested := strings.Contains(a, b) || strings.Contains(b, a)
	return isNested || startA < startB+len(b) && startB < startA+len(a)
}

// asWritten returns a quote from a passage as the user wrote it. Later steps look for it in pasted documents, and split it
// into words.
func (p passage) asWritten(quote string) string {
	letters := search.Letters(quote)
	from := strings.Index(p.letters, letters)
	if letters == "" || from < 0 || strings.Contains(p.Text, quote) {
		return quote
	}
	to := from + len(letters)
	// start and i are offsets in p.Text. passed is the offset in p.letters that corresponds to i.
	var start, passed int
	for i, r := range p.Text {
		if passed >= to && !unicode.IsMark(r) {
			return p.Text[start:i]
		}
		if passed <= from {
			start = i
		}
		passed += len(search.Letters(string(r)))
	}
	return p.Text[start:]
}
