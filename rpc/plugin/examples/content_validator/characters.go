package contentvalidator

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
)

// isBasic reports whether a character is a letter or digit of any script, white space or basic punctuation.
func isBasic(r rune) bool {
	return unicode.IsLetter(r) || unicode.IsMark(r) || unicode.IsDigit(r) || unicode.IsSpace(r) || strings.ContainsRune(basicPunctuation, r)
}

const basicPunctuation = `.,;:!?'"()-`

// hiddenAt is where text begins that people do not see and models read, or -1: characters of the block Tags that are no part of a flag, and
// long rows of variation selectors or of characters without width. Scripts and emoji use a few of those at a time.
func hiddenAt(text string) int {
	const most = 8
	row, from, flag := 0, 0, false
	for i := 0; i < len(text); i++ {
		if text[i] < utf8.RuneSelf {
			row, flag = 0, false
			i = record.Next(text, i, record.Foreign, func(c byte) bool { return c >= utf8.RuneSelf }) - 1
			continue
		}
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case 0xE0000 <= r && r <= 0xE007F:
			if !flag {
				return i
			}
		case isInvisible(r):
			if row == 0 {
				from = i
			}
			row++
			if row > most {
				return from
			}
		default:
			row, flag = 0, r == 0x1F3F4 // the black flag that those of England, Scotland and Wales begin with
		}
		i += size - 1
	}
	return -1
}

func isInvisible(r rune) bool {
	return 0xFE00 <= r && r <= 0xFE0F || 0xE0100 <= r && r <= 0xE01EF || 0x200B <= r && r <= 0x200D || 0x2060 <= r && r <= 0x2064 || r == 0xFEFF
}
