package minilm

import (
	"fmt"
	"io"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// A word of more than maxWordRunes is unknown.
const maxWordRunes = 100

// A wordPiece maps the tokens of BERT to their ids. A piece that continues a word begins with ##.
type wordPiece map[string]int

// readWordPiece reads a vocab.txt.
func readWordPiece(r io.Reader) (tokenizer, error) {
	text, err := io.ReadAll(r)
	if err != nil {
		return nil, fmt.Errorf("reading the vocabulary: %w", err)
	}
	v := wordPiece{}
	for id, token := range strings.Split(strings.TrimSuffix(string(text), "\n"), "\n") {
		v[token] = id
	}
	return v, nil
}

func (v wordPiece) tokens(text string, limit int) []int {
	ids := []int{v["[CLS]"]}
	for word := range strings.FieldsSeq(normalize(text)) {
		ids = append(ids, v.pieces([]rune(word))...)
		if len(ids) >= limit {
			break
		}
	}
	return append(ids[:min(len(ids), limit-1)], v["[SEP]"])
}

// normalize prepares a text as BERT's uncased tokenizer does: it drops case, accents and control characters, and puts
// spaces around punctuation and Chinese characters.
func normalize(text string) string {
	var b strings.Builder
	for _, r := range norm.NFD.String(text) {
		isASCIISymbol := r < unicode.MaxASCII && unicode.IsSymbol(r)
		isChinese := unicode.Is(unicode.Han, r) && unicode.Is(unicode.Lo, r)
		switch {
		case r == '\t', r == '\n', r == '\r':
			b.WriteByte(' ')
		case r == unicode.ReplacementChar, unicode.In(r, unicode.Mn, unicode.Cc, unicode.Cf, unicode.Co):
		case isASCIISymbol, isChinese, unicode.IsPunct(r):
			b.WriteString(" " + string(r) + " ")
		default:
			b.WriteRune(unicode.ToLower(r))
		}
	}
	return b.String()
}

// pieces spells a word with the longest tokens of the vocabulary.
func (v wordPiece) pieces(word []rune) (ids []int) {
	if len(word) > maxWordRunes {
		return []int{v["[UNK]"]}
	}
	for prefix := ""; len(word) > 0; prefix = "##" {
		end := len(word)
		for ; end > 0; end-- {
			if id, found := v[prefix+string(word[:end])]; found {
				ids = append(ids, id)
				break
			}
		}
		if end == 0 {
			return []int{v["[UNK]"]}
		}
		word = word[end:]
	}
	return ids
}
