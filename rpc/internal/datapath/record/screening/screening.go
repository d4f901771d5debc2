package screening

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Screener runs the plugins for one call, execution or span.
type Screener struct {
	draft *txn.Draft
	notes *request.Notes
}

// For returns a screener that adds refusals to some notes.
func For(d *txn.Draft, notes *request.Notes) Screener { return Screener{d, notes} }

// Node passes a node and the texts of its layout to the plugins, and marks what they change. If they refuse, it adds
// that to the result under field and returns false.
func (s Screener) Node(n *pb.Node, l *recorded.Layout, field string) bool {
	if l != nil && l.Screened != nil {
		if l.Screened.Refused {
			return false
		}
		recorded.MarkChanged(n, stored.PartsField)
	}
	if !s.draft.Txn.HasPlugins() {
		return true
	}
	graph.SetID(n, n.Id)
	before := stored.Texts(n)
	ok := s.draft.Err == nil && s.screenToolResult(n, field) && s.accepted(field)(s.draft.Txn.Screen(n, s.draft.Nodes[n.Id] != nil))
	for i, text := range stored.Texts(n) {
		if text != before[i] && ok {
			recorded.MarkChanged(n, graph.TextFields()[i])
		}
	}
	return ok && s.screenLayout(n, l, field)
}

// screenToolResult passes the encoded text files in a tool's result to the plugins. A result that has a part of an
// unknown kind is stored as JSON text, not as parts.
func (s Screener) screenToolResult(n *pb.Node, field string) (ok bool) {
	text := graph.TextField(n, stored.ResultField)
	if n.Recording.Role == string(message.Tool) {
		text = &n.Recording.Text
	}
	ok = true
	if text != nil {
		message.EditEmbedded(text, func(file *string) { ok = ok && s.Text(n, string(message.File), field, file) })
	}
	return ok
}

// screenLayout passes every text of a layout to the plugins. They cannot read binary data, so a session that must
// have none loses those parts.
func (s Screener) screenLayout(n *pb.Node, l *recorded.Layout, field string) bool {
	if l == nil {
		return true
	}
	ok := true
	editor := func(kind string) message.Editor {
		return func(text *string) {
			before := *text
			ok = ok && s.Text(n, kind, field, text)
			if *text != before {
				recorded.MarkChanged(n, stored.PartsField)
			}
		}
	}
	kept := l.Parts[:0]
	for _, part := range l.Parts {
		if binary := part.EditTexts(editor(string(part.Kind))); !binary || !ok || s.acceptsBinary(n.SessionId, field) {
			kept = append(kept, part)
			continue
		}
		recorded.MarkChanged(n, stored.PartsField)
		if part.Length > 0 { // the transcript stays, as text
			part.Part = message.Part{Kind: message.Text}
			kept = append(kept, part)
		}
	}
	l.Parts = kept
	for i := range l.Handoffs {
		editor("handoff")(&l.Handoffs[i].Arguments)
	}
	return ok
}

// acceptsBinary reports whether the session takes binary data, and else adds a refusal to the result.
func (s Screener) acceptsBinary(sessionID, field string) bool {
	return s.accepted(field + ".content")(s.draft.Snap.RefuseUnscreened(s.draft.Node(sessionID).GetSession(), "binary data"))
}

// Text passes a text that is in no field of its node to the plugins. part says what it is.
func (s Screener) Text(owner *pb.Node, part, field string, text *string) bool {
	return s.draft.Err == nil && s.accepted(field)(s.draft.Txn.ScreenText(owner, part, text))
}

// accepted returns a function that takes the outcome of a screening, and adds a refusal to the result under field.
func (s Screener) accepted(field string) func(refusal, err error) bool {
	return func(refusal, err error) bool {
		if refusal != nil {
			s.notes.Refused = append(s.notes.Refused, request.Refusal{Field: field, Reason: refusal.Error()})
		}
		return s.draft.OK(err) && refusal == nil
	}
}

// PutShared plans an agent or a template under a lookup key, and returns its id, or "" if a plugin refuses it.
func (s Screener) PutShared(n *pb.Node, key []byte, field string) string {
	n.Id = txn.NewID()
	n.Recording = &pb.Recording{Keys: [][]byte{key}}
	if !s.Node(n, nil, field) {
		return ""
	}
	s.draft.Put(n, "")
	return n.Id
}

// Files passes the encoded text files in the content of a span to the plugins. A session that must have no binary
// data loses each value that has some.
func (s Screener) Files(n *pb.Node) (ok bool) {
	if !s.draft.Txn.HasPlugins() {
		return true
	}
	ok = true
	for _, field := range []string{"input", "output", "attributes"} {
		_ = stored.EditValues(n, "recording.span."+field, func(text *string) error { // it returns no error
			edit := func(file *string) { ok = ok && s.Text(n, string(message.File), "span", file) }
			if message.EditEmbedded(text, edit) && !s.acceptsBinary(n.SessionId, "span") {
				*text = ""
			}
			return nil
		})
	}
	return ok
}
