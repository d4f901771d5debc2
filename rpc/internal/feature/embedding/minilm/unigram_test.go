package minilm

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// buildCharacterMap writes a table in the format of SentencePiece. Each node gets a block of its own for its children.
func buildCharacterMap(t *testing.T, replacements map[string]string) []byte {
	const block = 256
	units := make([]uint32, 2*block)
	units[0] = block << 10
	var texts []byte
	for from, to := range replacements {
		children := uint32(block)
		var node uint32
		for _, label := range []byte(from) {
			node = children ^ uint32(label)
			if units[node] == 0 {
				units[node] = (node^uint32(len(units)))<<10 | uint32(label)
				units = append(units, make([]uint32, block)...)
			}
			children = node ^ units[node]>>10
		}
		units[node] |= 1 << 8
		units[children] = 1<<31 | uint32(len(texts))
		texts = append(texts, to+"\x00"...)
	}
	data, err := binary.Append(nil, binary.LittleEndian, append([]uint32{uint32(4 * len(units))}, units...))
	if err != nil {
		t.Fatal(err)
	}
	return append(data, texts...)
}

func TestUnigramFindsTheMostLikelyPieces(t *testing.T) {
	vocabulary := [][2]any{
		{"<s>", 0}, {"<pad>", 0}, {"</s>", 0}, {"<unk>", 0}, {"▁", -2}, {"▁a", -3}, {"▁ab", -4}, {"b", -5}, {"c", -9}, {"bc", -3},
		{"カ", -4}, {"ガ", -4}, {"<", -4}, {"s", -4}, {">", -4},
	}
	table := buildCharacterMap(t, map[string]string{"ａ": "a", "ｶ": "カ", "ｶﾞ": "ガ", "\u200b": " ", "\x01": ""})
	file, err := json.Marshal(map[string]any{
		"normalizer": map[string]any{"precompiled_charsmap": table}, "model": map[string]any{"vocab": vocabulary},
	})
	if err != nil {
		t.Fatal(err)
	}
	u, err := readUnigram(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{
		"":                       "",
		"ab":                     "▁ab",
		"abc":                    "▁a bc", // the longest first piece is not the best
		" a\n\ta\u200ba ":        "▁a ▁a ▁a",
		"ａ\x01b":                 "▁ab",
		"ｶｶﾞｶ":                   "▁ カ ガ カ",
		"a🐈🐈b\x00":               "▁a <unk> b <unk>",
		"a\xff\xe3a":             "▁a ▁a",
		"<s>":                    "▁ < s >",
		strings.Repeat("b", 999): "▁ b b b b b",
	} {
		var got []string
		for _, id := range u.tokens(text, 8) {
			got = append(got, vocabulary[id][0].(string))
		}
		if !slices.Equal(got, strings.Fields("<s> "+want+" </s>")) {
			t.Errorf("%.20q: got %q, want %q", text, got, want)
		}
	}
}
