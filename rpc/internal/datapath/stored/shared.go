package stored

// This file stores the text of a span as copies from an earlier one, and restores it. The chain spans of an agent repeat
// its whole state.

import (
	"math/bits"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// MaxSharedDepth bounds the other spans that are read to restore one.
	MaxSharedDepth = 64
	// blockBytes is the unit in which a source is indexed, and minCopyBytes the shortest copy that is worth its numbers.
	blockBytes   = 16
	minCopyBytes = 48
	// maxCachedBytes bounds the texts that a SpanReader keeps.
	maxCachedBytes = 8 << 20
)

// A SpanText is the input and the output of a span.
type SpanText struct{ Input, Output string }

// Len returns the bytes of both.
func (t SpanText) Len() int { return len(t.Input) + len(t.Output) }

// Share returns what is left of a text without the parts that repeat a base or its own input, and the copies that
// restore them. The caller sets their base id and depth.
func (t SpanText) Share(base SpanText) (rest SpanText, shared *pb.SharedText) {
	source := base.Input + base.Output + t.Input
	index := indexBlocks(source)
	shared = &pb.SharedText{}
	rest.Input, shared.InputCopies = index.findCopies(t.Input, source[:base.Len()])
	rest.Output, shared.OutputCopies = index.findCopies(t.Output, source)
	return rest, shared
}

// A blockIndex is a hash table of the blocks of a source. A slot has the end of the first block with its hash, or 0.
type blockIndex []int

func indexBlocks(source string) blockIndex {
	index := make(blockIndex, 2<<bits.Len(uint(len(source)/blockBytes)))
	for end := blockBytes; end <= len(source); end += blockBytes {
		if slot := index.slot(source[end-blockBytes:]); *slot == 0 {
			*slot = end
		}
	}
	return index
}

// slot returns the slot of the block with which a text begins.
func (index blockIndex) slot(text string) *int {
	hash := uint32(2166136261) // FNV-1a
	for i := range blockBytes {
		hash = (hash ^ uint32(text[i])) * 16777619
	}
	return &index[int(hash>>8)&(len(index)-1)]
}

// findCopies returns a text without what a prefix of the indexed source has, and three numbers for each copy. It cuts
// between characters, so the rest is valid UTF-8.
func (index blockIndex) findCopies(text, source string) (string, []uint32) {
	var rest strings.Builder
	var copies []uint32
	done := 0
	for at := 0; at+blockBytes <= len(text); at++ {
		block := *index.slot(text[at:])
		if block == 0 || block > len(source) || source[block-blockBytes:block] != text[at:at+blockBytes] {
			continue
		}
		start := at
		end := at + blockBytes
		shift := block - blockBytes - at
		for start > done && start+shift > 0 && text[start-1] == source[start-1+shift] {
			start--
		}
		for end < len(text) && end+shift < len(source) && text[end] == source[end+shift] {
			end++
		}
		for start < end && !utf8.RuneStart(text[start]) {
			start++
		}
		for start < end && end < len(text) && !utf8.RuneStart(text[end]) {
			end--
		}
		if end-start >= minCopyBytes {
			rest.WriteString(text[done:start])
			copies = append(copies, uint32(start-done), uint32(start+shift), uint32(end-start)) // #nosec G115 -- a span is under 1 MB
			done = end
			at = end - 1
		}
	}
	return rest.String() + text[done:], copies
}

// appendCopies appends the text of a rest and its copies. It reports false if they do not fit the source.
func appendCopies(to []byte, rest string, copies []uint32, source []byte) ([]byte, bool) {
	limit := len(to) + graph.MaxContentBytes
	for ; len(copies) >= 3; copies = copies[3:] {
		own, offset, length := int(copies[0]), int(copies[1]), int(copies[2])
		if own > len(rest) || offset+length > len(source) || len(to)+length > limit {
			return to, false
		}
		to = append(append(to, rest[:own]...), source[offset:offset+length]...)
		rest = rest[own:]
	}
	return append(to, rest...), len(copies) == 0
}

// A SpanReader restores the texts of spans. It keeps recent ones, so reading spans in order reads each once.
type SpanReader struct {
	Read Source

	cache map[string]SpanText
	bytes int
}

// Text returns the whole text of a span. If a span that it needs is missing or does not fit, which only an import can
// cause, it returns the stored rest and false.
func (r *SpanReader) Text(n *pb.Node) (text SpanText, whole bool, err error) {
	rest := SpanText{Span(n).GetInput(), Span(n).GetOutput()}
	if Span(n).GetShared() == nil {
		return rest, true, nil
	}
	var chain []*pb.StoredSpan
	for next := n; ; {
		var cached bool
		text, cached = r.cache[next.Id]
		if cached {
			break
		}
		chain = append(chain, Span(next))
		baseID := Span(next).GetShared().GetBaseId()
		if baseID == "" {
			break
		}
		next, err = r.Read(baseID)
		if err != nil {
			return rest, false, err
		}
		if Span(next) == nil || next.SessionId != n.SessionId || len(chain) > MaxSharedDepth {
			return rest, false, nil
		}
	}
	text, whole = restore(text, chain)
	if !whole {
		return rest, false, nil
	}
	r.bytes += text.Len()
	if r.cache == nil || r.bytes > maxCachedBytes {
		r.cache = map[string]SpanText{}
		r.bytes = text.Len()
	}
	r.cache[n.Id] = text
	return text, true, nil
}

// restore returns the text of the first span of a chain, in which each is based on the next, and the last on base.
func restore(base SpanText, chain []*pb.StoredSpan) (SpanText, bool) {
	source := []byte(base.Input + base.Output)
	inputBytes := len(base.Input)
	var next []byte
	for i := len(chain) - 1; i >= 0; i-- {
		var inputFits, outputFits bool
		next, inputFits = appendCopies(next[:0], chain[i].Input, chain[i].Shared.GetInputCopies(), source)
		inputBytes = len(next)
		source = append(source, next...)
		next, outputFits = appendCopies(next, chain[i].Output, chain[i].Shared.GetOutputCopies(), source)
		if !inputFits || !outputFits {
			return SpanText{}, false
		}
		source, next = next, source
	}
	text := SpanText{string(source[:inputBytes]), string(source[inputBytes:])}
	return text, utf8.ValidString(text.Input) && utf8.ValidString(text.Output)
}

// Unshare gives a span its whole text in place of its copies, and reports whether the text is now complete. It ignores
// nodes that are not spans.
func (r *SpanReader) Unshare(n *pb.Node) (whole bool, err error) {
	text, whole, err := r.Text(n)
	if s := Span(n); whole && s != nil {
		s.Input = text.Input
		s.Output = text.Output
		s.Shared = nil
	}
	return whole, err
}
