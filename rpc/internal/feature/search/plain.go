package search

// This file removes the encodings in which tools return text. Otherwise "a\nzebra" would have the word nzebra, and a red
// FAILED the word 31mFAILED.

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// maxNesting is how many levels of strings within strings are resolved.
const maxNesting = 4

// terminalCode matches the control sequences, character set selections and operating system commands of ECMA-48, also
// if their escape character is spelled out.
var terminalCode = regexp.MustCompile(`^(?:(?:\x1b|\\+(?:u001[bB]|x1[bB]|033))(?:\[[0-?]{0,64}[ -/]?[@-~]|\([0-B])` +
	`|\x1b\][^\x07\x1b\n]*(?:\x07|\x1b\\))`)

// plainText returns a text without terminal codes, and with the escapes in its quoted strings resolved.
func plainText(text string) string {
	text = withoutTerminalCodes(unescapeStrings(text, maxNesting), "\x1b")
	return withoutTerminalCodes(text, `\`)
}

// withoutTerminalCodes removes the codes that begin with lead. A code that moves the cursor becomes a space. A color
// code does not, because tools color parts of words.
func withoutTerminalCodes(text, lead string) string {
	var out strings.Builder
	copied := 0
	for at := 0; ; {
		i := strings.Index(text[at:], lead)
		if i < 0 {
			break
		}
		at += i
		code, rest := "", strings.TrimLeft(text[at:], lead)
		if rest != "" && strings.IndexByte("[](ux0", rest[0]) >= 0 { // most backslashes need no further check
			code = terminalCode.FindString(text[at:min(len(text), at+2048)])
		}
		if code == "" {
			at = len(text) - len(rest)
			continue
		}
		out.WriteString(text[copied:at])
		if strings.Contains("ABCDEFGHJf", code[len(code)-1:]) && strings.Contains(code, "[") {
			out.WriteByte(' ')
		}
		at += len(code)
		copied = at
	}
	if copied == 0 {
		return text
	}
	return out.String() + text[copied:]
}

// unescapeStrings resolves the escapes in the string literals of JSON, Python or JavaScript, wherever they are in a
// text and even if it is cut off. Outside them it resolves only \u, because \n may be part of a Windows path.
func unescapeStrings(text string, depth int) string {
	if depth == 0 || !strings.Contains(text, `\`) {
		return text
	}
	var out strings.Builder
	out.Grow(len(text))
	copied := 0
	for i := 0; i < len(text); i++ {
		switch b := text[i]; {
		case (b == '"' || b == '\'') && opensLiteral(text[:i]):
			end := literalEnd(text, i)
			if literal := text[i+1 : end]; strings.Contains(literal, `\`) {
				out.WriteString(text[copied : i+1])
				out.WriteString(unescapeStrings(unescape(literal), depth-1))
				copied = end
			}
			i = end
		case b == '\\':
			if r, size := rawjson.UnicodeEscape(text[i:]); size > 0 {
				out.WriteString(text[copied:i])
				out.WriteRune(r)
				copied, i = i+size, i+size-1
			}
		}
	}
	out.WriteString(text[copied:])
	return out.String()
}

// opensLiteral reports whether a quote after a text begins a literal, rather than being an apostrophe or a quotation
// mark in prose.
func opensLiteral(before string) bool {
	before = strings.TrimRight(strings.TrimSuffix(before, "b"), " \t") // b marks Python's bytes
	return before == "" || strings.IndexByte("{[(,:=\n", before[len(before)-1]) >= 0
}

// literalEnd returns the position of the quote that closes the one at start, or else the end of the line.
func literalEnd(text string, start int) int {
	for i := start + 1; i < len(text); i++ {
		if text[i] == '\\' {
			i++
		} else if text[i] == text[start] || text[i] == '\n' {
			return i
		}
	}
	return len(text)
}

// unescape resolves the escapes of one literal. It returns the literal unchanged if the literal has a drive letter or a
// backslash that begins no escape, because it is then a path or a pattern that was not escaped.
func unescape(literal string) string {
	first := strings.IndexByte(literal, '\\')
	if first < 0 {
		return literal
	}
	hasDriveLetter := first == len("C:") && literal[1] == ':' && !strings.HasPrefix(literal[first:], `\\`)
	if hasDriveLetter {
		return literal
	}
	out := append(make([]byte, 0, len(literal)), literal[:first]...)
	for rest := literal[first:]; rest != ""; {
		if n := strings.IndexByte(rest, '\\'); n > 0 {
			out, rest = append(out, rest[:n]...), rest[n:]
		} else if n < 0 || len(rest) == 1 {
			out, rest = append(out, rest...), ""
		} else if i := strings.IndexByte(`ntrbf"'/\`, rest[1]); i >= 0 {
			out, rest = append(out, "\n\t\r\b\f\"'/\\"[i]), rest[2:]
		} else if r, size := rawjson.UnicodeEscape(rest); size > 0 {
			out, rest = utf8.AppendRune(out, r), rest[size:]
		} else if r, multibyte, tail, err := strconv.UnquoteChar(rest, 0); err == nil && multibyte {
			out, rest = utf8.AppendRune(out, r), tail
		} else if err == nil && (rest[1] == 'x' || rest[1] == '0') {
			out, rest = append(out, byte(r)), tail
		} else if len(rest) < len(`\u0000`) && rest[1] == 'u' { // cut off
			break
		} else {
			return literal
		}
	}
	if !utf8.Valid(out) { // \xe9 is a character in a Python string, and a byte in Python's bytes
		return fromLatin1(out)
	}
	return string(out)
}

// fromLatin1 decodes UTF-8, and takes each invalid byte for a character.
func fromLatin1(b []byte) string {
	var out strings.Builder
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		if size == 1 {
			r = rune(b[0])
		}
		out.WriteRune(r)
		b = b[size:]
	}
	return out.String()
}
