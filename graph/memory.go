package graph

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A memory is a hidden node outside any session. It has no edges: it names its sources by id, a response names the
// memories that it recalled, and the lookup index has the reverse of both. See rpc/internal/feature/memory/DESIGN.md.

// Limits of a memory.
const (
	maxNamespaceElements = 16
	maxMemoryKeyBytes    = 1024
	maxMemorySources     = 64
	maxMemorySessions    = 256
	maxTTLSeconds        = 100 * 365 * 24 * 3600
	// maxRecalled bounds the memory_ids of a call, and the recalled passages of a message.
	maxRecalled = 100
	// MaxForgottenKeys bounds the lookup keys of a deleted memory's marker.
	MaxForgottenKeys = 1024
)

// MemoryValue returns the text or the JSON of a memory, which may be nil.
func MemoryValue(m *pb.Memory) string { return m.GetText() + m.GetJson() }

// plainKey returns a lookup key. It is not keyed, so it stays valid when a node is imported into another cluster.
func plainKey(domain string, namespace []string, name string) []byte {
	text := []byte(domain + "\x00")
	for _, part := range append(slices.Clip(namespace), name) {
		text = append(binary.AppendUvarint(text, uint64(len(part))), part...)
	}
	sum := sha256.Sum256(text)
	return sum[:LookupKeyBytes]
}

// MemoryKey returns the lookup key of the current memory with a namespace and key, or of the superseded ones.
func MemoryKey(namespace []string, key string, superseded bool) []byte {
	return plainKey("memory "+strconv.FormatBool(superseded), namespace, key)
}

// MemoryValueKey returns the lookup key of the current memories with the same namespace and value as m, ignoring
// differences in white space between words.
func MemoryValueKey(m *pb.Memory) []byte {
	return plainKey("memory value", m.Namespace, strings.Join(strings.Fields(m.Text), " ")+"\x00"+m.Json)
}

// ReferenceKey returns the lookup key of the nodes that name an id without an edge: the memories that were derived from
// that node or session or that supersede it, the responses that recalled it, and the messages that hold it.
func ReferenceKey(id string) []byte { return plainKey("reference", nil, id) }

// memoryKeys returns the lookup keys of a recording that is a memory or a memory's marker, refers to memories, or
// has an origin.
func memoryKeys(r *pb.Recording) (keys [][]byte) {
	ids := r.GetCall().GetMemoryIds()
	if m := r.GetMemory(); m != nil {
		ids, keys = slices.Concat(m.SourceIds, m.SessionIds, []string{m.Supersedes}), [][]byte{MemoryKey(m.Namespace, m.Key, m.SupersededBy != "")}
		if m.SupersededBy == "" {
			keys = append(keys, MemoryValueKey(m))
		}
	}
	if o := r.GetOrigin(); o != nil {
		ids = slices.Concat(ids, o.SourceIds, o.SessionIds)
	}
	for _, passage := range r.GetRecalled() {
		ids = append(slices.Clip(ids), passage.GetNodeId())
	}
	for _, id := range ids {
		if id != "" {
			keys = append(keys, ReferenceKey(id))
		}
	}
	return append(keys, r.GetForgotten().GetKeys()...)
}

// The tags around a block of recalled text.
const (
	RecalledOpen  = "<recalled-context>"
	RecalledClose = "</recalled-context>"
)

// WithoutRecalled returns a text without its complete blocks of recalled text.
func WithoutRecalled(text string) string {
	var kept strings.Builder
	for strings.Contains(text, RecalledOpen) {
		before, rest, _ := strings.Cut(text, RecalledOpen)
		_, after, closed := strings.Cut(rest, RecalledClose)
		if !closed {
			break
		}
		kept.WriteString(before + " ")
		text = after
	}
	return kept.String() + text
}

// CheckMemoryKey checks a namespace, whose field in the request has the given name, and a key. Both may be empty.
func CheckMemoryKey(field string, namespace []string, key string) error {
	c := &checker{}
	c.memoryKey(field, namespace, key)
	return c.err
}

func (c *checker) memoryKey(field string, namespace []string, key string) {
	c.list(field, namespace, maxNamespaceElements)
	if i := slices.IndexFunc(namespace, func(e string) bool { return e == "" || strings.Contains(e, "\x00") }); i >= 0 {
		c.fail(field+"["+strconv.Itoa(i)+"]", "must not be empty or contain NUL")
	}
	if len(key) > maxMemoryKeyBytes {
		c.fail("key", "is %d bytes, at most %d", len(key), maxMemoryKeyBytes)
	}
}

// CheckMemory checks a memory, except the fields that apply sets. The key may be empty.
func CheckMemory(m *pb.Memory) error {
	c := &checker{}
	c.memory(m)
	return c.err
}

func (c *checker) memory(m *pb.Memory) {
	c.memoryKey("namespace", m.Namespace, m.Key)
	c.text("text", m.Text, false)
	c.text("json", m.Json, false)
	switch {
	case (m.Text == "") == (m.Json == ""):
		c.fail("text", "or json is required, but not both")
	case m.Json != "" && !json.Valid([]byte(m.Json)):
		c.fail("json", "is not one valid JSON value")
	case !(m.TtlSeconds >= 0 && m.TtlSeconds <= maxTTLSeconds):
		c.fail("ttl_seconds", "must be 0 to %d", maxTTLSeconds)
	case len(m.SessionIds) > maxMemorySessions:
		c.fail("source_ids", "lead to %d sessions, at most %d", len(m.SessionIds), maxMemorySessions)
	}
	c.metadata("metadata", m.Metadata)
	c.time(checkTime(c.at("expires_at"), m.ExpiresAt))
	c.time(checkTime(c.at("said_at"), m.SaidAt))
	c.list("source_ids", m.SourceIds, maxMemorySources)
	c.list("session_ids", m.SessionIds, maxMemorySessions)
	c.name("supersedes", m.Supersedes, false)
	c.name("superseded_by", m.SupersededBy, false)
}

// storedMemory checks a memory node as it is stored and exported.
func (c *checker) storedMemory(n *pb.Node) {
	m := n.Recording.Memory
	c.memory(m)
	c.time(checkTime(c.at("created_at"), m.CreatedAt))
	c.time(checkTime(c.at("updated_at"), m.UpdatedAt))
	hasTimes := !unset(m.CreatedAt) && !unset(m.UpdatedAt)
	r := n.Recording
	hasCallData := r.Text != "" || len(r.Keys)+len(r.SessionKeys)+len(r.Attachments) > 0
	switch {
	case m.Id != n.Id:
		c.fail("id", "differs from the id of the node")
	case m.Key == "" || m.Version <= 0 || !hasTimes:
		c.fail("", "needs a key, a version, created_at and updated_at")
	case n.SessionId != "" || m.Score != 0 || hasCallData:
		c.fail("", "cannot have a session, a score, or the text, keys or attachments of a recorded call")
	}
}

// stampMemory sets what a memory node leaves unset. Commit timestamps never repeat, so neither do versions, even if a key
// is deleted and put again.
func (c *Change) stampMemory(n *pb.Node) {
	m := n.GetRecording().GetMemory()
	if m == nil {
		return
	}
	if m.Version == 0 {
		m.Version = c.Instant
	}
	if unset(m.CreatedAt) {
		m.CreatedAt = n.CreatedAt
	}
	if unset(m.UpdatedAt) {
		m.UpdatedAt = Timestamp(c.Instant)
	}
}

// checkMemoryKeyFree refuses to import a current memory whose namespace and key are already in use.
func (c *Change) checkMemoryKeyFree(n *pb.Node) error {
	m := n.GetRecording().GetMemory()
	if m == nil || n.SessionId != "" {
		return invalid("node.recording.memory", "is required, without a session")
	}
	found, err := lookup(c.Tx, MemoryKey(m.Namespace, m.Key, false))
	if err == nil && len(found) > 0 && m.SupersededBy == "" {
		return &Error{Kind: Exists, ResourceType: "node", ResourceName: n.Id, Message: "another memory has the namespace and key of memory " + n.Id}
	}
	return err
}

// moveMemorySources makes the records that were derived from a session name the one that it is merged into, so that
// erasing that session erases them.
func (c *Change) moveMemorySources(fromID, toID string) error {
	found, err := lookup(c.Tx, ReferenceKey(fromID))
	if err != nil {
		return err
	}
	for _, at := range found {
		rec, ok, err := c.Tx.NodeAt(at)
		if err != nil {
			return err
		}
		n, err := rec.Node() // empty if it is under a tombstone
		if err != nil {
			return err
		}
		if m := OriginOf(n); ok && slices.Contains(m.GetSessionIds(), fromID) {
			m.SessionIds[slices.Index(m.SessionIds, fromID)] = toID
			c.Tx.ReplaceNode(rec, c.Revision, n)
		}
	}
	return nil
}
