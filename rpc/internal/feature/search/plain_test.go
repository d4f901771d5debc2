package search

import (
	"testing"
	"unicode/utf8"
)

var plainTexts = map[string]string{
	`HTTP 400: {"detail": "\u0417\u0430\nibis"}`:      "HTTP 400: {\"detail\": \"За\nibis\"}",
	`{"a": "{\"b\": \"x\\ny \\u00e9\"}"}`:             "{\"a\": \"{\"b\": \"x\ny é\"}\"}",
	`{'text': 'it\'s\nfine', 'raw': b'\xc3\xa9'}`:     "{'text': 'it's\nfine', 'raw': b'é'}",
	`Result(text='caf\xe9\t\U0001f680')`:              "Result(text='café\t🚀')",
	`["\ud83d\ude80", "a\/b", "cut\noff \u00`:         "[\"🚀\", \"a/b\", \"cut\noff ",
	`{"path": "C:\\new\\table.txt"}`:                  `{"path": "C:\new\table.txt"}`,
	`open("C:\new\table.txt"), it's in src\new`:       `open("C:\new\table.txt"), it's in src\new`,
	`pattern: "\d+\n"`:                                `pattern: "\d+\n"`,
	"\x1b[1;31merr\x1b[0m\x1b[Kor\x1b(B\x1b[2Gnext":   "error next",
	"\x1b]8;;https://example.com\x1b\\link\x1b]8;;\a": "link",
	`{"out": "\u001b[31mFAILED\u001b[0m"}`:            `{"out": "FAILED"}`,
	`echo \033[33m404\x1b[0m`:                         `echo 404`,
}

func TestEscapesAndTerminalCodesAreResolved(t *testing.T) {
	for text, want := range plainTexts {
		if got := plainText(text); got != want {
			t.Errorf("plainText(%q) = %q, want %q", text, got, want)
		}
	}
}

func FuzzPlainTextIsValidAndItsTermsAreWithinIt(f *testing.F) {
	for text := range plainTexts {
		f.Add(text)
	}
	a := new(analyzer)
	f.Fuzz(func(t *testing.T, text string) {
		plain := plainText(text)
		if utf8.ValidString(text) && !utf8.ValidString(plain) {
			t.Errorf("plainText(%q) = %q", text, plain)
		}
		q := a.parse(text)
		s := &searcher{query: q, analyzer: a, filter: &filter{index: &index{}}}
		for _, w := range q.words {
			s.terms = append(s.terms, &postings{terms: []term{w.term}, weight: 1, prefix: w.prefix})
			if w.prefix != nil {
				must(s.postingsOfPrefix(w.prefix))
			}
		}
		for _, h := range s.highlightsOf(plain) {
			if h.start >= h.end || h.end > len(plain) || utf8.ValidString(plain) && !utf8.ValidString(plain[h.start:h.end]) {
				t.Errorf("%q has the highlight %v", plain, h)
			}
		}
	})
}
