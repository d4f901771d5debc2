package datasets

import (
	"errors"
	"fmt"
	"io"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// OASSTMessages reads the flat form of OpenAssistant: single messages, each with the id of its parent, grouped by tree.
type OASSTMessages struct{}

// Claims reports whether the head begins an item of this format.
func (OASSTMessages) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	_, hasParentField := f["parent_id"]
	hasIDs := hasParentField && f.FirstText("message_id") != "" && f.FirstText("message_tree_id") != ""
	return input.ClaimIf(hasIDs && f.FirstText("role") != "")
}

// Read writes the records of the item to the builder.
func (OASSTMessages) Read(it *input.Item, out *records.Builder) error {
	var tree []*input.Item
	for {
		line, err := it.Next()
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		if len(tree) > 0 && (ended || line.Fields.FirstText("message_tree_id") != tree[0].Fields.FirstText("message_tree_id")) {
			writeFlatTree(tree, out)
			if err := out.Release(); err != nil {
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

// writeFlatTree links the messages of a tree to their parents, and writes the tree.
func writeFlatTree(lines []*input.Item, out *records.Builder) {
	above := make(map[string]*jsonvalue.Branch)
	depth := make(map[*jsonvalue.Branch]int)
	var root *jsonvalue.Branch
	for _, line := range lines {
		f := line.Fields
		b := &jsonvalue.Branch{Where: "0", Fields: f.Without("message_tree_id", "tree_state")}
		parent := above[f.FirstText("parent_id")]
		switch {
		case f.FirstText("message_id") == "" || above[f.FirstText("message_id")] != nil:
			out.Problem(line.Where, "has no message_id of its own")
			continue
		case parent == nil && (root != nil || f.Present("parent_id")):
			out.Problem(line.Where, "the message above it, %q, does not stand before it", records.CutLong(f.FirstText("parent_id")))
			continue
		case depth[parent] >= jsonvalue.MaxTreeDepth:
			out.Problem(line.Where, "the tree is more than %d deep", jsonvalue.MaxTreeDepth)
			continue
		case parent == nil:
			root = b
		default:
			b.Where = fmt.Sprintf("%s.%d", parent.Where, len(parent.Below))
			parent.Below = append(parent.Below, b)
		}
		above[f.FirstText("message_id")] = b
		depth[b] = depth[parent] + 1
	}
	if root != nil {
		writeTree(lines[0].Where, lines[0].Fields.Pick("message_tree_id", "tree_state"), root, out)
	}
}
