package usage

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	"math"
	"strings"
	"testing"
)

func TestErrorsThatDifferInIDsAndNumbersAreOneGroup(t *testing.T) {
	for want, messages := range map[string][]string{
		"Rate limit for *: retry in * (*)": {
			"Rate limit for org-AbCd: retry in 1.5s (req_8f3a)", "Rate limit for org-x9:\n retry in 20ms (kQzXbWnRtYuPoLmA)",
			"Rate limit for deadbeef: retry in 1,200 (123e4567-e89b-12d3-a456-426614174000)",
		},
		"dial tcp *: refused at *.": {"dial tcp 127.0.0.1:443: refused at 2026-03-01T09:15:00.5+01:00."},
		"超时*秒":                      {"超时30秒", "超时5秒"},
		noMessage:                   {"", " \n"},

		"APIConnectionError: context_length_exceeded in HTTPSConnectionPool, BadRequestError": nil,
	} {
		for _, message := range append(messages, want) {
			if got := errorGroup(message); got != want {
				t.Errorf("%q: got %q, want %q", message, got, want)
			}
		}
	}
	long := errorGroup("Traceback " + strings.Repeat("in a feedback frame ", 100) + "KeyError")
	if !strings.HasPrefix(long, "Traceback") || !strings.HasSuffix(long, "KeyError") || errorGroup(long) != long {
		t.Errorf("a long error has the group %q", long)
	}
}

func TestATypicalErrorKeepsWhatMostErrorsShare(t *testing.T) {
	for want, messages := range map[string][]string{
		"billing API returned 503 for *": {"billing API returned 500 for o1", "billing API returned 503 for o2", "billing API returned 503 for o3"},
		"timed out after * s":            {"timed out after 1 s", "timed out after 2 s"},
		"no card *":                      {"no card 4242"},
		"":                               nil,
	} {
		if got := typicalError(messages); got != want {
			t.Errorf("%q: got %q, want %q", messages, got, want)
		}
	}
}

func TestScoreConditions(t *testing.T) {
	ratings := map[string]scoring.Ratings{
		"a b": {{Number: 1.0 / 3}}, "x<y": {{Number: math.NaN(), Label: "1"}}, "two": {{Number: 0.1}, {Number: 0.7}},
	}
	for text, want := range map[string]bool{
		"a b": true, "a": false, "a b=0.3333333333333333": true, " a b < true": true, "a b>=0.5": false, "a b!=rude": true,
		"a b!=0.3333333333333333": false, `"x<y"`: true, `"x<y"=1`: true, `"x<y"!=1`: false, `"x<y">0`: false,
		"two<0.4": false, "two<=0.4": true, "two>0.5": false, "two=0.7": true,
	} {
		filters, err := parseScoreFilters("score", []string{text})
		succeed(t, err)
		if got := filters[0].matchesRatings(ratings[filters[0].name]); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
	for _, text := range []string{"", "<1", "a<", "a!=", "=", "a<low", "a>NaN", strings.Repeat("a", 2000)} {
		if _, err := parseScoreFilters("score", []string{text}); err == nil {
			t.Errorf("%.20q is accepted", text)
		}
	}
}

func TestAnExcerptShowsTheMatch(t *testing.T) {
	filler := strings.Repeat("ɐ", 500) // its capital has more bytes
	for text, substring := range map[string]string{`C:\new`: `c:\N`, `C:\\new`: `c:\N`, `K\u00f6ln \ud83d\ude00`: "KÖLN 😀"} {
		got := excerpt(filler+text+filler, substring)
		if !strings.Contains(strings.ToLower(got), strings.ToLower(substring)) || len([]rune(got)) != excerptRunes+2 {
			t.Errorf("%q in %q: got %q", substring, text, got)
		}
	}
}
