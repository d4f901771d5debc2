package console

import (
	"cmp"
	"html/template"
	"net/url"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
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
	return v.WithSelection(namespaceLink(elements))
}

// onlyUser returns the user that all the newest memories under a namespace have, or "".
func (c *console) onlyUser(v *visit, namespace []string) string {
	if len(namespace) == 0 || !v.Can("writer") {
		return ""
	}
	req := &pb.ListMemoriesRequest{Namespace: namespace, NewestFirst: true, Limit: memoriesPerPage}
	list, _ := c.memories.List(v.ctx, req) // it is only a suggestion
	var users []string
	for _, m := range list.GetMemories() {
		users = append(users, cmp.Or(m.Metadata["user_id"], m.Metadata["user"]))
	}
	users = slices.Compact(users)
	if len(users) != 1 || mask.In(users[0]) {
		return ""
	}
	return users[0]
}

func (c *console) memoriesPage(v *visit) error {
	v.Section = "memories"
	prefix := v.query["namespace"]
	var view struct {
		*pb.ListMemoriesResponse
		Rows  []memoryRow
		Marks map[string]*quarantineMark
		// Here and User are what the form suggests for a new memory.
		Here, User string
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
	v.warnings.add(view.VectorProblem)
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
	view.User = cmp.Or(selected.User, c.onlyUser(v, prefix))
	if len(prefix) == 0 && view.User != "" { // a key is unique in its namespace, not for each user
		view.Here = namespacePath([]string{"users", view.User})
	}
	f := newFormatter()
	for _, m := range view.GetMemories() {
		text, clipped := clip(m.GetText()+m.GetJson(), previewBytes/8)
		view.Rows = append(view.Rows, memoryRow{m, f.plain(text), clipped})
	}
	return v.show("memories", "Memories", view)
}
