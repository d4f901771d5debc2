package console

import (
	"html/template"
	"net/url"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const memoriesPerPage = 30

type memoryRow struct {
	*pb.Memory
	Body    template.HTML
	Clipped bool
}

// namespaceLink returns the URL of the memories under a namespace. Each element is a parameter, because it may hold any text.
func namespaceLink(elements []string) string {
	return "memories?" + url.Values{"namespace": elements}.Encode()
}

// NamespaceLink is [namespaceLink] with the page's selection.
func (v *visit) NamespaceLink(elements []string) string {
	return strings.TrimSuffix(namespaceLink(elements)+"&"+v.selected.Encode(), "&")
}

func (c *console) memoriesPage(v *visit) error {
	v.Section = "memories"
	prefix := v.query["namespace"]
	var view struct {
		*pb.ListMemoriesResponse
		Rows  []memoryRow
		Marks map[string]*quarantineMark
		// Here is the namespace as the form takes it.
		Here string
		// Path is the namespace and those above it. Below are the namespaces one level down.
		Path  [][]string
		Below *pb.ListNamespacesResponse
	}
	selected, err := c.selection(v)
	if err != nil {
		return err
	}
	// Not selection.Copy: the session_key of this request names the conversation that reads, and is no filter.
	view.ListMemoriesResponse, err = c.memories.List(v.ctx, &pb.ListMemoriesRequest{
		Namespace: prefix, Q: v.Param("q"), IncludeSuperseded: v.Param("superseded") != "", NewestFirst: true,
		PinnedOnly: v.Param("pinned") != "", Limit: memoriesPerPage, PageToken: v.Param("page"), IncludeQuarantined: true,
		User: selected.User, Metadata: selected.Metadata, CheckVectors: true,
	})
	if err != nil {
		return err
	}
	v.readLocally()
	view.Marks, err = quarantineMarks(c, v, view.GetMemories()...)
	if err != nil {
		return err
	}
	depth := int32(min(len(prefix)+1, 16)) // #nosec G115 -- at most 16, the limit of a namespace
	if view.Below, err = c.memories.ListNamespaces(v.ctx, &pb.ListNamespacesRequest{Prefix: prefix, MaxDepth: depth, Limit: memoriesPerPage}); err != nil {
		return err
	}
	view.Below.Namespaces = slices.DeleteFunc(view.Below.Namespaces, func(n *pb.MemoryNamespace) bool { return len(n.GetElements()) <= len(prefix) })
	for i := range prefix {
		view.Path = append(view.Path, prefix[:i+1])
	}
	view.Here = namespacePath(prefix)
	f := newFormatter()
	for _, m := range view.GetMemories() {
		text, clipped := clip(m.GetText()+m.GetJson(), previewBytes/8)
		view.Rows = append(view.Rows, memoryRow{m, f.plain(text), clipped})
	}
	return v.show("memories", "Memories", view)
}
