package rawjson

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// CodeUnitBytes is the length of an escape such as \u00e9.
const CodeUnitBytes = 6

// Unescape decodes the JSON escape at the start of a text. size is 0 if there is none.
func Unescape(text []byte) (r rune, size int) {
	if len(text) > 1 && text[0] == '\\' {
		if at := strings.IndexByte(`"\/bfnrt`, text[1]); at >= 0 {
			return rune("\"\\/\b\f\n\r\t"[at]), 2
		}
	}
	return UnicodeEscape(text)
}

// UnicodeEscape decodes \uXXXX, or a surrogate pair of them, at the start of a text. size is 0 if there is neither.
func UnicodeEscape[T string | []byte](text T) (r rune, size int) {
	r, ok := CodeUnit(text)
	if !ok {
		return 0, 0
	}
	if utf16.IsSurrogate(r) {
		low, _ := CodeUnit(text[CodeUnitBytes:]) // 0 completes no pair
		if pair := utf16.DecodeRune(r, low); pair != utf8.RuneError {
			return pair, 2 * CodeUnitBytes
		}
	}
	return r, CodeUnitBytes
}

// CodeUnit decodes one \uXXXX at the start of a text, which may be half of a surrogate pair.
func CodeUnit[T string | []byte](text T) (r rune, ok bool) {
	if len(text) < CodeUnitBytes || string(text[:2]) != `\u` {
		return 0, false
	}
	unit, err := strconv.ParseUint(string(text[2:CodeUnitBytes]), 16, 16)
	return rune(unit), err == nil
}
