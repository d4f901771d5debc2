package search

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// weighedAtRandom returns a question with three overlapping passages, none of which a text can cover fully.
func weighedAtRandom(t *testing.T, text string, random *rand.Rand) *Question {
	q := NewQuestion(t.Context(), text, time.Time{})
	var words []*weightedWord
	for _, w := range q.words {
		words = append(words, &weightedWord{word: w.word, weight: random.Float64()})
	}
	scale := 1 / float64(len(words))
	half := len(words) / 2
	q.passages = []passage{{words, scale / 2, 1}, {words[:half+1], scale, 2}, {words[half:], scale, 2}}
	q.indexPassages()
	return q
}

func TestCoverageIsThatOfTheBestOfAllWindows(t *testing.T) {
	words := strings.Fields("kayak harbor lantern get_weather weather walnut violin glacier saddle tulip")
	others := strings.Fields("get kayaks lorem ipsum dolor consectetur adipiscing größer")
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		q := weighedAtRandom(t, strings.Join(words, " "), random)
		var text string
		for range random.IntN(300) {
			if random.IntN(10) == 0 {
				text += words[random.IntN(len(words))] + " "
			}
			text += others[random.IntN(len(others))] + " "
		}
		var terms []placedTerm
		for _, t := range contentTokens(text, func(term) bool { return true }) {
			terms = append(terms, placedTerm{t.term, len([]rune(text[:t.start]))})
		}
		want := 0.0
		for _, first := range append(terms, placedTerm{}) {
			has := termsOf("Tulip")
			for _, o := range terms {
				if o.offset >= first.offset && o.offset < first.offset+windowChars {
					has[o.term] = true
				}
			}
			for _, p := range q.passages {
				want = max(want, p.coverage(has))
			}
		}
		if got := q.Coverage("Tulip", text); math.Abs(got-want) > 1e-6 {
			t.Errorf("seed %d: got %v, want %v", seed, got, want)
		}
	}
}
