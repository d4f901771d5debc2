package recorded

// This file finds texts in an input that may have escaped, quoted or cut them, and removes them from it.

import (
	"html"
	"iter"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Lengths are those of skeletons, in bytes or in [letterCount].
const (
	// A text shorter than blockBytes may occur by chance, so it counts only if it occurs once.
	blockBytes = 12
	// A cut text is found in runs of minRunLetters. They must have its first minHeadLetters, half of it, or sureLetters.
	minRunLetters  = 2 * blockBytes
	minHeadLetters = 32
	sureLetters    = 160
	// maxBlocks bounds the index of the texts that may be cut, and maxCandidates the places of one block in it.
	maxBlocks     = 1 << 18
	maxCandidates = 16
	// maxOccurrences bounds the places of one whole text.
	maxOccurrences = 1000
)

var htmlEscape = regexp.MustCompile(`^(&(amp;)*#?\w{1,10};|<br ?/?>)`)

// skeleton is [Unescaped] without HTML escapes, quotation marks, and the marks that quote or list a line.
func skeleton(text string) iter.Seq2[rune, ByteRange] {
	return func(yield func(rune, ByteRange) bool) {
		end := 0
		for r, at := range Unescaped(text) {
			if at.Start < end {
				continue
			}
			if r == '&' || r == '<' {
				escape := htmlEscape.FindString(string(r) + text[at.End:min(len(text), at.End+24)])
				plain := html.UnescapeString(html.UnescapeString(escape))
				if r == '<' && escape != "" {
					plain = " "
				}
				if utf8.RuneCountInString(plain) == 1 {
					r, _ = utf8.DecodeRuneInString(plain)
					at.End += len(escape) - 1
				}
			}
			end = at.End
			isMark := unicode.IsSpace(r) || strings.ContainsRune("\"'`‘’“”>|#*-", r)
			if !isMark && !yield(r, at) {
				return
			}
		}
	}
}

func appendSkeleton(b []byte, text string) []byte {
	for r := range skeleton(text) {
		b = utf8.AppendRune(b, r)
	}
	return b
}

// A location is where the skeleton of an input has a text. It has no ranges if the text is absent.
type location struct {
	ranges []ByteRange
	cut    bool
}

// locate returns the location of each text. A passage that several texts share belongs to the longest text that the input
// has in full, so an unused document is not found in a similar one. A reply that quotes a part of a text does not count.
func locate(messages []message.Message, texts []string) []location {
	var unclaimed []byte // claimed bytes become zero
	var replies []ByteRange
	for _, m := range messages {
		start := len(unclaimed)
		for _, p := range m.Parts {
			unclaimed = appendSkeleton(unclaimed, p.Text)
		}
		if m.Role == message.Assistant {
			replies = append(replies, ByteRange{Start: start, End: len(unclaimed)})
		}
	}
	input := string(unclaimed)
	wanted := make([]string, len(texts))
	longestFirst := make([]int, len(texts))
	for i, text := range texts {
		wanted[i] = string(appendSkeleton(nil, text))
		longestFirst[i] = i
	}
	slices.SortStableFunc(longestFirst, func(a, b int) int { return len(wanted[b]) - len(wanted[a]) })
	found := make([]location, len(texts))
	for _, i := range longestFirst {
		found[i].ranges = occurrences(input, unclaimed, wanted[i])
		for _, at := range found[i].ranges {
			clear(unclaimed[at.Start:at.End])
			wanted[i] = ""
		}
	}
	for _, at := range replies {
		clear(unclaimed[at.Start:at.End])
	}
	locateCut(string(unclaimed), wanted, found)
	return found
}

// occurrencesOf returns the first places of a text in an input.
func occurrencesOf(text, input string) (all []ByteRange) {
	for from := 0; text != "" && len(all) < maxOccurrences; {
		offset := strings.Index(input[from:], text)
		if offset < 0 {
			break
		}
		at := ByteRange{Start: from + offset, End: from + offset + len(text)}
		all = append(all, at)
		from = at.End
	}
	return all
}

// occurrences returns the places of a whole text: those outside of longer texts, or else all.
func occurrences(input string, unclaimed []byte, text string) []ByteRange {
	all := occurrencesOf(text, input)
	var own []ByteRange
	for _, at := range all {
		if unclaimed[at.Start] != 0 || unclaimed[at.End-1] != 0 {
			own = append(own, at)
		}
	}
	if len(text) < blockBytes && len(own) != 1 {
		return nil
	}
	if own != nil {
		return own
	}
	return all
}

// A run is a range of the input that equals a part of one text, from an offset on.
type run struct {
	ByteRange
	text, offset int
}

// locateCut sets the locations of the texts of which the input has enough.
func locateCut(input string, texts []string, found []location) {
	ranges := map[int][]ByteRange{}
	covered := map[int]int{}
	enough := make([]int, len(texts))
	for i, text := range texts {
		enough[i] = min(sureLetters, letterCount(text)/2)
	}
	for _, r := range commonRuns(input, texts) {
		size := letterCount(input[r.Start:r.End])
		if size < sureLetters && input[r.End-1] == '?' { // the user asked the question that a page answers
			continue
		}
		ranges[r.text] = append(ranges[r.text], r.ByteRange)
		covered[r.text] += size
		isHead := r.offset == 0 && size >= minHeadLetters
		if isHead || found[r.text].cut || covered[r.text] >= enough[r.text] {
			found[r.text] = location{ranges: ranges[r.text], cut: true}
		}
	}
}

// letterCount returns about how many letters of an alphabet a text is worth, so that a limit means the same in any script.
func letterCount(text string) (count int) {
	for _, r := range text {
		switch {
		case r < utf8.RuneSelf:
			count++
		case unicode.In(r, unicode.Han, unicode.Hangul):
			count += 3
		case unicode.In(r, unicode.Hiragana, unicode.Katakana):
			count += 2
		default:
			count++
		}
	}
	return count
}

// commonRuns reads the input once, and takes the longest run at each position.
func commonRuns(input string, texts []string) (runs []run) {
	blocks := map[string][]run{}
	for i, text := range texts {
		for offset := 0; offset+blockBytes <= min(len(text), maxBlocks/len(texts)*blockBytes); offset += blockBytes {
			if block := text[offset : offset+blockBytes]; len(blocks[block]) < maxCandidates {
				blocks[block] = append(blocks[block], run{text: i, offset: offset})
			}
		}
	}
	done := 0
	for at := 0; at+blockBytes <= len(input); at = max(at+1, done) {
		var best run
		for _, r := range blocks[input[at:at+blockBytes]] {
			text := texts[r.text]
			r.ByteRange = ByteRange{Start: at, End: at}
			for rest := text[r.offset:]; rest != "" && strings.HasPrefix(input[r.End:], rest[:1]); rest = rest[1:] {
				r.End++
			}
			for r.Start > done && r.offset > 0 && input[r.Start-1] == text[r.offset-1] {
				r.Start--
				r.offset--
			}
			if r.End-r.Start > best.End-best.Start {
				best = r
			}
		}
		if letterCount(input[best.Start:best.End]) >= minRunLetters {
			runs = append(runs, best)
			done = best.End
		}
	}
	return runs
}

// removeRanges removes ranges that locate returned from the texts of the same messages.
func removeRanges(messages []message.Message, ranges []ByteRange) {
	slices.SortFunc(ranges, func(a, b ByteRange) int { return a.Start - b.Start })
	position := 0
	for _, m := range messages {
		for i, p := range m.Parts {
			var kept strings.Builder
			from := 0
			removing := false
			for r, at := range skeleton(p.Text) {
				start := position
				position += len(string(r))
				for len(ranges) > 0 && ranges[0].End < position {
					ranges = ranges[1:]
				}
				if len(ranges) == 0 || start < ranges[0].Start {
					removing = false
					continue
				}
				if !removing || start == ranges[0].Start { // what separates two passages stays
					kept.WriteString(p.Text[from:at.Start])
				}
				removing = true
				from = at.End
			}
			m.Parts[i].Text = kept.String() + p.Text[from:]
		}
	}
}
