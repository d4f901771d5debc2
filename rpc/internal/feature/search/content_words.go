package search

// This file decides which words of a question say what it is about. The word lists are model-written.

import (
	"slices"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// A contentWord is a word of a question that is not a function word.
type contentWord struct {
	word
	evidence evidence
	// piece marks a part of another word, or of a phrase that names a time. It does not count for the coverage.
	piece bool
}

// evidence is how strongly it indicates relevance that a text shares this one rare word with a question.
type evidence uint8

const (
	// A weak word does not make a text relevant by itself.
	weak evidence = iota
	// ifAlone applies to a single Han character. It is enough if the text has it as a word of its own.
	ifAlone
	strong
)

// articles are the most frequent of the function words that are also English words, names or abbreviations.
var articles = strings.Fields(`au aux com con da das de del dem den des di die du el em en er es et il im je la las le les
	los ne par per se sur un van`)

// contentWords returns the content words of a query in their order, with repetitions.
func (a *analyzer) contentWords(q *query) (all []contentWord) {
	text := q.text
	isFunctionWord, stemming := functionWordsOf(q)
	add := func(w word, piece bool) {
		written := text[w.start:w.end]
		if w.stop || isFunctionWord(written) {
			return
		}
		if w.span == 0 && w.stems == nil {
			w.stems = a.stems(a.otherSpellings(written, w.traits), written, w.traits, stemming)
		}
		c := contentWord{w, strong, piece}
		plain := asciiDigits(written)
		isTwoDigits := len(plain) == 2 && strings.Trim(plain, "0123456789") == ""
		if vocabulary().general[w.term] || len(plain) == 1 || isTwoDigits {
			c.evidence = weak
		}
		all = append(all, c)
	}
	for _, w := range q.words {
		if w.character {
			continue
		}
		add(w, false)
		written := text[w.start:w.end]
		if isHyphenated(written) {
			a.tokens(written, func(t token) {
				t.start, t.end = t.start+w.start, t.end+w.start
				if t.span == 0 {
					add(word{token: t}, true)
				}
			})
		}
	}
	for _, run := range unspacedRuns(q.parts) {
		all = append(all, a.wordsOfRun(text, run)...)
	}
	slices.SortStableFunc(all, func(a, b contentWord) int { return a.start - b.start })
	return all
}

// isHyphenated reports whether a text is words that hyphens join, such as peanut-free, and no other identifier.
func isHyphenated(text string) bool {
	return strings.Contains(text, "-") && !strings.ContainsFunc(text, func(r rune) bool { return r != '-' && !unicode.IsLetter(r) })
}

// functionWordsOf returns the test for the function words of a text, and the languages in which it is stemmed. In a text
// without English, one article shows a language too.
func functionWordsOf(q *query) (isFunctionWord func(string) bool, stemming languageSet) {
	var d detector
	var byArticles languageSet
	for _, t := range q.parts {
		d.add(q.text, t)
		if written := q.text[t.start:t.end]; slices.Contains(articles, strings.ToLower(written)) && written != strings.ToUpper(written) {
			byArticles |= functionWords()[spelling(written)] &^ ambiguous
		}
	}
	own := d.languages(1)
	return func(written string) bool {
		in := functionWords()[spelling(written)]
		if own != 0 { // German Ei is an egg, whatever it is in Finnish
			return in&own != 0
		}
		return d.english == 0 && in&byArticles != 0 || IsFunctionWord(written)
	}, d.stemming(q.text)
}

// unspacedRuns returns the sequences of adjacent characters of scripts without spaces.
func unspacedRuns(parts []token) (runs [][]token) {
	for i, t := range parts {
		switch {
		case !t.character:
		case i > 0 && parts[i-1].character && parts[i-1].end == t.start:
			runs[len(runs)-1] = append(runs[len(runs)-1], t)
		default:
			runs = append(runs, []token{t})
		}
	}
	return runs
}

const (
	// particles are never part of a word with a Han character. Other function characters are, as in 吉他 and 京都.
	particles = "的了是我你您她它们們吗嗎呢这這那哪很也私何のはがをにでともへ"
	// grammaticalHan adds numerals, classifiers, auxiliaries and prepositions to the function words of one character.
	grammaticalHan = "一两兩几幾只隻些份位种種条條张張件本次会會能要想可以对對请請为為还還又再才最太更而及于於着过過得地之其此该該让讓向跟到里裡什么麼怎"
	// grammaticalKana is what Japanese particles and endings are written with.
	grammaticalKana = "あいうえおかがきくけこさしすせそただちっつてでとどなにねのはへまもやょよらりるれろわをん"
	// grammaticalHangul are dependent nouns and adverbs of one syllable.
	grammaticalHangul = "수것거때등안못잘좀더또왜뭐한할게건적중후전"
	// koreanAuxiliaries begin the forms of to be, to lack and to become, and hardly any noun.
	koreanAuxiliaries = "있없돼됩될않했"
)

// wordsOfRun returns the content words of a run of characters that has no word boundaries.
func (a *analyzer) wordsOfRun(text string, run []token) (all []contentWord) {
	letters := make([]rune, len(run))
	for i, t := range run {
		letters[i], _ = utf8.DecodeRuneInString(text[t.start:])
	}
	pairAt := func(i int) word {
		pair := a.token(text, run[i].start, run[i+1].end)
		pair.span, pair.character = 2, true
		return word{token: pair}
	}
	tripleAt := func(i int) word {
		return word{token: a.token(text, run[i].start, run[i+2].end), parts: []term{pairAt(i).term, pairAt(i + 1).term}}
	}
	add := func(w word, e evidence, piece bool) {
		if vocabulary().general[w.term] {
			e = weak
		}
		if !w.stop && (e != weak || !piece) {
			all = append(all, contentWord{w, e, piece})
		}
	}
	for i, r := range letters {
		single, last := word{token: run[i]}, i+1 == len(run)
		switch {
		case len(run) == 1:
			if !isGrammatical(r) {
				add(single, strong, false)
			}
		case unicode.In(r, unicode.Thai, unicode.Lao, unicode.Khmer, unicode.Myanmar): // alphabets: two letters say little
			if i+2 < len(run) {
				add(tripleAt(i), strong, false)
			} else if len(run) == 2 && i == 0 {
				add(pairAt(i), strong, false)
			}
		case unicode.Is(unicode.Hangul, r): // a run is a word, with its stem first
			if last || i == 0 && strings.ContainsRune(koreanAuxiliaries, r) {
				return all
			}
			if i == 0 {
				add(pairAt(i), strong, false)
			} else {
				add(pairAt(i), weak, false)
			}
			beginsTwoSyllables := i == 0 && len(run) == 2
			if beginsTwoSyllables && !isGrammatical(r) && strings.ContainsRune("은는이가을를", letters[1]) {
				add(single, strong, true)
			}
		case r == 'ー':
		case !last && letters[i+1] == 'ー': // with its length mark, a kana is one syllable of many words
			if i+2 < len(run) && unicode.Is(unicode.Katakana, letters[i+2]) {
				add(tripleAt(i), strong, false)
			} else if i == 0 || !unicode.Is(unicode.Katakana, letters[i-1]) && letters[i-1] != 'ー' {
				add(pairAt(i), strong, false)
			}
		default:
			switch {
			case !isContentHan(r), i > 0 && isCommon(pairAt(i-1)), !last && isCommon(pairAt(i)):
			case standsAlone(letters, i):
				add(single, strong, true)
			default:
				add(single, ifAlone, true)
			}
			if !last && !isFunctionPair(r, letters[i+1]) {
				add(pairAt(i), pairEvidence(r, letters[i+1]), false)
			}
		}
	}
	return all
}

func isCommon(w word) bool { return w.stop || vocabulary().general[w.term] }

func isGrammatical(r rune) bool {
	return strings.ContainsRune(particles+grammaticalHan+grammaticalKana+grammaticalHangul, r) || IsFunctionWord(string(r))
}

func isContentHan(r rune) bool { return unicode.Is(unicode.Han, r) && !isGrammatical(r) }

// standsAlone reports whether a Han character has no neighbor that it could form a word with.
func standsAlone(letters []rune, i int) bool {
	if i > 0 && isContentHan(letters[i-1]) {
		return false
	}
	return i+1 == len(letters) || !isContentHan(letters[i+1])
}

func isFunctionPair(first, second rune) bool {
	hasParticle := strings.ContainsRune(particles, first) || strings.ContainsRune(particles, second)
	return hasParticle || isGrammatical(first) && isGrammatical(second)
}

// pairEvidence is weak for a Han character with its hiragana ending, because the character alone carries the meaning.
func pairEvidence(first, second rune) evidence {
	if unicode.Is(unicode.Hiragana, first) != unicode.Is(unicode.Hiragana, second) {
		return weak
	}
	return strong
}

var thaiFunctionWords = sync.OnceValue(func() *strings.Replacer {
	var pairs []string
	for w := range strings.FieldsSeq(`ครับ ค่ะ คะ ฉัน ผม คุณ เขา เรา สามารถ อย่างไร อะไร ที่ไหน ทำไม เมื่อไร ไหม หรือ และ แต่ กับ ของ ที่ เป็น คือ อยู่
		ได้ ไม่ ให้ จะ แล้ว กำลัง ว่า นี้ นั้น จาก ใน เพราะ ถ้า ต้อง ควร ความ ด้วย หน่อย`) {
		pairs = append(pairs, w, strings.Repeat(" ", len(w)))
	}
	return strings.NewReplacer(pairs...)
})

// blankThaiFunctionWords replaces Thai function words with spaces. They are longer than the character pairs that serve
// as terms.
func blankThaiFunctionWords(text string) string { return thaiFunctionWords().Replace(text) }
