package minilm

// This file normalizes a text with the table that SentencePiece stores in a model. The table is close to NFKC, and turns
// "ｶﾞ" into "ガ". But NFKC gives other tokens: it reorders the Arabic shadda and a vowel mark, and replaces "～".
//
// The library tokenizers of Hugging Face reads the same table, but replaces no sequence of six bytes or more, such as "ｶﾞ".

import (
	"encoding/binary"
	"strings"
	"unicode/utf8"
)

// A characterMap is a double-array trie in the format of darts-clone. Its values are offsets into replacements, each of
// which ends with a zero byte.
type characterMap struct {
	units        []unit
	replacements string
}

// A unit is a node of the trie, or the value of its parent.
type unit uint32

func (u unit) hasValue() bool       { return u&(1<<8) != 0 }
func (u unit) value() int           { return int(u &^ (1 << 31)) }
func (u unit) hasLabel(b byte) bool { return u&(1<<31|0xff) == unit(b) }

// children returns the base of the unit at an index. The child with a label is at base XOR label.
func (u unit) children(index uint32) uint32 {
	offset := uint32(u >> 10)
	if u&(1<<9) != 0 { // a large offset is stored without its lowest byte
		offset <<= 8
	}
	return index ^ offset
}

// newCharacterMap reads the size of the trie in bytes, the trie, and the replacements.
func newCharacterMap(data []byte) characterMap {
	size := binary.LittleEndian.Uint32(data)
	c := characterMap{units: make([]unit, size/4), replacements: string(data[4+size:])}
	for i := range c.units {
		c.units[i] = unit(binary.LittleEndian.Uint32(data[4+4*i:]))
	}
	return c
}

// normalize replaces the longest match at each position. The result is valid UTF-8.
func (c characterMap) normalize(text string) string {
	var b strings.Builder
	text = strings.ToValidUTF8(text, " ")
	for text != "" {
		replacement, size := c.match(text)
		b.WriteString(replacement)
		text = text[size:]
	}
	return b.String()
}

// match returns what replaces the first size bytes of a text. A character that is not in the table replaces itself.
func (c characterMap) match(text string) (replacement string, size int) {
	_, size = utf8.DecodeRuneInString(text)
	replacement = text[:size]
	index := c.units[0].children(0)
	for i := 0; i < len(text) && text[i] != 0; i++ {
		index ^= uint32(text[i])
		node := c.units[index]
		if !node.hasLabel(text[i]) {
			break
		}
		index = node.children(index)
		if node.hasValue() {
			replacement, _, _ = strings.Cut(c.replacements[c.units[index].value():], "\x00")
			size = i + 1
		}
	}
	return replacement, size
}
