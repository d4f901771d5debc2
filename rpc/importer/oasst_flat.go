package importer

import (
	"errors"
	"fmt"
	"io"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// oasstMessages reads the other form in which OpenAssistant is published: the messages one by one, each with the id of the
// message above it, tree after tree.
type oasstMessages struct{}

func (oasstMessages) claims(h head) claim {
	f := h.first().fields
	_, rooted := f["parent_id"]
	return claimIf(rooted && f.FirstText("message_id") != "" && f.FirstText("message_tree_id") != "" && f.FirstText("role") != "")
}

func (oasstMessages) read(it *item, out *scribe) error {
	var tree []*item
	for {
		line, err := it.next()
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		if len(tree) > 0 && (ended || line.fields.FirstText("message_tree_id") != tree[0].fields.FirstText("message_tree_id")) {
			tellMessages(tree, out)
			if err := out.release(); err != nil {
				return err
			}
			tree = nil
		}
		if ended {
			return nil
		}
		tree = append(tree, line)
	}
}

// tellMessages hangs the messages of a tree below each other and tells it.
func tellMessages(lines []*item, out *scribe) {
	above := make(map[string]*jsonvalue.Branch)
	depth := make(map[*jsonvalue.Branch]int)
	var root *jsonvalue.Branch
	for _, line := range lines {
		f := line.fields
		b := &jsonvalue.Branch{Where: "0", Fields: f.Without("message_tree_id", "tree_state")}
		parent := above[f.FirstText("parent_id")]
		switch {
		case f.FirstText("message_id") == "" || above[f.FirstText("message_id")] != nil:
			out.problem(line.where, "has no message_id of its own")
			continue
		case parent == nil && (root != nil || f.Present("parent_id")):
			out.problem(line.where, "the message above it, %q, does not stand before it", cutLong(f.FirstText("parent_id")))
			continue
		case depth[parent] >= jsonvalue.MaxTreeDepth:
			out.problem(line.where, "the tree is more than %d deep", jsonvalue.MaxTreeDepth)
			continue
		case parent == nil:
			root = b
		default:
			b.Where = fmt.Sprintf("%s.%d", parent.Where, len(parent.Below))
			parent.Below = append(parent.Below, b)
		}
		above[f.FirstText("message_id")], depth[b] = b, depth[parent]+1
	}
	if root != nil {
		tellTree(lines[0].where, lines[0].fields.Pick("message_tree_id", "tree_state"), root, out)
	}
}
