package subject

// Digests are keyed by their cluster's secret, and no export has them. This file replaces them by the names of their keys,
// so that a cluster that imports a record knows that it cannot match it.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// anyKeyName stands for every key in Recording.lost_keys.
const anyKeyName = "*"

// LostKeys returns the metadata keys by which an erasure finds a session or a memory here, but would not after an import.
// thread is exported with a session, and exported says whether a session is.
func (d Digester) LostKeys(v graph.View, n stored.Node, thread string, exported func(graph.Position) bool) ([]string, error) {
	all, err := d.Of(v, n)
	if err != nil || len(all) == len(metadataOf(n.Node)) { // it has only the digests of its visible entries
		return nil, err
	}
	names, explained := map[string]string{}, map[string]bool{d.Digest(stored.SessionKeyMetadata, thread): true}
	for key, value := range metadataOf(n.Node) {
		digest := d.Digest(key, value)
		names[keyOf(digest)], explained[digest] = key, true
	}
	origin := graph.OriginOf(n.Node)
	for _, id := range slices.Concat(origin.GetSessionIds(), origin.GetSourceIds()) {
		source, err := stored.Decode(v.NodeByID(id))
		var digests [][]byte
		if source.GetSession() != nil && exported(source.Record.Position) { // the memory is erased with it
			digests, err = d.Of(v, source)
		}
		if err != nil {
			return nil, err
		}
		for _, digest := range digests {
			explained[string(digest)] = true
		}
		for key := range metadataOf(source.Node) {
			names[keyOf(d.Digest(key, ""))] = key
		}
	}
	lost := map[string]bool{}
	for _, digest := range all {
		if explained[string(digest)] || isOriginals(digest) {
			continue
		}
		name, known := names[keyOf(string(digest))]
		if !known {
			name = anyKeyName
		}
		lost[name] = true
	}
	return slices.Sorted(maps.Keys(lost)), nil
}

// LostMarks returns the marks that stand for the lost keys of an imported record among its digests.
func (d Digester) LostMarks(keys []string) (marks [][]byte) {
	for _, name := range keys {
		key := anyKey
		if name != anyKeyName {
			key = keyOf(d.Digest(name, ""))
		}
		marks = append(marks, []byte(lostMark(key)))
	}
	return marks
}

// Imported returns the stored form for an imported session with its lost keys and its thread, which may be empty. A value
// that arrives masked is lost too, although exports of release 6c8e0beb do not say so.
func (d Digester) Imported(s *pb.Session, lost []string, thread string) []byte {
	all := []byte{format}
	if thread != "" {
		all = append(all, d.Digest(stored.SessionKeyMetadata, thread)...)
	}
	for _, key := range slices.Sorted(maps.Keys(s.Metadata)) {
		if mask.In(s.Metadata[key]) && (key != stored.SessionKeyMetadata || thread == "") {
			lost = append(lost, key)
		}
	}
	return slices.Concat(all, slices.Concat(d.LostMarks(lost)...))
}
