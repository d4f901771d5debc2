package subject

// Digests are keyed by their cluster's secret, and no export has them. This file replaces them by the names of their keys,
// so that a cluster that imports a record knows that it cannot match it.

import (
	"bytes"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// These names in Recording.lost_keys are not keys.
const (
	// anyKeyName stands for every key.
	anyKeyName = "*"
	// replacedName says that every lost value is a replaced user, and so no second person.
	replacedName = "*replaced"
)

// An Exporter describes the subjects of exported records.
type Exporter struct {
	Digester
	View graph.View
	// Exported reports whether the export has a session, and MayName whether it may show the user with a digest.
	Exported func(graph.Position) bool
	MayName  func(digest string) bool
	// Sessions yields at least the sessions whose metadata shows a user that MayName allows.
	Sessions iter.Seq2[stored.Node, error]
	// names has the unmasked users of those sessions by their digests. It is nil until one is needed.
	names map[string]string
}

// nameOf returns the user with a digest as KEY=VALUE, or "" if neither the record nor a session shows that user.
func (d *Exporter) nameOf(n *pb.Node, digest string) (string, error) {
	if len(d.Users(nil, []string{digest})) == 0 || !d.MayName(digest) {
		return "", nil
	}
	for _, name := range Names(n) {
		if d.DigestOfName(name) == digest { // #nosec G409 -- a pseudonym, not a MAC
			return name, nil
		}
	}
	if d.names == nil {
		d.names = map[string]string{}
		for session, err := range d.Sessions {
			if err != nil {
				return "", err
			}
			for _, name := range Names(session.Node) {
				d.names[d.DigestOfName(name)] = name
			}
		}
	}
	return d.names[digest], nil
}

// Describe returns the subjects by which an erasure finds a session or a memory here, but that neither its metadata nor
// its exported sources show: users as KEY=VALUE, and the keys of those that an import loses. thread is exported with a session.
func (d *Exporter) Describe(n stored.Node, thread string) (users, lostKeys []string, err error) {
	v := d.View
	masked := maskedKeys(n.GetSession(), thread)
	all, err := d.Of(v, n)
	if err != nil || len(all) == len(metadataOf(n.Node)) { // it has only the digests of its visible entries
		return nil, masked, err
	}
	names := map[string]string{}
	explained := map[string]bool{d.Digest(stored.SessionKeyMetadata, thread): true}
	for key, value := range metadataOf(n.Node) {
		digest := d.Digest(key, value)
		names[keyOf(digest)] = key
		explained[digest] = true
	}
	origin := graph.OriginOf(n.Node)
	for _, id := range slices.Concat(origin.GetSessionIds(), origin.GetSourceIds()) {
		source, err := stored.Decode(v.NodeByID(id))
		var digests [][]byte
		if source.GetSession() != nil && d.Exported(source.Record.Position) { // the memory is erased with it
			digests, err = d.Of(v, source)
		}
		if err != nil {
			return nil, nil, err
		}
		for _, digest := range digests {
			explained[string(digest)] = true
		}
		for key := range metadataOf(source.Node) {
			names[keyOf(d.Digest(key, ""))] = key
		}
	}
	lost := map[string]bool{}
	losesOnlyReplaced := true
	for _, digest := range all {
		isSubject := !isOriginals(digest) && keyOf(string(digest)) != replacedKey
		if explained[string(digest)] || !isSubject {
			continue
		}
		user, err := d.nameOf(n.Node, string(digest))
		if err != nil {
			return nil, nil, err
		}
		if user != "" {
			users = append(users, user)
			continue
		}
		name, known := names[keyOf(string(digest))]
		if !known {
			name = anyKeyName
		}
		lost[name] = true
		mark := []byte(replacedMark(string(digest)))
		losesOnlyReplaced = losesOnlyReplaced && slices.ContainsFunc(all, func(other []byte) bool { return bytes.Equal(other, mark) })
	}
	if len(lost) > 0 && losesOnlyReplaced {
		lost[replacedName] = true
	}
	for _, key := range masked {
		lost[key] = true
	}
	return slices.Sorted(slices.Values(users)), slices.Sorted(maps.Keys(lost)), nil
}

// LostMarks returns the marks that stand for the lost keys of an imported record among its digests.
func (d Digester) LostMarks(keys []string) (marks [][]byte) {
	for _, name := range keys {
		key := keyOf(d.Digest(name, ""))
		switch name {
		case anyKeyName:
			key = anyKey
		case replacedName: // this gives the replacedMark of every lostMark
			key = replacedKey
		}
		marks = append(marks, []byte(lostMark(key)))
	}
	return marks
}

// Imported returns the stored form for an imported session with its lost keys and its thread, which may be empty. A value
// that arrives masked is lost too, although exports of release 0.2.0 do not say so.
func (d Digester) Imported(s *pb.Session, lost []string, thread string) []byte {
	all := []byte{format}
	if thread != "" {
		all = append(all, d.Digest(stored.SessionKeyMetadata, thread)...)
	}
	marks := d.LostMarks(slices.Concat(lost, maskedKeys(s, thread)))
	return slices.Concat(all, slices.Concat(marks...))
}

// maskedKeys returns the metadata keys of a session whose values are masked. A thread gives the value of the session key.
func maskedKeys(s *pb.Session, thread string) (keys []string) {
	for key, value := range s.GetMetadata() {
		if mask.In(value) && (key != stored.SessionKeyMetadata || thread == "") {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}
