package minilm

// This file splits a text as SentencePiece's Unigram model does. Each piece has a log probability, and a word becomes the
// pieces with the highest sum: "unhappiest" is "▁un", "ha", "ppi", "est".

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// wordStart stands for the space before a word.
	wordStart = '▁'
	// The ids of the control pieces. No text spells them: "<s>" in a message stays three characters.
	startID, endID, unknownID = 0, 2, 3
	// unknownPenalty is how far a character without a piece scores below the rarest piece.
	unknownPenalty = 10
	noPiece        = -1
)

// A unigram is a trie of pieces in breadth-first order, which takes less memory than a map. The children of node n are
// the nodes from first[n] up to first[n+1].
type unigram struct {
	first []int32
	// labels has the byte that leads to each node, and ids the piece that ends there, or noPiece.
	labels []byte
	ids    []int32
	// scores is indexed by id.
	scores       []float32
	unknownScore float64
	characters   characterMap
}

type piece struct {
	text string
	id   int32
}

// readUnigram reads a tokenizer.json.
func readUnigram(r io.Reader) (tokenizer, error) {
	var file struct {
		Normalizer struct {
			Map []byte `json:"precompiled_charsmap"`
		} `json:"normalizer"`
		Model struct {
			Vocab [][2]any `json:"vocab"`
		} `json:"model"`
	}
	if err := json.UnmarshalRead(r, &file); err != nil {
		return nil, fmt.Errorf("reading the vocabulary: %w", err)
	}
	u := &unigram{characters: newCharacterMap(file.Normalizer.Map), scores: make([]float32, len(file.Model.Vocab))}
	pieces := make([]piece, 0, len(file.Model.Vocab))
	for id, entry := range file.Model.Vocab {
		text, _ := entry[0].(string)
		score, _ := entry[1].(float64)
		if score < 0 { // a control piece has the score 0
			pieces = append(pieces, piece{text, int32(id)})
		}
		u.scores[id] = float32(score)
	}
	u.unknownScore = float64(slices.Min(u.scores)) - unknownPenalty
	u.buildTrie(pieces)
	return u, nil
}

func (u *unigram) buildTrie(pieces []piece) {
	slices.SortFunc(pieces, func(a, b piece) int { return cmp.Compare(a.text, b.text) })
	u.labels = []byte{0} // no byte leads to the root
	// A level has, for each node of one depth, the pieces that begin with the node's path.
	level := [][]piece{pieces}
	for depth := 0; len(level) > 0; depth++ {
		var next [][]piece
		for _, rest := range level {
			id := int32(noPiece)
			if len(rest[0].text) == depth {
				id = rest[0].id
				rest = rest[1:]
			}
			u.ids = append(u.ids, id)
			u.first = append(u.first, int32(len(u.labels)))
			for len(rest) > 0 {
				label := rest[0].text[depth]
				count := 1
				for count < len(rest) && rest[count].text[depth] == label {
					count++
				}
				u.labels = append(u.labels, label)
				next = append(next, rest[:count])
				rest = rest[count:]
			}
		}
		level = next
	}
	u.first = append(u.first, int32(len(u.labels)))
}

func (*unigram) readsScript(string) bool   { return true }
func (*unigram) readsLanguage(string) bool { return true }
func (*unigram) isForeign(string) bool     { return false }

func (u *unigram) tokens(text string, limit int) []int {
	ids := []int{startID}
	for word := range strings.FieldsFuncSeq(u.characters.normalize(text), unicode.IsSpace) {
		ids = append(ids, u.pieces(string(wordStart)+word)...)
		if len(ids) >= limit {
			break
		}
	}
	return append(ids[:min(len(ids), limit-1)], endID)
}

// A spelling is the best way to spell a word up to some byte.
type spelling struct {
	score float64
	// The last piece begins at the byte from, and has this id.
	from, id int32
}

// pieces spells a word with the Viterbi algorithm. A run of characters without a piece becomes one unknownID.
func (u *unigram) pieces(word string) (ids []int) {
	best := make([]spelling, len(word)+1)
	for i := range len(word) {
		best[i+1].score = math.Inf(-1)
	}
	extend := func(from, to int, id int32, score float64) {
		if sum := best[from].score + score; sum > best[to].score {
			best[to] = spelling{sum, int32(from), id}
		}
	}
	for from, r := range word {
		extend(from, from+utf8.RuneLen(r), unknownID, u.unknownScore)
		node := int32(0)
		for to := from; to < len(word); to++ {
			child := bytes.IndexByte(u.labels[u.first[node]:u.first[node+1]], word[to])
			if child < 0 {
				break
			}
			node = u.first[node] + int32(child)
			if id := u.ids[node]; id != noPiece {
				extend(from, to+1, id, float64(u.scores[id]))
			}
		}
	}
	for at := int32(len(word)); at > 0; at = best[at].from {
		ids = append(ids, int(best[at].id))
	}
	slices.Reverse(ids)
	return slices.CompactFunc(ids, func(a, b int) bool { return a == unknownID && b == unknownID })
}
