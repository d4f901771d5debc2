package search

import (
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

var treebanks = flag.String("treebanks", "", "directory with CoNLL-U files of Universal Dependencies, for BenchmarkWordForms")

// A labelledWord is a word as its sentence has it, with the dictionary form that the treebank gives.
type labelledWord struct {
	written, lemma string
	isNoun         bool
	// terms are those that the word has in its sentence.
	terms map[term]bool
}

// BenchmarkWordForms searches real sentences for the dictionary form of each of their nouns. It reports the share of a
// noun's other forms that are found, and the share of a query's matches that belong to another dictionary form.
func BenchmarkWordForms(b *testing.B) {
	files, err := filepath.Glob(filepath.Join(*treebanks, "*.conllu"))
	if err != nil || len(files) == 0 {
		b.Skip("needs -treebanks DIR")
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			b.Fatal(err)
		}
		b.Run(strings.TrimSuffix(filepath.Base(file), ".conllu"), func(b *testing.B) {
			var words []labelledWord
			for sentence := range strings.SplitSeq(string(content), "\n\n") {
				words = append(words, readSentence(sentence)...)
			}
			measureForms(b, words)
		})
	}
}

// readSentence returns the nouns, names, verbs, adjectives and adverbs of a sentence in CoNLL-U.
func readSentence(sentence string) (words []labelledWord) {
	_, text, _ := strings.Cut(sentence, "# text = ")
	text, _, _ = strings.Cut(text, "\n")
	termsByWord := map[string]map[term]bool{}
	new(analyzer).allTerms(text, func(t token) {
		written := text[t.start:t.end]
		if termsByWord[written] == nil {
			termsByWord[written] = map[term]bool{}
		}
		termsByWord[written][t.term] = true
	})
	joined, joinedUntil := "", 0 // a word that the treebank splits, such as a noun with its preposition
	for line := range strings.Lines(sentence) {
		columns := strings.Split(line, "\t")
		if len(columns) < 4 {
			continue
		}
		first, last, isJoined := strings.Cut(columns[0], "-")
		if isJoined {
			joined = columns[1]
			joinedUntil, _ = strconv.Atoi(last) // without a number, the parts count as words
			continue
		}
		w := labelledWord{written: columns[1], lemma: withoutMarks(columns[2]), isNoun: columns[3] == "NOUN"}
		if number, err := strconv.Atoi(first); err == nil && number <= joinedUntil {
			w.written = joined
		}
		w.terms = termsByWord[w.written]
		if w.terms != nil && strings.Contains("NOUN PROPN VERB ADJ ADV", columns[3]) {
			words = append(words, w)
		}
	}
	return words
}

// withoutMarks removes the vowel signs of an Arabic dictionary form, which nobody types.
func withoutMarks(lemma string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsMark(r) {
			return -1
		}
		return r
	}, strings.ReplaceAll(norm.NFC.String(lemma), "ٱ", "ا"))
}

func measureForms(b *testing.B, words []labelledWord) {
	byTerm := map[term][]int{}
	formsOf := map[string][]int{}
	terms := 0
	for i, w := range words {
		for t := range w.terms {
			byTerm[t] = append(byTerm[t], i)
			terms++
		}
		if w.isNoun && foldUnicode(w.written) != foldUnicode(w.lemma) {
			formsOf[w.lemma] = append(formsOf[w.lemma], i)
		}
	}
	var forms, found, queries, wrong float64
	for lemma, wanted := range formsOf {
		q := new(analyzer).parse(lemma)
		if len(q.words) != 1 {
			continue
		}
		matches := map[int]bool{}
		for _, t := range append(q.words[0].stems, q.words[0].term) {
			for _, i := range byTerm[t] {
				matches[i] = true
			}
		}
		for _, i := range wanted {
			forms++
			if matches[i] {
				found++
			}
		}
		queries += float64(min(len(matches), 1))
		for i := range matches {
			if folded := foldUnicode(lemma); foldUnicode(words[i].lemma) != folded && foldUnicode(words[i].written) != folded {
				wrong += 1 / float64(len(matches))
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(forms, "forms")
	b.ReportMetric(100*found/forms, "found-%")
	b.ReportMetric(100*wrong/queries, "other-word-%")
	b.ReportMetric(float64(terms)/float64(len(words)), "terms/word")
}
