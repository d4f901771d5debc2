package datasets

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// OASST reads trees of OpenAssistant messages: {"message_tree_id": …, "prompt": {"message_id": …, "text": …, "role":
// "prompter", "replies": […]}}, one a line. A prompter's message is a prompt, an assistant's a response to the prompt
// above it. A prompt follows the answer above it, so that branches stay apart.
type OASST struct{}

// Claims reports whether the head begins an item of this format.
func (OASST) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf(f["message_tree_id"] != nil && len(f["prompt"]) > 0 && f["prompt"][0] == '{')
}

// Read writes the records of the item to the builder.
func (OASST) Read(it *input.Item, out *records.Builder) error {
	report := func(where, format string, args ...any) { out.Problem(it.Where+", message "+where, format, args...) }
	root, err := jsonvalue.ReadTree(it.Fields["prompt"], "replies", report)
	if err != nil {
		report("0", "%v", err)
	}
	writeTree(it.Where, it.Fields.Without("prompt"), root, out)
	return nil
}

// writeTree writes a tree as a session. rest has the fields outside its messages; root is nil if it has no messages.
func writeTree(where string, rest jsonvalue.Fields, root *jsonvalue.Branch, out *records.Builder) {
	id, _ := rest.Text("message_tree_id")
	spec := records.SessionSpec{Where: where, ID: id, Metadata: records.Flatten(rest)}
	if lower, ok := records.UUIDText(id); ok && out.Given[lower] {
		spec.ID = "" // a repeated tree becomes another session
	}
	t := &oasstTree{Session: out.NewSession(spec), tree: where}
	if root != nil {
		t.message(root, nil)
	}
}

// An oasstTree is a tree that is being read.
type oasstTree struct {
	*records.Session
	tree string // for reports
}

func (t *oasstTree) at(where string) string { return fmt.Sprintf("%s, message %s", t.tree, where) }

func (t *oasstTree) report(where, format string, args ...any) {
	t.Problem(t.at(where), format, args...)
}

// message writes a message and its descendants. asked is the latest prompt of the branch.
func (t *oasstTree) message(b *jsonvalue.Branch, asked *records.PromptRef) {
	switch role := b.Fields.FirstText("role"); role {
	case "prompter":
		asked = t.prompter(b, asked)
	case "assistant":
		if asked == nil {
			asked = t.Opening()
		}
		t.assistant(b, asked)
	default:
		t.report(b.Where, "role %q is unknown; it is left out with the %s below it", records.CutLong(role),
			plural.Count(b.Size()-1, "message"))
		return
	}
	for _, one := range b.Below {
		t.message(one, asked)
	}
}

func (t *oasstTree) prompter(b *jsonvalue.Branch, asked *records.PromptRef) *records.PromptRef {
	return t.Prompt(records.PromptSpec{
		Where: t.at(b.Where), ID: b.Fields.FirstText("message_id"), Key: []string{b.Where}, Text: t.text(b),
		Time: records.TimeIn(b.Fields, "created_date"), Model: b.Fields.FirstText("model_name"), Custom: oasstCustom(b.Fields),
		Follows: asked, Root: asked == nil,
	})
}

func (t *oasstTree) assistant(b *jsonvalue.Branch, asked *records.PromptRef) {
	t.Response(asked, records.ResponseSpec{
		Where: t.at(b.Where), ID: b.Fields.FirstText("message_id"), Key: []string{b.Where}, Text: t.text(b),
		Time: records.TimeIn(b.Fields, "created_date"), Model: b.Fields.FirstText("model_name"), Custom: oasstCustom(b.Fields),
	})
}

// text returns the text of a message. A message without text is reported but still written, since it may have children.
func (t *oasstTree) text(b *jsonvalue.Branch) string {
	text, ok := b.Fields.Text("text")
	if !ok {
		t.report(b.Where, "has no text")
	}
	return text
}

// oasstCustom returns the remaining fields of a message. The data set's flag "synthetic" (written by a model) is renamed,
// because the importer uses that key for placeholder texts.
func oasstCustom(f jsonvalue.Fields) []records.Pair {
	pairs := records.Flatten(f.Without("text", "role", "created_date"))
	for i := range pairs {
		if pairs[i].Key == "synthetic" {
			pairs[i].Key = "model_written"
		}
	}
	return pairs
}
