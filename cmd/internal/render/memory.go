package render

import (
	"fmt"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// MemoryPath returns a namespace as --namespace takes it, followed by the key if there is one. It is not sanitized.
func MemoryPath(namespace []string, key string) string {
	var parts []string
	for _, e := range namespace {
		parts = append(parts, strings.NewReplacer("%", "%25", "/", "%2F").Replace(e))
	}
	return strings.TrimSpace(strings.Join(parts, "/") + " " + key)
}

// Memory draws all the fields of a memory.
func Memory(m *pb.Memory) string {
	pinned := ""
	if m.GetPinned() {
		pinned = "yes"
	}
	return Fields("id", m.GetId(), "namespace", MemoryPath(m.GetNamespace(), ""), "key", m.GetKey(), "version", strconv.FormatInt(m.GetVersion(), 10),
		"created", Timestamp(m.GetCreatedAt()), "updated", Timestamp(m.GetUpdatedAt()), "expires", Timestamp(m.GetExpiresAt()),
		"said", Timestamp(m.GetSaidAt()), "metadata", KeyValues(m.GetMetadata()), "pinned", pinned,
		"sources", strings.Join(m.GetSourceIds(), "\n"), "supersedes", m.GetSupersedes(), "superseded by", m.GetSupersededBy(),
		"text", m.GetText(), "json", m.GetJson())
}

// Memories draws a page of memories.
func Memories(r *pb.ListMemoriesResponse) string {
	var rows [][]string
	for _, m := range r.GetMemories() {
		key, value := m.GetKey(), m.GetText()+m.GetJson()
		if key == m.GetId() {
			key = ""
		}
		switch m.GetSupersededBy() {
		case "":
		case m.GetId():
			value = "(forgotten) " + value
		default:
			value = "(superseded) " + value
		}
		if m.GetPinned() {
			value = "(pinned) " + value
		}
		rows = append(rows, []string{m.GetId(), MemoryPath(m.GetNamespace(), ""), key, value})
	}
	text := "no memories"
	if len(rows) > 0 {
		text = strings.TrimSuffix(Table([]string{"id", "namespace", "key", "value"}, rows), "\n")
	}
	if token := r.GetNextPageToken(); token != "" {
		text += "\nmore: --page-token " + Sanitize(token)
	}
	return text
}

// Namespaces draws a page of namespaces, one to a line. The empty one is a slash.
func Namespaces(r *pb.ListNamespacesResponse) string {
	var lines []string
	for _, n := range r.GetNamespaces() {
		lines = append(lines, Sanitize(MemoryPath(n.GetElements(), "")))
		if len(n.GetElements()) == 0 {
			lines[len(lines)-1] = "/"
		}
	}
	if r.GetNextOffset() > 0 {
		lines = append(lines, fmt.Sprint("more: --offset ", r.GetNextOffset()))
	}
	return strings.Join(lines, "\n")
}

// Recalled draws the block of a recall or, with sources, a table of its items. Both are empty if nothing was recalled.
func Recalled(r *pb.RecallResponse, sources bool) string {
	if len(r.GetItems()) == 0 {
		return ""
	}
	if !sources {
		return strings.Join(sanitizeLines(r.GetText()), "\n")
	}
	var rows [][]string
	for _, item := range r.GetItems() {
		from := item.GetSessionId() + MemoryPath(item.GetNamespace(), "")
		kind := item.GetKind()
		if item.GetPinned() {
			kind += " (pinned)"
		} else if item.GetSupersededBy() != "" {
			kind += " (superseded)"
		}
		rows = append(rows, []string{fmt.Sprintf("%.2f", item.GetRelevance()), kind, item.GetId(), from, item.GetText()})
	}
	return Table([]string{"relevance", "kind", "id", "from", "text"}, rows)
}
