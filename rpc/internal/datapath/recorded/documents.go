package recorded

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Limits of documents.
const (
	// MaxDocuments bounds the documents of a call or a span. It also bounds the retrievals of a trace, and the earlier
	// documents of a session, that are considered for a call.
	MaxDocuments = 1000
	// MaxDocumentNameBytes bounds an id and a source.
	MaxDocumentNameBytes = 4096
	// maxRetrievalsRead bounds the retrievals of a trace that are read for a call, newest first.
	maxRetrievalsRead = 20 * MaxDocuments
)

// DocumentKey finds a document in one session.
//
// The first lookup key of a document is the digest of all that it says, and the second is that within its session. The
// others are digests of its source, id and text, which find its copies in other sessions.
func DocumentKey(sessionID string, digest []byte) []byte {
	return stored.PlainKey("document", sessionID, string(digest))
}

// DocumentKeys returns the lookup keys of the documents that were sent with a name as their source or their id.
func DocumentKeys(snap *txn.Snapshot, name string) [][]byte {
	return DocumentNameKeys(keyed.New(keyed.SecretOf(snap.Digester())), name, name)
}

// DocumentNameKeys returns the lookup keys of a document's source and id. An empty name has none.
func DocumentNameKeys(d *keyed.Digester, source, id string) (keys [][]byte) {
	if source != "" {
		keys = append(keys, d.Sum("document source", source))
	}
	if id != "" {
		keys = append(keys, d.Sum("document id", id))
	}
	return keys
}

// RetrievedAt returns when a document was first retrieved in its session.
func RetrievedAt(document *pb.Node) time.Time {
	return stored.TimeOrZero(document.GetRecording().GetDocument().GetRetrievedAt())
}

// DocumentUses returns the documents that a span or a response names.
func DocumentUses(n *pb.Node) []*pb.DocumentUse {
	return slices.Concat(stored.Span(n).GetDocuments(), n.GetRecording().GetCall().GetDocuments())
}

// Retrieved returns the documents that were retrieved for the call behind a response: those that it names, and those of the
// spans of its trace and session that ended before it began.
func Retrieved(v graph.View, response *pb.Node) ([]*pb.DocumentUse, error) {
	var retrievals []*pb.StoredSpan
	if traceID := stored.TraceID(response); traceID != "" {
		read := 0
		for n, err := range stored.Lookup(v, retrievalsKey(traceID)) {
			if err != nil {
				return nil, err
			}
			if s := stored.Span(n.Node); n.SessionId == response.SessionId && !stored.TimeOrZero(s.GetEndTime()).After(startOf(response)) {
				retrievals = append(retrievals, s)
			}
			read++
			if len(retrievals) == MaxDocuments || read == maxRetrievalsRead {
				break
			}
		}
	}
	slices.SortFunc(retrievals, func(a, b *pb.StoredSpan) int {
		return cmp.Or(stored.TimeOrZero(a.GetEndTime()).Compare(stored.TimeOrZero(b.GetEndTime())), strings.Compare(a.GetSpanId(), b.GetSpanId()))
	})
	uses := DocumentUses(response)
	for _, s := range retrievals {
		uses = append(uses, s.GetDocuments()...)
	}
	seen := map[string]bool{"": true}
	return slices.DeleteFunc(uses, func(use *pb.DocumentUse) bool {
		repeated := seen[use.NodeId]
		seen[use.NodeId] = true
		return repeated
	}), nil
}

// startOf returns when the call behind a response began or, if that is unknown, when it ended.
func startOf(response *pb.Node) time.Time {
	return stored.FirstTime(stored.TimeOrZero(response.GetRecording().GetCall().GetStartTime()), time.Unix(0, graph.Time(response)))
}

// Documents returns the documents that were retrieved for the call, and then the earlier documents of its session whose
// text is in its input.
func (c *Context) Documents(v graph.View) (all []*pb.Document, err error) {
	session, _, err := v.NodeByID(c.Response.SessionId)
	if err != nil || c.Response.SessionId == "" {
		return nil, err
	}
	if count, err := v.CountNodes(session.Position, stored.DocumentType); err != nil || count == 0 {
		return nil, err
	}
	uses, err := Retrieved(v, c.Response)
	if err != nil {
		return nil, err
	}
	input := c.NormalizedInput()
	listed := map[string]bool{}
	for _, use := range uses {
		if n := c.Decode(v.NodeByID(use.NodeId)); n.GetType() == stored.DocumentType {
			d := c.Document(n, input)
			d.Score = use.Score
			listed[n.Id] = true
			all = append(all, d)
		}
	}
	considered := 0
	for n, err := range stored.Walk(v, graph.Walk{Session: session.Position, Type: stored.DocumentType}) {
		if !c.OK(err) || considered == MaxDocuments {
			break
		}
		if listed[n.Id] || RetrievedAt(n.Node).After(startOf(c.Response)) {
			continue
		}
		considered++
		if d := c.Document(n.Node, input); d.GetInContext() {
			all = append(all, d)
		}
	}
	c.MarkAltered(all)
	return all, c.Err
}

// DocumentMarks returns the in_context and the altered of the documents that have them, by node id.
func DocumentMarks(documents []*pb.Document) (inContext map[string]bool, altered map[string]string) {
	inContext = map[string]bool{}
	altered = map[string]string{}
	for _, d := range documents {
		if d.InContext != nil {
			inContext[d.NodeId] = *d.InContext
		}
		if d.Altered != "" {
			altered[d.NodeId] = d.Altered
		}
	}
	return inContext, altered
}

// Document returns a document as GetContext shows it. input is the result of [Context.NormalizedInput].
func (c *Context) Document(n *pb.Node, input string) *pb.Document {
	kept := n.Recording.GetDocument()
	d := &pb.Document{NodeId: n.Id, Id: kept.GetId(), Source: kept.GetSource(), Text: c.Text(n, stored.ContentField)}
	if text := Normalized(d.Text); text != "" && input != "" {
		d.InContext = new(strings.Contains(input, text))
	}
	return d
}

// NormalizedInput returns all texts of the input, in the form of [Normalized].
func (c *Context) NormalizedInput() string {
	var all strings.Builder
	for i := 0; i < c.Len() && all.Len() < graph.MaxContextBytes; i++ {
		it, _ := c.Item(i) // the context keeps the error
		for _, part := range it.Parts {
			all.WriteString(Normalized(part.Text))
		}
		for _, call := range it.ToolCalls {
			all.WriteString(Normalized(call.Arguments))
		}
	}
	return all.String()
}

// Normalized returns a text without white space and JSON escapes, however often it was encoded.
func Normalized(text string) string {
	var b strings.Builder
	for r := range Unescaped(text) {
		b.WriteRune(r)
	}
	return b.String()
}

// A ByteRange is a part of a text.
type ByteRange struct{ Start, End int }

// Unescaped yields the characters of a text and where they are, without white space and JSON escapes, however often the
// text was encoded.
func Unescaped(text string) iter.Seq2[rune, ByteRange] {
	return func(yield func(rune, ByteRange) bool) {
		var high rune
		start := 0
		escaped := false
		for i := 0; i < len(text); {
			if !escaped && high == 0 {
				start = i
			}
			r, size := utf8.DecodeRuneInString(text[i:])
			i += size
			wasEscaped := escaped
			escaped = r == '\\'
			if wasEscaped && r == 'u' {
				backslash := i - len(`\u`)
				if unit, ok := rawjson.CodeUnit(text[backslash:]); ok {
					r = unit
					i = backslash + rawjson.CodeUnitBytes
				}
			}
			switch {
			case r == '\\', unicode.IsSpace(r), wasEscaped && strings.ContainsRune("nrtf", r):
				continue
			case utf16.IsSurrogate(r) && high == 0:
				high = r
				continue
			case utf16.IsSurrogate(r):
				r = utf16.DecodeRune(high, r)
			}
			high = 0
			if !yield(r, ByteRange{start, i}) {
				return
			}
		}
	}
}
