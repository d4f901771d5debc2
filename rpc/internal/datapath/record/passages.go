package record

// This file finds known passages in a text, whatever its white space, quotes and JSON escapes.

import (
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

const (
	// maxScannedBytes bounds the beginning of a text that is searched.
	maxScannedBytes = graph.MaxContentBytes
	// A passage is recognized by its first maxPassageBytes. One shorter than minPassageBytes is ignored, because it may
	// occur by chance.
	minPassageBytes, maxPassageBytes = 8, 1024
	// maxComparisons bounds the digests that are computed for one text, and maxBlocks its recall blocks.
	maxComparisons, maxBlocks = 20_000, 16
)

// A foldedText is the unescaped characters of a text without its quotes, so that JSON and Python print a value alike.
type foldedText struct {
	text string
	// starts and ends have, for each byte of text, the range of its character in the original.
	starts, ends []int32
}

func fold(text string) foldedText {
	var f foldedText
	var b strings.Builder
	for r, at := range recorded.Unescaped(text[:min(len(text), maxScannedBytes)]) {
		if r == '"' || r == '\'' {
			continue
		}
		size, _ := b.WriteRune(r)
		for range size {
			f.starts = append(f.starts, int32(at.Start))
			f.ends = append(f.ends, int32(at.End))
		}
	}
	f.text = b.String()
	return f
}

// original returns where a part of the folded text is in the original. It is empty if the part is.
func (f foldedText) original(part recorded.ByteRange) recorded.ByteRange {
	if part.Start >= part.End || part.End > len(f.text) {
		return recorded.ByteRange{}
	}
	return recorded.ByteRange{Start: int(f.starts[part.Start]), End: int(f.ends[part.End-1])}
}

// folded is the inverse of original.
func (f foldedText) folded(part recorded.ByteRange) recorded.ByteRange {
	start, _ := slices.BinarySearch(f.starts, int32(part.Start))
	end, _ := slices.BinarySearch(f.starts, int32(part.End))
	return recorded.ByteRange{Start: start, End: end}
}

// mayHaveBlock reports whether a text has the name of a recall block's tag. Its brackets may be escaped.
func mayHaveBlock(text string) bool {
	return strings.Contains(text, graph.RecalledOpen[1:len(graph.RecalledOpen)-1])
}

// blocks returns the recall blocks of the text. An opening tag without an end, as in an instruction that explains the
// block, is not a part of the next one.
func (f foldedText) blocks() (all []recorded.ByteRange) {
	for from := 0; len(all) < maxBlocks; {
		length := strings.Index(f.text[from:], graph.RecalledClose)
		if length < 0 {
			break
		}
		end := from + length + len(graph.RecalledClose)
		if start := strings.LastIndex(f.text[from:end], graph.RecalledOpen); start >= 0 {
			all = append(all, recorded.ByteRange{Start: from + start, End: end})
		}
		from = end
	}
	return all
}

// A fingerprint recognizes a folded passage, and does not disclose it.
type fingerprint struct {
	// Anchor is a short hash of its first minPassageBytes, and Digest a keyed one of its first Length bytes.
	Anchor uint32
	Length int
	Digest []byte
}

func anchorOf(folded string) uint32 {
	return uint32(binary.LittleEndian.Uint64([]byte(folded[:minPassageBytes])) * 0x9e3779b97f4a7c15 >> 44)
}

// fingerprints returns the fingerprints of the passages that are long enough.
func fingerprints(d *keyed.Digester, passages ...string) (all []fingerprint) {
	for _, passage := range passages {
		text := fold(passage[:min(len(passage), 8*maxPassageBytes)]).text
		text = text[:min(len(text), maxPassageBytes)]
		if len(text) >= minPassageBytes {
			all = append(all, fingerprint{anchorOf(text), len(text), d.Sum("passage", text)})
		}
	}
	return all
}

// findPassages yields the digest and the offset of each passage in a text, in one pass. Of two that overlap it takes the
// earlier, and then the longer.
func findPassages(d *keyed.Digester, f foldedText, wanted []fingerprint) iter.Seq2[string, recorded.ByteRange] {
	lengths := map[uint32][]int{}
	digests := map[string]bool{}
	for _, w := range slices.SortedFunc(slices.Values(wanted), func(a, b fingerprint) int { return cmp.Compare(b.Length, a.Length) }) {
		if known := lengths[w.Anchor]; len(known) == 0 || known[len(known)-1] != w.Length {
			lengths[w.Anchor] = append(known, w.Length)
		}
		digests[string(w.Digest)] = true
	}
	return func(yield func(string, recorded.ByteRange) bool) {
		for at, compared := 0, 0; at+minPassageBytes <= len(f.text) && compared < maxComparisons; at++ {
			for _, length := range lengths[anchorOf(f.text[at:])] {
				compared++
				digest := string(d.Sum("passage", f.text[at:min(at+length, len(f.text))]))
				if !digests[digest] {
					continue
				}
				end := min(at+length, len(f.text))
				if !yield(digest, recorded.ByteRange{Start: at, End: end}) {
					return
				}
				at = end - 1
				break
			}
		}
	}
}
