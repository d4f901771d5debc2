package textdiff

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestDistantUnchangedLinesAreCounted(t *testing.T) {
	got := fmt.Sprintf("%q", Lines("a\nb\nc\nd\ne\nf", "a\nb\nc\nD\ne\nf", 1))
	if want := `["@ 2 unchanged lines" "  c" "- d" "+ D" "  e" "  f"]`; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestADifferenceHoldsBothTexts(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 0))
		var texts [2]string
		for range r.IntN(2000) {
			texts[r.IntN(2)] += []string{"\n", "a\n", "b\n", "é"}[r.IntN(4)]
		}
		lines := Lines(texts[0], texts[1], -1)
		for i, other := range []byte{'+', '-'} {
			var kept []string
			for _, l := range lines {
				if l.Op != other {
					kept = append(kept, l.Text)
				}
			}
			if got := strings.Join(kept, "\n"); got != texts[i] && texts[0] != texts[1] {
				t.Fatalf("seed %d: text %d is %q, want %q", seed, i, got, texts[i])
			}
		}
	}
}
