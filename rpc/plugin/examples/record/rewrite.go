// Package record holds code shared by the bundled plugins: rewriting parts of a text, record size limits and
// configuration parsing.
//
// Rewriting keeps valid JSON valid, leaves a text without matches unchanged, and takes linear time even on adversarial
// input. Each plugin defines what to match.
package record

import (
	"encoding/json"
	"strings"
)

// A Piece replaces the bytes [Start, End) of a text.
type Piece struct {
	Start, End int
	With       string
}

// Find calls put for each replacement in a text, in order and without overlaps. label is the name of the field or JSON
// member that holds the text.
type Find func(label, text string, put func(Piece))

// maxNesting limits how many levels of JSON inside JSON strings are parsed. Deeper levels are treated as plain text.
const maxNesting = 4

// Rewrite applies find's replacements to a text. In a JSON object, array or string, it searches the decoded strings,
// and turns a number that has a match into a string. Other text is searched both as it is, and with its JSON and Python
// escapes decoded and its digits and full-width characters in ASCII.
func Rewrite(find Find, label, text string) string { return rewrite(find, label, text, 0) }

func rewrite(find Find, label, text string, depth int) string {
	if depth < maxNesting && isJSON(text) {
		return rewriteJSON(find, label, text, depth)
	}
	return patched(find, label, text)
}

func isJSON(text string) bool {
	begin := strings.TrimLeft(text, " \t\r\n")
	return begin != "" && strings.IndexByte(`{["`, begin[0]) >= 0 && json.Valid([]byte(text))
}

// A patch applies replacements as they are found, because collecting them for a large text could exhaust a module's
// memory. Its output stops once it is full, and [Change] then uses the shorter replacements.
type patch struct {
	text      string
	rewritten strings.Builder
	// at is the number of bytes of text consumed.
	at int
}

// full reports that the patch is over the content limit and twice as long as its text. The text of a recorded call may
// exceed that limit, and must not lose its end.
func (p *patch) full() bool { return p.rewritten.Len() > max(maxText, 2*len(p.text)) }

func (p *patch) put(piece Piece) {
	switch {
	case p.full():
		return
	case p.at == 0:
		p.rewritten.Grow(len(p.text))
	}
	p.rewritten.WriteString(p.text[p.at:piece.Start])
	p.rewritten.WriteString(piece.With)
	p.at = piece.End
}

func (p *patch) String() string {
	if p.at == 0 {
		return p.text
	}
	if !p.full() {
		p.rewritten.WriteString(p.text[p.at:])
	}
	return p.rewritten.String()
}

// patched searches a text with its escapes decoded and its characters folded. It then searches it as it is, because a
// backslash may be literal, and a folded character may join two words.
func patched(find Find, label, text string) string {
	p := &patch{text: text}
	unescaped := unescape(text)
	if plain := fold(unescaped); len(plain) < len(text) {
		folded, escaped := foldedOffsets{text: unescaped}, escapedOffsets{text: text}
		find(label, plain, func(piece Piece) {
			p.put(Piece{escaped.of(folded.of(piece.Start)), escaped.of(folded.of(piece.End)), piece.With})
		})
		if p.full() {
			return p.String()
		}
		p = &patch{text: p.String()}
	}
	find(label, p.text, p.put)
	return p.String()
}

// rewriteJSON walks over the strings and numbers of valid JSON. Everything else keeps its bytes.
func rewriteJSON(find Find, label, text string, depth int) string {
	p := &patch{text: text}
	for i := 0; i < len(text); {
		end := i + 1
		switch c := text[i]; {
		case c == '"':
			end = stringEnd(text, i)
			decoded := unquote(text[i:end])
			key := isKey(text[end:])
			if key {
				label = "" // the previous member's name does not apply to a key
			}
			if rewritten := rewrite(find, label, decoded, depth+1); rewritten != decoded {
				p.put(Piece{i, end, quote(rewritten)})
			}
			if key {
				label = decoded
			}
		case c == '-' || '0' <= c && c <= '9':
			for end < len(text) && strings.IndexByte("0123456789+-.eE", text[end]) >= 0 {
				end++
			}
			if rewritten := patched(find, label, text[i:end]); rewritten != text[i:end] {
				p.put(Piece{i, end, quote(rewritten)})
			}
		}
		i = end
	}
	return p.String()
}

// stringEnd returns the offset after the closing quote of the string that begins at i.
func stringEnd(text string, i int) int {
	for i++; text[i] != '"'; i++ {
		if text[i] == '\\' {
			i++
		}
	}
	return i + 1
}

func isKey(rest string) bool {
	rest = strings.TrimLeft(rest, " \t\r\n")
	return rest != "" && rest[0] == ':'
}

// unquote decodes a JSON string literal.
func unquote(literal string) string {
	if strings.IndexByte(literal, '\\') < 0 {
		return literal[1 : len(literal)-1]
	}
	var s string
	if err := json.Unmarshal([]byte(literal), &s); err != nil {
		return literal[1 : len(literal)-1]
	}
	return s
}

// quote encodes a JSON string with minimal escaping, to preserve the unchanged parts of a text.
func quote(s string) string {
	const hex = "0123456789abcdef"
	b := make([]byte, 0, len(s)+2)
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c == '\n':
			b = append(b, `\n`...)
		case c < ' ':
			b = append(b, `\u00`...)
			b = append(b, hex[c>>4], hex[c&15])
		default:
			b = append(b, c)
		}
	}
	return string(append(b, '"'))
}
