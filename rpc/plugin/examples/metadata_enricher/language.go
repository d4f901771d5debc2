package metadataenricher

import (
	"math/bits"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A guesser detects a text's language from its script and, for Latin script, from its stop words. It is immutable.
type guesser struct {
	languages []string
	// words has a bit for each language that uses the word.
	words map[string]uint32
}

func newGuesser() *guesser {
	g := &guesser{words: map[string]uint32{}}
	for i, line := range strings.Split(strings.TrimSpace(stopWords), "\n") {
		language, words, _ := strings.Cut(line, " ")
		g.languages = append(g.languages, language)
		for _, w := range strings.Fields(words) {
			g.words[w] |= 1 << i
		}
	}
	return g
}

// #nosec G101 -- common words, not a credential
const stopWords = `
en the of and to in is that it for you with on are this be have not what how can from your please do we was my which there would should
de der die das und ist nicht ich ein eine zu mit für auf sie es den dem von wie sich auch wir bitte kann wird sind oder wenn was im bei
fr le la les des et est une un je vous dans pour que qui pas sur avec ce il du au nous plus sont être comment mon cette mais ou à
es el la los las de y que en es un una por para con no se del como mi más pero su qué cómo está al lo este hay son
it il la di che è e un una per non con sono le del della i si come mi più ma gli nel questo cosa ho alla dei anche
pt o a os as de que e do da em um uma para com não se por no na como mais mas você é dos ao isso são meu está
nl de het een en van is dat niet ik in je te op voor met zijn aan er wat hoe we dit ook maar naar kan bij deze wordt
sv och att det är en som på för med inte jag av den till har ett vi om hur kan från vad eller så men du detta
da og at det er en som på for med ikke jeg af den til har et vi om hvordan kan fra hvad eller så men du der dette
no og at det er en som på for med ikke jeg av den til har et vi om hvordan kan fra hva eller så men du dette hvor
fi ja on ei se että oli hän mutta ovat olen kun mitä miten voi tämä joka myös niin kuin minä sinä tai jos sen
pl i w na nie to jest się z do że jak co o dla ale czy po mam od są tym ten może przez jego tak który
cs a je se na v že to s z do jak co ale pro by jsem není jsou nebo tak když která jako po ve být
hu a az és hogy nem egy is van ez de meg mi ha mint csak volt vagy hogyan ezt el még lehet kell azt
ro și de la în a nu că pe cu o este un ce mai din pentru se sunt care cum eu sau dar am fi
tr ve bir bu için ne ile da de çok var mı ben daha nasıl olarak gibi ama değil olan kadar sen bana mi
id yang dan di ini itu untuk dengan tidak dari saya apa ada adalah ke bisa akan pada anda atau bagaimana kami juga
vi và là của có không một cho tôi được trong với các những này bạn để khi như thế nào người đã từ
`

// sampleBytes is the length of the prefix that is examined, about eighty words.
const sampleBytes = 512

// guess returns the ISO 639-1 code of a text's main language, or "" if it is unclear.
func (g *guesser) guess(text string) string {
	if len(text) > sampleBytes {
		text = text[:sampleBytes]
		for text != "" && !utf8.RuneStart(text[len(text)-1]) {
			text = text[:len(text)-1]
		}
	}
	var s scripts
	hits := make([]int, len(g.languages))
	var buffer [16]byte
	word := buffer[:0]
	for i := 0; i <= len(text); {
		r, size := rune(' '), 1
		if i < len(text) {
			r = rune(text[i])
			if r >= utf8.RuneSelf {
				r, size = utf8.DecodeRuneInString(text[i:])
			}
		}
		i += size
		if !isLetter(r) {
			if len(word) > 0 {
				for uses := g.words[string(word)]; uses != 0; uses &= uses - 1 {
					hits[bits.TrailingZeros32(uses)]++
				}
				word = buffer[:0]
			}
			continue
		}
		s.count(r)
		if len(word)+utf8.UTFMax <= len(buffer) {
			word = utf8.AppendRune(word, lower(r))
		}
	}
	if other := s.language(); other != "" {
		return other
	}
	return g.best(hits)
}

func isLetter(r rune) bool {
	if r < utf8.RuneSelf {
		return 'a' <= r|0x20 && r|0x20 <= 'z'
	}
	return unicode.IsLetter(r) || unicode.IsMark(r)
}

func lower(r rune) rune {
	if r < utf8.RuneSelf {
		return r | 0x20
	}
	return unicode.ToLower(r)
}

// best returns the language with the most stop words, or "" if there is a tie or it has fewer than three.
func (g *guesser) best(hits []int) string {
	most, second, at := 0, 0, 0
	for l, n := range hits {
		if n > most {
			second = most
			most = n
			at = l
		} else if n > second {
			second = n
		}
	}
	if most < 3 || most == second {
		return ""
	}
	return g.languages[at]
}

// scripts counts a text's letters by script, and the letters that are specific to a language.
type scripts struct {
	latin, kana, han, hangul, cyrillic, ukrainian, russian, arabic, persian, urdu int
	// others counts the letters in each of blocks.
	others [16]int
}

// block is a Unicode range that mainly one language uses.
type block struct {
	from, to rune
	language string
}

func blocks() [16]block {
	return [...]block{
		{0x0370, 0x03FF, "el"}, {0x0530, 0x058F, "hy"}, {0x0590, 0x05FF, "he"}, {0x0900, 0x097F, "hi"}, {0x0980, 0x09FF, "bn"}, {0x0A00, 0x0A7F, "pa"},
		{0x0A80, 0x0AFF, "gu"}, {0x0B80, 0x0BFF, "ta"}, {0x0C00, 0x0C7F, "te"}, {0x0C80, 0x0CFF, "kn"}, {0x0D00, 0x0D7F, "ml"}, {0x0E00, 0x0E7F, "th"},
		{0x1000, 0x109F, "my"}, {0x10A0, 0x10FF, "ka"}, {0x1200, 0x137F, "am"}, {0x1780, 0x17FF, "km"},
	}
}

func (s *scripts) count(r rune) {
	switch {
	case r < 0x0250 || 0x1E00 <= r && r <= 0x1EFF:
		s.latin++
	case 0x0400 <= r && r <= 0x052F:
		s.cyrillic++
		if strings.ContainsRune("іїєґІЇЄҐ", r) {
			s.ukrainian++
		}
		if strings.ContainsRune("ыэъёЫЭЪЁ", r) {
			s.russian++
		}
	case 0x0600 <= r && r <= 0x06FF:
		s.arabic++
		if strings.ContainsRune("پچژگ", r) {
			s.persian++
		}
		if strings.ContainsRune("ٹڈڑےں", r) {
			s.urdu++
		}
	case 0x3040 <= r && r <= 0x30FF:
		s.kana++
	case 0x3400 <= r && r <= 0x9FFF, 0x20000 <= r && r <= 0x323AF:
		s.han++
	case 0xAC00 <= r && r <= 0xD7AF, 0x1100 <= r && r <= 0x11FF:
		s.hangul++
	default:
		for i, b := range blocks() {
			if b.from <= r && r <= b.to {
				s.others[i]++
			}
		}
	}
}

// language returns the language of the dominant script, or "" if that is Latin or there are no letters. A Chinese,
// Japanese or Korean character counts as three letters.
func (s *scripts) language() string {
	language, most := "", s.latin
	choose := func(l string, n int) {
		if n > most {
			language, most = l, n
		}
	}
	choose(s.cjkLanguage(), 3*(s.han+s.kana+s.hangul))
	switch {
	case s.ukrainian > s.russian:
		choose("uk", s.cyrillic)
	default:
		choose("ru", s.cyrillic)
	}
	switch {
	case s.urdu > 0:
		choose("ur", s.arabic)
	case s.persian > 0:
		choose("fa", s.arabic)
	default:
		choose("ar", s.arabic)
	}
	for i, n := range s.others {
		choose(blocks()[i].language, n)
	}
	return language
}

func (s *scripts) cjkLanguage() string {
	switch {
	case s.hangul > s.han+s.kana:
		return "ko"
	case s.kana*10 > s.han:
		return "ja"
	}
	return "zh"
}
