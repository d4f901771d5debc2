package search

import (
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
)

func TestAPhraseMatchesWhatAReaderWouldExpect(t *testing.T) {
	a := new(analyzer)
	for _, c := range []struct {
		phrase, text string
		want         bool
	}{
		{"running dogs", "The dog RUNS; running, dog!", true},
		{"children buy", "a child bought", true},
		{"dogs running", "running dogs", false},
		{"cafe strasse", "Café Straße", true},
		{"café", "cafe\u0301", true},
		{"istanbul", "İSTANBUL", true},
		{"οδος", "ΟΔΌΣ", true},
		{"abc", "ＡＢＣ", true},
		{"get weather", "calls get_weather", true},
		{"get_weather now", "getWeather now", true},
		{"javascript engine", "a JavaScript engine", true},
		{"JavaScript engine", "a javascript engine", true},
		{"http server", "HTTPServer", true},
		{"url", "URLs", true},
		{"3.14", "314", false},
		{"c++", "in C++17 or C#.", true},
		{"c#", "in C++17 or C#.", true},
		{"c++", "the C-suite, C#", false},
		{"example.com", "ada@example.com", true},
		{"caroline", "Caroline’s", true},
		{"to be or not", "to be, or not to be", true},
		{"a a b", "a a a b", true},
		{"東京", "私は東京都に住む", true},
		{"京東", "私は東京都に住む", false},
		{"猫", "我的猫很好", true},
		{"ガス", "ｶﾞｽ代", true},
		{"カス", "ガス代", false},
		{"서울", "\u1109\u1165\u110b\u116e\u11af에서", true},
		{"gpt 模型", "用GPT模型", true},
		{"किताब", "कताब", false},
		{"🚀", "go🚀", true},
		{"zebra", plainText(`{"a": "x\nzebra"}`), true},
		{"café", plainText(`["caf\u00e9"]`), true},
		{"new", plainText(`[not JSON] C:\new`), true},
	} {
		if got := a.parse(`"` + c.phrase + `"`).required[0].in(a, c.text); got != c.want {
			t.Errorf("%q in %q = %v, want %v", c.phrase, c.text, got, c.want)
		}
	}
}

func TestOperatorsOfAQuery(t *testing.T) {
	a := new(analyzer)
	for text, want := range map[string][3]int{ // words, required, excluded
		`the refund policy`:          {2, 0, 0},
		`to be`:                      {2, 0, 0},
		`"refund policy" -draft`:     {2, 1, 1},
		`“refund policy” -"a draft"`: {2, 1, 1},
		`who wrote "Dune"?`:          {2, 0, 0},
		`"refund policy`:             {2, 0, 0},
		`--verbose -5 x - y e-mail`:  {5, 0, 0},
		`{"city":"Paris"}`:           {2, 0, 0},
		`東京都`:                        {2, 0, 0},
		`"" - ( ) * \`:               {0, 0, 0},
	} {
		if q := a.parse(text); [3]int{len(q.words), len(q.required), len(q.excluded)} != want {
			t.Errorf("%s has %d words, %d phrases and %d exclusions, want %v", text, len(q.words), len(q.required), len(q.excluded), want)
		}
	}
}

func TestDatesOfAQuery(t *testing.T) {
	for text, want := range map[string][]date{
		"on 8 May, 2023":            {{2023, time.May, 8}},
		"October 13th 2023":         {{2023, time.October, 13}},
		"in may or December 2022":   {{0, time.May, 0}, {2022, time.December, 0}},
		"2024-02-29T10:00, 2024-03": {{2024, time.February, 29}, {2024, time.March, 0}},
		"you may march with Jan":    nil,
	} {
		if got := datesIn(text); !cmp.Equal(got, want, cmp.AllowUnexported(date{})) {
			t.Errorf("dates in %q = %v, want %v", text, got, want)
		}
	}
}

func FuzzAnyTextIsAQueryAndHasItself(f *testing.F) {
	for _, seed := range []string{"", `-"`, "a_-b..c@", "\u0301東\u3099ー x\xff", "getHTTPURLs2Go", "🚀\ufe0f-é", "ب٣.١-ü", "aab ـ ıi", `"a" -b "`} {
		f.Add(seed)
	}
	a := new(analyzer)
	f.Fuzz(func(t *testing.T, text string) {
		q := a.parse(text)
		(&searcher{query: q}).topicText()
		if _, all := a.words(text, 0, len(text)); len(all) > 0 && !all.in(a, text) {
			t.Errorf("%q does not have itself as a phrase", text)
		}
		if slices.ContainsFunc(q.words, func(w word) bool { return w.start >= w.end || !utf8.RuneStart(text[w.start]) }) {
			t.Errorf("%q has a word with a bad range", text)
		}
	})
}

// BenchmarkLongestQueries parses queries of the greatest length. None may be much slower than the others.
func BenchmarkLongestQueries(b *testing.B) {
	for _, unit := range []string{"x ", "log line x ", `"a b" `, `-a `, "a_", "東京", `a" `} {
		b.Run(unit, func(b *testing.B) {
			a, text := new(analyzer), strings.Repeat(unit, MaxQueryBytes/len(unit))
			for b.Loop() {
				a.parse(text)
			}
		})
	}
}
