package contentvalidator

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
)

// isBasic reports whether a character is a letter or digit of any script, white space or basic punctuation.
func isBasic(r rune) bool {
	if unicode.IsLetter(r) || unicode.IsMark(r) || unicode.IsDigit(r) {
		return true
	}
	return unicode.IsSpace(r) || strings.ContainsRune(basicPunctuation, r)
}

const basicPunctuation = `.,;:!?'"()-`

// hiddenAt returns the offset of text that models read but people cannot see, or -1. That is a Unicode tag character
// outside a flag emoji, or a long run of variation selectors or zero-width characters. Scripts and emoji use short
// runs.
func hiddenAt(text string) int {
	const maxRun = 8
	const blackFlag = 0x1F3F4 // begins the flags of England, Scotland and Wales
	const maxFlagTags = 8     // a subdivision code of up to seven characters, and the cancel tag
	runLength := 0
	from := 0
	flagTags := 0 // how many more tag characters the current flag can have
	for i := 0; i < len(text); i++ {
		if text[i] < utf8.RuneSelf {
			runLength = 0
			flagTags = 0
			i = record.Next(text, i, record.Foreign, func(c byte) bool { return c >= utf8.RuneSelf }) - 1
			continue
		}
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case 0xE0000 <= r && r <= 0xE007F:
			if flagTags == 0 {
				return i
			}
			flagTags--
		case isInvisible(r):
			if runLength == 0 {
				from = i
			}
			runLength++
			if runLength > maxRun {
				return from
			}
		case r == blackFlag:
			runLength = 0
			flagTags = maxFlagTags
		default:
			runLength = 0
			flagTags = 0
		}
		i += size - 1
	}
	return -1
}

func isInvisible(r rune) bool {
	switch {
	case 0xFE00 <= r && r <= 0xFE0F, 0xE0100 <= r && r <= 0xE01EF: // variation selectors
		return true
	case 0x200B <= r && r <= 0x200D, 0x2060 <= r && r <= 0x2064, r == 0xFEFF: // zero-width characters
		return true
	}
	return false
}
