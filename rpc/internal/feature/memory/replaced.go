package memory

// A put under a key overwrites the old text and its sources, but the chat that stated it stays. After "Works at Initech"
// becomes "Works at Globex", recall would still return the message "I work at Initech". So the put writes a marker that
// marks the turns which stated the old text.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// replacedKey is the form of a key in the marker of a replaced value. Extraction skips only that value's sources.
func replacedKey(key []byte) []byte { return stored.PlainKey("replaced", string(key)) }

// valueSince returns since when a memory has had its value, in Unix nanoseconds.
func valueSince(n *pb.Node) int64 {
	return cmp.Or(n.Recording.ValueSince, stored.Memory(n).UpdatedAt.AsTime().UnixNano())
}

// keepValueSince keeps a put that repeats the old value from counting as a replacement.
func (p *planner) keepValueSince(n, old *pb.Node) {
	m, before := stored.Memory(n), stored.Memory(old)
	if m.Text == before.Text && m.Json == before.Json && p.HasLevel(txn.Level9) {
		n.Recording.ValueSince = valueSince(old)
	}
}

// keepStatements gives a put that repeats a text without sources the user's messages among the old ones, so that a later
// deletion still finds them. A source that cannot be read may be such a message.
func (p *planner) keepStatements(m, old *pb.Memory) {
	isRepeated := m.Text != "" && m.Text == old.GetText() && m.Supersedes == ""
	if !isRepeated || len(m.SourceIds) > 0 {
		return
	}
	for _, id := range old.SourceIds {
		source, err := stored.Decode(p.Snap.Graph.NodeByID(id))
		if p.OK(err) && (source.Node == nil || source.GetPrompt() != nil) {
			m.SourceIds = append(m.SourceIds, id)
		}
	}
}

// dropsText reports whether a put changes a text, or removes a string of a JSON value. A store item does not count,
// because its source only names the run that wrote it.
func dropsText(old *pb.Node, next *pb.Memory) bool {
	m := stored.Memory(old)
	if m.Text != "" {
		return m.Text != next.Text
	}
	if stored.IsStoreItem(old) {
		return false
	}
	kept := map[string]bool{next.Text: true}
	for s := range rawjson.Strings([]byte(next.Json)) {
		kept[s] = true
	}
	for s := range rawjson.Strings([]byte(m.Json)) {
		if !kept[s] {
			return true
		}
	}
	return false
}

// markReplaced plans the marker of a text that a put drops, because the put drops the text's sources. A turn that
// is a source of the new value is not marked, unless the old value was extracted from it.
func (p *planner) markReplaced(old *pb.Node, next *pb.Memory) {
	m := stored.Memory(old)
	if len(m.SessionIds) == 0 || !dropsText(old, next) {
		return
	}
	isExtracted := m.Metadata[stored.ExtractedByMetadata] != ""
	isWithdrawn := func(id string) bool {
		return slices.Contains(m.SourceIds, id) && (isExtracted || !slices.Contains(next.SourceIds, id))
	}
	if !slices.ContainsFunc(m.SourceIds, isWithdrawn) {
		return
	}
	stays := map[string]bool{}
	for _, id := range next.SourceIds {
		if !isWithdrawn(id) {
			stays[string(idKey(id))] = true
			stays[string(p.turn(id).key)] = true
		}
	}
	var keys [][]byte
	for _, key := range p.statementKeys(old) {
		if !stays[string(key)] {
			keys = append(keys, replacedKey(key))
		}
	}
	p.addMarker(old, keys)
}
