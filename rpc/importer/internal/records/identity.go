package records

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"hash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// Metadata that an import adds.
const (
	FormatKey = recorded.ImportFormatMetadata
	// SourceKey is, on a prompt or response, the digest of the longer file that added it to its session. On a session of a
	// release before 0.11.0, it is the digest of the file that the session was first read from.
	SourceKey = "import_source"
	// VersionKey distinguishes the chats of releases 0.2.0 to 0.10.0 from those of release 0.1.0, which lack it.
	VersionKey = "import_version"
)

const (
	// maxPrefixes bounds the earlier states of one file that are looked up on the server.
	maxPrefixes = 500_000
	// closers end a JSON text. The digest of a text leaves them out, so that it is the digest of a prefix of the same
	// text with more elements.
	closers = "}] \t\r\n"
)

// A ContentDigest is the first half of a SHA-256.
type ContentDigest [16]byte

// ItemDigest hashes the text of an item without its closing brackets.
func ItemDigest(text []byte) ContentDigest {
	sum := sha256.Sum256(bytes.TrimRight(text, closers))
	return ContentDigest(sum[:])
}

func (d ContentDigest) String() string { return hex.EncodeToString(d[:]) }

// short is the form in metadata.
func (d ContentDigest) short() string { return hex.EncodeToString(d[:8]) }

// Repeats counts how often each item has occurred in a file. It takes about 30 bytes for each distinct one.
type Repeats struct{ counts map[uint64]int }

// next returns how often the item occurred before.
func (r *Repeats) next(d ContentDigest) int {
	if r.counts == nil {
		r.counts = map[uint64]int{}
	}
	key := binary.BigEndian.Uint64(d[:])
	before := r.counts[key]
	r.counts[key]++
	return before
}

// Clone returns an independent copy.
func (r *Repeats) Clone() Repeats { return Repeats{counts: maps.Clone(r.counts)} }

// An Identifier derives the identity of the sessions of one file that have no id or key. A session is identified by the
// text of its item, so it keeps its id when the file grows, is rotated or is reordered.
type Identifier struct {
	source  input.File
	Stored  *StoredGraph // nil without a server
	Repeats Repeats

	// Top is the value of the file that is being read, of which the current item may be a part.
	Top *input.Item
	// Text identifies the current item; nil if the item is the whole file.
	Text []byte
	// document is true if the current item is a JSON document, which may have been saved before with fewer messages.
	document bool
	digest   ContentDigest
	repeat   int
	ordinal  int // of the session in the current item

	filePrefixes []ContentDigest
	fileOrdinal  int
	lookups      int
}

// begin prepares for an item. An element of a list is identified by its own text, a message in an envelope by the
// envelope's.
func (i *Identifier) begin(it *input.Item) {
	i.Text = it.Raw
	i.ordinal = 0
	i.document = false
	if it.Raw != nil && i.Top != nil && it.Where == i.Top.Where {
		i.Text = i.Top.Raw
		i.document = it.Where == "document 1"
	}
}

// Next returns the identity of the next session. grownTo is set if the session is stored under the identity of a shorter
// version of the text, and is then the digest of the present one.
func (i *Identifier) Next(mapping string, content []byte) (identity []string, grownTo string, err error) {
	if i.Text == nil && content != nil {
		d := ItemDigest(content)
		repeat := i.Repeats.next(d)
		if isStream := bytes.HasPrefix(content, []byte("[")); isStream && i.Stored != nil {
			return i.adopt(mapping, prefixesOfJSON(content), repeat, 0)
		}
		return ContentIdentity(d, repeat, 0), "", nil
	}
	if i.Text == nil {
		i.fileOrdinal++
		return i.ofFile(mapping, i.fileOrdinal-1)
	}
	i.ordinal++
	if i.ordinal == 1 {
		i.digest = ItemDigest(i.Text)
		i.repeat = i.Repeats.next(i.digest)
		if i.document && i.Stored != nil {
			return i.adopt(mapping, prefixesOfJSON(i.Text), i.repeat, 0)
		}
	}
	return ContentIdentity(i.digest, i.repeat, i.ordinal-1), "", nil
}

// ofFile is Next for a session that the whole file identifies.
func (i *Identifier) ofFile(mapping string, ordinal int) (identity []string, grownTo string, err error) {
	if i.filePrefixes == nil {
		i.filePrefixes, err = prefixesOf(i.source)
		if err != nil {
			return nil, "", err
		}
	}
	return i.adopt(mapping, i.filePrefixes, 0, ordinal)
}

// A FileSession is a stored session that an import made of a whole file, or of a shorter state of it.
type FileSession struct {
	identity []string
	grownTo  string
	// IsOfEarlierRelease is set if it consists of nodes and edges instead of calls.
	IsOfEarlierRelease bool
}

// StoredFile returns the session of the file, or nil if no import has read the file as one conversation without an id.
func (i *Identifier) StoredFile(mapping string) (*FileSession, error) {
	if i.Stored == nil || i.Text != nil {
		return nil, nil
	}
	identity, grownTo, err := i.ofFile(mapping, 0)
	if err != nil {
		return nil, err
	}
	id := DeriveID(mapping, "session", identity...)
	found, err := i.Stored.SessionsOrKeys([]string{id})
	if found[id] == nil {
		return nil, err
	}
	return &FileSession{identity: identity, grownTo: grownTo, IsOfEarlierRelease: found[id].ID == id}, nil
}

// ContentIdentity identifies a session by its item's digest, the number of equal items before that, and its position in
// the item.
func ContentIdentity(d ContentDigest, repeat, ordinal int) []string {
	return []string{"content", d.String(), strconv.Itoa(repeat), strconv.Itoa(ordinal)}
}

// adopt returns the identity of the longest prefix whose session is stored and has grown only along this text. Without
// such a session it is that of the last prefix, the whole text.
func (i *Identifier) adopt(
	mapping string, prefixes []ContentDigest, repeat, ordinal int,
) (identity []string, grownTo string, err error) {
	whole := prefixes[len(prefixes)-1]
	own := ContentIdentity(whole, repeat, ordinal)
	if i.Stored == nil || i.lookups > maxPrefixes {
		return own, "", nil
	}
	i.lookups += len(prefixes)
	// Two files of one import exist side by side, so neither is a later state of the other.
	i.Stored.present.Add(DeriveID(mapping, "session", own...))
	for end := len(prefixes); end > 0; end -= LookupBatch {
		batch := prefixes[max(0, end-LookupBatch):end]
		ids := make([]string, len(batch))
		for n, d := range batch {
			ids[n] = DeriveID(mapping, "session", ContentIdentity(d, repeat, ordinal)...)
		}
		found, err := i.Stored.SessionsOrKeys(ids)
		if err != nil {
			return nil, "", err
		}
		for n, id := range slices.Backward(ids) {
			if found[id] != nil && batch[n] == whole {
				return own, "", nil
			}
			if found[id] == nil || i.Stored.present.IDs[id] {
				continue
			}
			if ok, err := i.grewAlong(found[id], prefixes); ok || err != nil {
				return ContentIdentity(batch[n], repeat, ordinal), whole.short(), err
			}
		}
	}
	return own, "", nil
}

// grewAlong reports whether every addition to a stored session came from a prefix of this text. Otherwise the session is
// another conversation that began the same way.
func (i *Identifier) grewAlong(s *StoredSession, prefixes []ContentDigest) (bool, error) {
	if err := i.Stored.Load(map[string]*StoredSession{s.ID: s}); err != nil {
		return false, err
	}
	foreign := make(map[string]bool)
	for _, n := range s.Nodes {
		foreign[n.source] = true
	}
	delete(foreign, "")
	for _, d := range prefixes {
		delete(foreign, d.short())
	}
	return len(foreign) == 0, nil
}

func prefixesOfJSON(text []byte) []ContentDigest {
	p := newPrefixScanner(true)
	_, _ = p.Write(text) // never fails
	return p.finish()
}

func prefixesOf(s input.File) ([]ContentDigest, error) {
	l, err := input.Inspect(s)
	if err != nil {
		return nil, err
	}
	p := newPrefixScanner(l.JSON || l.Lines)
	if err := s.CopyTo(p); err != nil {
		return nil, err
	}
	return p.finish(), nil
}

// A prefixScanner takes the digest of a text at each place where an earlier version of it may have ended: in JSON before
// closing brackets, in other text before a line break.
type prefixScanner struct {
	json     bool
	sum      hash.Hash
	before   ContentDigest // the digest up to the current run of closers
	inRun    bool
	pending  bool // the current run has not been recorded
	prefixes []ContentDigest
}

func newPrefixScanner(json bool) *prefixScanner { return &prefixScanner{json: json, sum: sha256.New()} }

func (p *prefixScanner) current() ContentDigest {
	var sum [sha256.Size]byte
	return ContentDigest(p.sum.Sum(sum[:0]))
}

func (p *prefixScanner) Write(text []byte) (int, error) {
	written := 0
	for i, b := range text {
		ends := b == '\n' || b == '\r'
		if p.json {
			ends = b == '}' || b == ']'
		}
		isBlank := b <= ' ' && p.json && strings.IndexByte(closers, b) >= 0
		// A blank between words starts no run, which saves a digest for each word.
		startsRun := isBlank && !p.inRun
		betweenWords := startsRun && i+1 < len(text) && strings.IndexByte(closers, text[i+1]) < 0
		if !ends && (!isBlank || betweenWords) {
			p.inRun = false
			continue
		}
		if !p.inRun {
			p.sum.Write(text[written:i])
			written = i
			p.before = p.current()
			p.inRun = true
			p.pending = true
		}
		if ends && p.pending {
			p.pending = false
			p.record(p.before)
		}
	}
	p.sum.Write(text[written:])
	return len(text), nil
}

// record keeps the first maxPrefixes digests and the last.
func (p *prefixScanner) record(d ContentDigest) {
	p.prefixes = append(p.prefixes[:min(len(p.prefixes), maxPrefixes)], d)
}

// finish returns the digests; the last one identifies the text. A half-written end of JSON is not part of it.
func (p *prefixScanner) finish() []ContentDigest {
	if len(p.prefixes) == 0 || !p.json && !p.inRun {
		p.record(p.current())
	}
	return p.prefixes
}
