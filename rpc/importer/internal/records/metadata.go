package records

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Limits of imported metadata.
const (
	// MaxValueBytes is how much of one value of the file goes into metadata.
	MaxValueBytes = 4 << 10
	// maxDepth is how far objects are taken apart into dotted keys; what is deeper is kept as JSON text.
	maxDepth = 4
	// truncatedKey names the entry that reports what did not fit. reservedBytes bounds its size.
	truncatedKey  = "import_truncated"
	reservedBytes = 128
)

// A Pair is one entry of metadata.
type Pair struct {
	Key, Value string
	depth      int
}

// Entry is a pair for metadata.
func Entry(key, value string) Pair { return Pair{Key: key, Value: value} }

// Prefixed returns the pairs with a prefix before each key.
func Prefixed(prefix string, pairs []Pair) (all []Pair) {
	for _, p := range pairs {
		all = append(all, Entry(prefix+p.Key, p.Value))
	}
	return all
}

// Flatten returns the members as pairs with dotted keys, the shallow ones first and then by key.
func Flatten(f jsonvalue.Fields) []Pair {
	if len(f) == 0 {
		return nil
	}
	pairs := appendPairs(nil, f, "", 0)
	slices.SortFunc(pairs, func(a, b Pair) int {
		if a.depth != b.depth {
			return a.depth - b.depth
		}
		return strings.Compare(a.Key, b.Key)
	})
	return pairs
}

func appendPairs(pairs []Pair, f jsonvalue.Fields, prefix string, depth int) []Pair {
	for _, k := range f.Keys() {
		if !f.Present(k) {
			continue
		}
		if below := f.Object(k); below != nil && depth+1 < maxDepth {
			pairs = appendPairs(pairs, below, prefix+k+".", depth+1)
			continue
		}
		value, ok := f.Text(k)
		if !ok {
			value = jsonvalue.Compact(f[k])
		}
		pairs = append(pairs, Pair{prefix + k, value, depth})
	}
	return pairs
}

// WithPrivateMark returns the pairs of a session. If they or others have the mark of a private chat, as a member of the
// record or of its metadata object, the mark comes first, so that it fits.
func WithPrivateMark(pairs []Pair, others ...Pair) []Pair {
	for _, p := range slices.Concat(pairs, others) {
		if strings.TrimPrefix(p.Key, "metadata.") == stored.MemoryMetadata && stored.IsMemoryOff(p.Value) {
			rest := slices.DeleteFunc(slices.Clone(pairs), func(p Pair) bool { return p.Key == stored.MemoryMetadata })
			return append([]Pair{Entry(stored.MemoryMetadata, p.Value)}, rest...)
		}
	}
	return pairs
}

// AddMetadata adds the pairs to m as far as they fit into the limits of metadata, in order. The same pairs always give
// the same result; the entry import_truncated says how many values were cut and how many were left out.
func AddMetadata(m map[string]string, pairs []Pair) {
	FitMetadata(m, pairs, graph.MaxMetadataEntries, graph.MaxMetadataBytes)
}

// FitMetadata adds pairs to m within the limits, and notes in m what it truncated or omitted. It masks the credentials
// of the tool definitions and the settings among them.
func FitMetadata(m map[string]string, pairs []Pair, maxEntries, maxBytes int) {
	size := reservedBytes
	for k, v := range m {
		size += len(k) + len(v)
	}
	cut, left := 0, 0
	for _, p := range pairs {
		p.Key = strings.ToValidUTF8(p.Key, "\ufffd")
		p.Value = message.MaskCredentials(strings.ToValidUTF8(p.Value, "\ufffd"), message.InData.Below(p.Key))
		value := truncate.Bytes(p.Value, MaxValueBytes)
		_, taken := m[p.Key]
		grown := size + len(p.Key) + len(value)
		invalidKey := p.Key == "" || len(p.Key) > graph.MaxMetadataKeyBytes
		full := len(m)+1 >= maxEntries || grown > maxBytes
		if taken || invalidKey || full {
			left++
			continue
		}
		if len(value) < len(p.Value) {
			cut++
		}
		m[p.Key], size = value, grown
	}
	if cut+left > 0 {
		m[truncatedKey] = fmt.Sprintf("%d cut, %d left out", cut, left)
	}
}

// CutLong shortens a text for a report.
func CutLong(s string) string {
	const limit = 40
	return truncate.BytesMarked(s, limit)
}
