package subject

// This file lets a filter find a masked metadata entry by the value that the client sent, as if no plugin had changed it.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// separator follows a masked value in resolved metadata. No string of the API has this byte.
const separator = "\xff"

// Resolved is metadata in which each masked value is followed by the separator and, if it is known, by the digest of its
// original. Values that mask alike therefore differ in it. It must not reach a caller.
type Resolved map[string]string

// Split returns the parts of a resolved value. digest is empty unless the value is masked and its original is known.
func Split(resolved string) (value, digest string, masked bool) {
	return strings.Cut(resolved, separator)
}

// Resolve returns the metadata of a session or a memory.
func (d Digester) Resolve(v graph.View, n *pb.Node) (Resolved, error) {
	metadata := metadataOf(n)
	if !HasMasked(metadata) {
		return metadata, nil
	}
	if n.GetSession() == nil {
		return d.resolve(metadata, d.originals(n)), nil
	}
	digests, err := sessionDigests(v, n.Id)
	return d.resolve(metadata, digests), err
}

// ResolveMemory is Resolve for a memory, which needs no read.
func (d Digester) ResolveMemory(n *pb.Node) Resolved {
	resolved, _ := d.Resolve(nil, n)
	return resolved
}

// Unknown returns a resolved value for which there is no digest.
func Unknown(masked string) string { return masked + separator }

func metadataOf(n *pb.Node) map[string]string {
	if s := n.GetSession(); s != nil {
		return s.Metadata
	}
	return graph.OriginOf(n).GetMetadata()
}

// HasMasked reports whether a value of the metadata has a placeholder.
func HasMasked(metadata map[string]string) bool {
	for _, value := range metadata {
		if mask.In(value) {
			return true
		}
	}
	return false
}

func sessionDigests(v graph.View, id string) ([]string, error) {
	rec, found, err := v.NodeByID(id)
	if err != nil || !found {
		return nil, err
	}
	state, _, err := v.Session(rec.Position)
	return slices.Collect(Each(state.SubjectDigests)), err
}

// resolve treats the first digest of a key as the digest of the original, because a key keeps its first value.
func (d Digester) resolve(metadata map[string]string, digests []string) Resolved {
	resolved := maps.Clone(metadata)
	for key, value := range metadata {
		if !mask.In(value) {
			continue
		}
		resolved[key] = Unknown(value)
		if found := d.candidates(digests, key, value); len(found) > 0 && found[0] != lostMark(keyOf(found[0])) {
			resolved[key] += found[0]
		}
	}
	return resolved
}

// candidates returns the digests that may belong to the original value of a masked entry.
func (d Digester) candidates(digests []string, key, masked string) (found []string) {
	own := d.Digest(key, masked)
	for _, digest := range digests {
		if keyOf(digest) == keyOf(own) && digest != own { // #nosec G409 -- a pseudonym, not a MAC
			found = append(found, digest)
		}
	}
	return found
}

// The subject digests of a memory have no order, and include the digests of its sources and earlier versions. So one
// extra element repeats the digests of its present metadata: originalsTag, and then the stored form. The element is not a
// separate field because nodes of release 0.2.0 would not store a new field.
const originalsTag = "\xff\xff\xff\xff\xff\xff\xff\xff"

func isOriginals(element []byte) bool { return bytes.HasPrefix(element, []byte(originalsTag)) }

func listedOriginals(n *pb.Node) (digests []string, found bool) {
	all := n.GetRecording().GetSubjectDigests()
	i := slices.IndexFunc(all, isOriginals)
	if i < 0 {
		return nil, false
	}
	return slices.Collect(Each(string(all[i][len(originalsTag):]))), true
}

// Unlisted returns the digests of the entries of a memory that no filter matches, because a plugin dropped or renamed
// them, or left no recognized placeholder.
func (d Digester) Unlisted(n *pb.Node) []string {
	digests, found := listedOriginals(n)
	if !found {
		return nil
	}
	return d.ResolveMemory(n).Unlisted(digests)
}

// Unlisted returns digests without the digests of the originals of masked values.
func (r Resolved) Unlisted(digests []string) []string {
	for _, resolved := range r {
		_, original, _ := Split(resolved)
		digests = slices.DeleteFunc(digests, func(digest string) bool { return digest == original })
	}
	return digests
}

// AsSent returns a copy of metadata with those wanted entries whose digests the record has.
func (d Digester) AsSent(metadata Resolved, digests []string, wanted map[string]string) Resolved {
	sent := Resolved{}
	maps.Copy(sent, metadata)
	for filterKey, value := range wanted {
		for _, key := range Keys(filterKey) {
			if slices.Contains(digests, d.Digest(key, value)) {
				sent[key] = value
			}
		}
	}
	return sent
}

// originals returns the digests of the originals of a memory's masked entries. If the memory does not list them, it takes
// the digest of each key that has only one candidate.
func (d Digester) originals(n *pb.Node) (digests []string) {
	if listed, found := listedOriginals(n); found {
		return listed
	}
	all := n.GetRecording().GetSubjectDigests()
	for key, value := range metadataOf(n) {
		if found := d.candidates(asStrings(all), key, value); len(found) == 1 {
			digests = append(digests, found[0])
		}
	}
	return digests
}

// SetOriginals records in a memory which digests belong to its masked entries. changed has the digests of the entries
// that plugins changed. If the caller passed a masked value back, its original is taken from the earlier versions, which
// may be nil.
func (d Digester) SetOriginals(n *pb.Node, changed [][]byte, earlier ...*pb.Node) {
	r := n.Recording
	metadata := metadataOf(n)
	r.SubjectDigests = slices.DeleteFunc(r.SubjectDigests, isOriginals)
	hasUnlisted := func(old *pb.Node) bool { return len(d.Unlisted(old)) > 0 }
	if !HasMasked(metadata) && len(changed) == 0 && !slices.ContainsFunc(earlier, hasUnlisted) {
		return
	}
	element := append(append([]byte(originalsTag), format), bytes.Join(changed, nil)...)
	for _, old := range earlier {
		resolved := d.ResolveMemory(old)
		unlisted := d.Unlisted(old)
		for _, key := range slices.Sorted(maps.Keys(resolved)) {
			value, digest, _ := Split(resolved[key])
			if found := d.Under(key, unlisted); digest == "" && len(found) > 0 {
				digest = found[0]
			}
			if value == metadata[key] && !slices.ContainsFunc(changed, func(c []byte) bool { return keyOf(string(c)) == keyOf(digest) }) {
				element = append(element, digest...)
			}
		}
	}
	r.SubjectDigests = append(r.SubjectDigests, element)
}

// A Lookup compares metadata with the filters of one call, and remembers where it could not.
type Lookup struct {
	Digester
	undecided map[string]bool
}

// Has reports whether metadata has all the wanted entries, as they are stored or as they were sent.
func (l *Lookup) Has(metadata Resolved, wanted map[string]string) bool {
	var undecided []string
	for key, want := range wanted {
		found, masked := l.find(metadata, key, want)
		if !found && len(masked) == 0 {
			return false
		}
		undecided = append(undecided, masked...)
	}
	for _, key := range undecided {
		l.Undecided(key)
	}
	return len(undecided) == 0
}

// find looks for one entry of a filter. If it finds none, masked has the keys whose unknown originals may be the value.
func (l *Lookup) find(metadata Resolved, filterKey, want string) (found bool, masked []string) {
	for _, key := range Keys(filterKey) {
		resolved, has := metadata[key]
		switch value, digest, _ := Split(resolved); {
		case has && value == want, l.IsOriginal(key, resolved, want):
			return true, nil
		case digest == "" && mask.Fits(value, want):
			masked = append(masked, key)
		}
	}
	return false, masked
}

// MatchMasked lets a query's filters on metadata find masked values by their originals. Only sessions and memories keep
// digests. The result returns the first error in reading one.
func (l *Lookup) MatchMasked(q *graph.Query, v graph.View) (failure func() error) {
	var first error
	q.MatchEntries(func(n *pb.Node, value string, wanted graph.Attribute) bool {
		if !mask.In(value) {
			return false
		}
		metadata, err := l.Resolve(v, n)
		if metadata == nil {
			metadata = Resolved{wanted.Key: Unknown(value)}
		}
		first = cmp.Or(first, err)
		return l.Has(metadata, map[string]string{wanted.Key: wanted.Value})
	})
	return func() error { return first }
}

// Undecided notes that the original of a masked value under a key is needed, but unknown.
func (l *Lookup) Undecided(key string) {
	if l.undecided == nil {
		l.undecided = map[string]bool{}
	}
	l.undecided[key] = true
}

// IsUndecided reports whether the call has a warning about a key.
func (l *Lookup) IsUndecided(key string) bool { return l.undecided[key] }

// Warnings returns the warnings that the reply must include.
func (l *Lookup) Warnings() (all []string) {
	for _, key := range slices.Sorted(maps.Keys(l.undecided)) {
		all = append(all, fmt.Sprintf("some records cannot be matched by %q: the value is masked and its original is unknown, "+
			"as after an import; select them by the masked value or by id", key))
	}
	return all
}

// Alias returns a second value under which an index lists a resolved value, if that is masked.
func Alias(resolved string) (alias string, masked bool) {
	value, digest, masked := Split(resolved)
	if masked && digest == "" {
		digest = mask.HintOf(value)
	}
	return separator + digest, masked
}

// pseudonymMark separates the masked value of a pseudonym from its pseudonymBytes, which are in hexadecimal.
const (
	pseudonymMark  = " #"
	pseudonymBytes = 8
)

// Pseudonym returns a value by which a filter selects the original of a resolved value, whose digest must be known. It
// reveals neither the original nor its digest.
func Pseudonym(resolved string) string {
	value, digest, _ := Split(resolved)
	sum := sha256.Sum256([]byte(digest))
	return value + pseudonymMark + hex.EncodeToString(sum[:pseudonymBytes])
}

// maskOf returns the masked value of a pseudonym, or false if the text cannot be one.
func maskOf(pseudonym string) (string, bool) {
	return strings.CutSuffix(pseudonym[:max(0, len(pseudonym)-2*pseudonymBytes)], pseudonymMark)
}

// IsOriginal reports whether the value of a filter is the original of a resolved value, or its [Pseudonym].
func (d Digester) IsOriginal(key, resolved, want string) bool {
	_, digest, _ := Split(resolved)
	_, mayBePseudonym := maskOf(want)
	isItsPseudonym := mayBePseudonym && want == Pseudonym(resolved)
	return digest != "" && (isItsPseudonym || digest == d.Digest(key, want)) // #nosec G409 -- a pseudonym, not a MAC
}

// Aliases returns the values under which an index lists the records that may have an entry: its own, the alias of its
// masked forms, and the mask of a pseudonym. unknown has the aliases of the unknown values that may be a masked form.
func (d Digester) Aliases(key, value string) (known, unknown []string) {
	known = []string{value, separator + d.Digest(key, value)}
	if masked, ok := maskOf(value); ok {
		known = append(known, masked)
	}
	for _, hint := range mask.Hints(value) {
		unknown = append(unknown, separator+hint)
	}
	return known, unknown
}

// Listed returns the values under which an index lists a resolved value: itself as it is stored, and its alias.
func Listed(resolved string) []string {
	value, _, _ := Split(resolved)
	if alias, masked := Alias(resolved); masked {
		return []string{value, alias}
	}
	return []string{value}
}

// Sought returns the values to look up in an index that was built with [Listed]. They find every record that [Lookup.Has]
// accepts, or warns about, for an entry.
func (d Digester) Sought(key, value string) []string {
	known, unknown := d.Aliases(key, value)
	return append(unknown, known...)
}

// HasSeveral reports whether a session was sent more than one value under a key. digests is their stored form. A
// value that a plugin replaced by anything but a known placeholder cannot be distinguished from a second one, and counts as such.
// A replaced user does not count.
func (d Digester) HasSeveral(metadata Resolved, digests, key string) bool {
	value, original, masked := Split(metadata[key])
	all := slices.Collect(Each(digests))
	isFormer := func(digest string) bool { return digest != original && isReplaced(all, digest) }
	others := len(slices.DeleteFunc(d.candidates(all, key, value), isFormer))
	hasPlainValue := !masked && value != ""
	return others > 1 || others == 1 && hasPlainValue
}
