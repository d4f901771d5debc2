package ownership

// An application may name a person in several ways. The erasure of user_id=ada does not take a session with customer=ada, which
// may be another Ada's, but the operator must learn of it. This file finds such near misses.

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

const (
	// maxNearBytes bounds the metadata values of a session that are searched for a subject's value.
	maxNearBytes = 256
	// maxWords bounds the indexed words of a session. One with more is a candidate for every value.
	maxWords = 256
	// manyWordsTerm lists such sessions.
	manyWordsTerm = "many words"
)

// isSearched reports whether a metadata entry is searched. Long texts are not, nor are the counters and digests that an
// importer adds.
func isSearched(key, value string) bool {
	return len(value) <= maxNearBytes && !strings.HasPrefix(key, "import_")
}

// wordTerms returns a keyed term for each word of a text.
func wordTerms(secret, text string) []string {
	terms := strings.FieldsFunc(folded(text), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) })
	for i, word := range terms {
		terms[i] = secret + word
	}
	return terms
}

func wordSecret(d subject.Digester) string { return "word " + string(d.Sum("subject words")) }

// nearTerms returns the terms under which the index lists a session for [NearMisses].
func nearTerms(d subject.Digester, metadata map[string]string) []string {
	secret := wordSecret(d)
	var words, masked []string
	for key, value := range metadata {
		if mask.In(value) {
			masked = append(masked, maskedTerm+secret+key)
		}
		if isSearched(key, value) {
			words = append(words, wordTerms(secret, value)...)
		}
	}
	if len(words) > maxWords {
		return append(masked, manyWordsTerm)
	}
	return append(masked, words...)
}

// A nearFinder compares records with the value of a subject.
type nearFinder struct {
	*finder
	// value is folded.
	value string
	// forms are the encodings whose digests are tried for a masked value.
	forms []string
	// exactKeys are the keys that name a subject. Only an exact value matches there: a longer value names another
	// subject.
	exactKeys []string
	// asWords matches the folded value between word boundaries.
	asWords *regexp.Regexp
}

// NearMisses returns the records outside the findings that have the value of a subject from [Named]: in a memory's
// namespace or key, under another metadata key, or in another case or Unicode form. Their reasons do not repeat the
// value.
func NearMisses(s Subject, found *Findings, key, value string) (misses []Finding, _ error) {
	value = strings.TrimSpace(value)
	words := wordTerms(wordSecret(s.source.st.Digester()), value)
	if len(words) == 0 || len(value) > maxNearBytes {
		return nil, nil
	}
	asWords, err := regexp.Compile(`(^|[^\pL\pN])` + regexp.QuoteMeta(folded(value)) + `($|[^\pL\pN])`)
	if err != nil {
		return nil, err
	}
	f := nearFinder{finder: newFinder(s.source.st, s), value: folded(value), forms: unicodeForms(value), exactKeys: subject.Keys(key), asWords: asWords}
	for _, candidates := range []iter.Seq[stored.Node]{f.ownRecords, f.each(f.candidateSessions(words))} {
		for n := range candidates {
			if found.ByID[n.Id] != nil {
				continue
			}
			if place := f.placeIn(n.Node); place != "" {
				reason := "has the subject's value in " + place
				misses = append(misses, Finding{ID: n.Id, Type: n.Type, Action: Keep, Reason: reason, OtherUser: f.namesOtherUser(n.Node)})
			}
		}
	}
	return misses, f.err
}

// namesOtherUser reports whether a record has a user who is not the subject in another spelling.
func (f nearFinder) namesOtherUser(n *pb.Node) bool {
	metadata, digests, err := subject.Entries(f.st.Graph, n)
	f.ok(err)
	isSubject := slices.ContainsFunc(subject.UserKeys(), func(key string) bool {
		return f.isSpelling(metadata[key]) || f.isMaskedIn(key, digests)
	})
	return !isSubject && len(f.usersOf(n)) > 0
}

func (f nearFinder) isSpelling(value string) bool {
	return slices.Contains(withFloat(f.value), folded(value))
}

// isMaskedIn reports whether a record with some digests was sent a form of the value under a key.
func (f nearFinder) isMaskedIn(key string, digests []string) bool {
	return slices.ContainsFunc(f.forms, func(form string) bool { return slices.Contains(digests, f.st.Digester().Digest(key, form)) })
}

// CallNearMisses returns the sessions that stay although one of some responses has a subject's value in its metadata. In
// the session of another user, only the subject's key and the names of a user count.
func CallNearMisses(st *txn.Snapshot, found *Findings, responses iter.Seq2[stored.Node, error], key, value string) (misses []Finding, _ error) {
	f := newFinder(st, Subject{})
	for n := range f.each(responses) {
		metadata := n.GetResponse().GetMetadata().GetCustom()
		for _, name := range slices.Sorted(maps.Keys(metadata)) {
			if metadata[name] != value || !isSearched(name, value) || found.ByID[n.SessionId] != nil {
				continue
			}
			namesSubject := name == key || strings.Contains(strings.ToLower(name), "user")
			hasUser := len(f.session(n.SessionId).users) > 0
			if namesSubject || !hasUser {
				reason := "has the subject's value in the metadata of a call"
				misses = append(misses, Finding{ID: n.SessionId, Type: stored.SessionType, Action: Keep, Reason: reason, OtherUser: hasUser})
			}
		}
	}
	return misses, f.err
}

// candidateSessions yields the sessions with the rarest of some words, and those in which the value is masked.
func (f nearFinder) candidateSessions(words []string) iter.Seq2[stored.Node, error] {
	if !f.source.Indexed() {
		return f.source.all(stored.SessionType)
	}
	positions := slices.Concat(f.withRarest(words), f.listedUnder(manyWordsTerm, maxCandidates))
	for key := range f.maskedKeys() {
		for _, form := range f.forms {
			positions = append(positions, f.listedUnder(f.st.Digester().Digest(key, form), maxCandidates)...)
		}
	}
	return stored.At(f.st.Graph, f.source.oldestFirst(positions))
}

// withRarest returns the sessions that have the rarest of some words. It raises its limit stepwise, so that a word which
// all sessions have costs no more than the rarest.
func (f nearFinder) withRarest(words []string) []graph.Position {
	for limit := 16; limit < maxCandidates; limit *= 4 {
		for _, word := range words {
			if positions := f.listedUnder(word, limit); len(positions) < limit {
				return positions
			}
		}
	}
	return f.listedUnder(words[0], maxCandidates)
}

func (f nearFinder) listedUnder(term string, limit int) (positions []graph.Position) {
	rows := derived.Range{Kind: kindTerm, Prefix: termPrefix(stored.SessionType, hashOf(term))}
	f.ok(f.source.rows.Scan(rows, func(key, _ []byte) (bool, error) {
		positions = append(positions, positionIn(key))
		return len(positions) < limit, nil
	}))
	return positions
}

// maskedKeys returns at least the metadata keys that have a masked value in any session. It reads one session for each.
func (f nearFinder) maskedKeys() map[string]string {
	keys := map[string]string{}
	prefix := termPrefix(stored.SessionType, []byte(maskedTerm))
	after := func(prefix []byte) []byte { return binary.BigEndian.AppendUint64(slices.Clone(prefix), math.MaxUint64) }
	for next := prefix; next != nil && f.err == nil; {
		rows := derived.Range{Kind: kindTerm, From: next, To: after(prefix)}
		next = nil
		f.ok(f.source.rows.Scan(rows, func(key, _ []byte) (bool, error) {
			n, err := stored.Decode(f.st.Graph.NodeAt(positionIn(key)))
			maps.Copy(keys, n.GetSession().GetMetadata())
			next = after(key[:1+hashBytes])
			return n.Node == nil, err // the index also lists sessions under a tombstone
		}))
	}
	return keys
}

func (f nearFinder) isIn(text string) bool {
	text = folded(text)
	return strings.Contains(text, f.value) && f.asWords.MatchString(text)
}

// placeIn says where a record has the value, or returns "".
func (f nearFinder) placeIn(n *pb.Node) string {
	r := n.GetRecording()
	switch {
	case slices.ContainsFunc(r.GetMemory().GetNamespace(), f.isIn):
		return "its namespace"
	case f.isIn(r.GetMemory().GetKey()):
		return "its key"
	case f.isIn(cmp.Or(r.GetDatasetItem().GetMetadata(), r.GetScore().GetMetadata())):
		return "its metadata"
	}
	metadata, digests, err := subject.Entries(f.st.Graph, n)
	f.ok(err)
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if !f.isInEntry(key, metadata[key], digests) {
			continue
		}
		if f.isIn(key) {
			return "its metadata"
		}
		return fmt.Sprintf("the metadata %.32q", key)
	}
	return ""
}

func (f nearFinder) isInEntry(key, value string, digests []string) bool {
	switch {
	case mask.In(value) && f.isMaskedIn(key, digests):
		return true
	case slices.Contains(f.exactKeys, key):
		return f.isSpelling(value)
	}
	return isSearched(key, value) && f.isIn(value)
}
