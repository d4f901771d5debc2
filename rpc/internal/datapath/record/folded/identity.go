package folded

// This file defines the digests. They are stored, so none may change, and they must work with the remnants of an archive.

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// An identity has the digests that a record leaves behind when it expires, and the digests by which an arriving record is
// recognized as expired.
type identity struct {
	draft        *txn.Draft
	kept, sought [][]byte
}

func (i *identity) digest(fields []string) []byte {
	return i.draft.Digests().Sum(append([]string{"folded"}, fields...)...)
}

func (i *identity) keep(fields ...string) { i.kept = append(i.kept, i.digest(fields)) }

func (i *identity) seek(fields ...string) { i.sought = append(i.sought, i.digest(fields)) }

func (i *identity) keepAndSeek(fields ...string) {
	i.keep(fields...)
	i.sought = append(i.sought, i.kept[len(i.kept)-1])
}

func identify(d *txn.Draft, n *pb.Node) *identity {
	i := &identity{draft: d}
	switch n.Type {
	case stored.ResponseType:
		r := n.GetResponse()
		i.addNodeID(n, fmt.Sprint(r.GetTokenUsage().GetPromptTokens(), r.GetTokenUsage().GetCompletionTokens()), r.GetContent())
		i.addCall(n)
		i.addChatAnswer(n)
	case stored.ToolType:
		i.addNodeID(n, n.GetToolInvocation().GetToolName(), n.GetToolInvocation().GetParameters())
		i.addToolCall(n)
	case stored.SpanType:
		if s := stored.Span(n); s.Kind == "llm" || s.TokenUsage != nil || s.Failed {
			i.keepAndSeek("span", s.TraceId, s.SpanId, "")
		}
	case stored.ScoreType:
		i.addScore(n)
	}
	return i
}

// addNodeID identifies the records of exports and chat files. An importer derives a node's id from its place in a
// conversation, whose id another file may reuse, so the time or the text must agree too.
func (i *identity) addNodeID(n *pb.Node, summary, text string) {
	const generatedVersion = 7
	if id, err := uuid.Parse(n.Id); err == nil && id.Version() == generatedVersion {
		i.keepAndSeek("node", n.Id)
		return
	}
	if stored.IsArchived(n) || mask.In(text) || len(n.GetRecording().GetAttachments()) > 0 {
		i.keep("node without text", n.Id, summary)
	}
	i.keepAndSeek("node and text", n.Id, summary, text)
	if at := graph.Time(n); at != 0 {
		i.keepAndSeek("node and time", n.Id, summary, strconv.FormatInt(at, 10))
	} else {
		i.seek("node without text", n.Id, summary)
	}
}

// addChatAnswer identifies an answer of a chat file by its conversation, because its ids change when the file grows.
// They also depend on its session key, and releases before 0.11.0 stored it without a call.
func (i *identity) addChatAnswer(n *pb.Node) {
	if stored.Call(n) != nil && !recorded.IsFromChat(n) {
		return
	}
	session := i.draft.Node(n.SessionId).GetSession()
	r := n.GetResponse()
	at := ""
	if r.GetTimestamp() != nil && !r.Timestamp.AsTime().Equal(n.CreatedAt.AsTime()) {
		at = strconv.FormatInt(r.Timestamp.AsTime().UnixNano(), 10)
	}
	metadata := session.GetMetadata()
	marks := recorded.ConversationMarks(i.draft.Snap.Digester(), metadata)
	user := metadata[subject.UserKeyIn(metadata)]
	prompt := i.draft.Node(r.GetPromptId()).GetPrompt()
	inherited := session.GetCreatedAt()
	if recorded.IsFromChat(n) { // its session begins with the import
		inherited = prompt.GetTimestamp()
	}
	hasOwnTime := at != "" && !r.Timestamp.AsTime().Equal(inherited.AsTime())
	if marks == nil && at != "" && metadata[recorded.ImportFormatMetadata] != "" { // the user and the time stand in for an id
		marks = [][]byte{recorded.ConversationMark(i.draft.Snap.Digester(), "", user)}
		hasOwnTime = hasOwnTime && user != "" && !mask.In(user)
	}
	for _, mark := range marks {
		if !stored.IsArchived(n) {
			i.keepAndSeek("chat texts", string(mark), at, prompt.GetContent(), r.GetContent())
		}
		if hasOwnTime {
			i.keepAndSeek("chat time", string(mark), at, strconv.FormatInt(r.TokenUsage.GetTotalTokens(), 10))
		}
	}
}

// addCall follows the rules by which package dedup finds a stored call.
func (i *identity) addCall(n *pb.Node) {
	c := stored.Call(n)
	if c == nil {
		return
	}
	if c.SpanId != "" {
		i.keepAndSeek("span", c.TraceId, c.SpanId, c.CallId) // several calls can share a span
		i.seek("span", c.TraceId, c.SpanId, "")
	}
	if c.CallId != "" {
		i.addCallID(n)
	}
	if c.SpanId == "" && c.CallId == "" && len(n.Recording.Keys) > 0 {
		i.addContent(n)
	}
	for _, r := range c.Reports { // a merged call has only the ids of its first report
		fields := []string{"report", fmt.Sprint(r.Reporter, r.Span, r.End), string(r.Question), string(r.Answer), string(r.User)}
		i.seek(fields...)
		if len(c.Reports) > 1 && r.End != 0 {
			i.keep(fields...)
		}
	}
}

// addCallID identifies a call by its call id. It includes the digests of the texts, because some model servers reuse
// ids. As with stored calls, two session keys make two calls, and a call without a key matches any key.
func (i *identity) addCallID(n *pb.Node) {
	c := recorded.KeptCall(stored.Call(n))
	id := fmt.Sprintf("%t %d %s", c.Failed, c.Choice, c.CallId)
	texts := string(c.InputDigest) + string(c.OutputDigest)
	key := i.sessionKey(n)
	for _, form := range []string{texts, ""} {
		if key == "" {
			i.seek("call in any session", id, form)
		} else {
			i.seek("call", id, form, key)
			i.seek("call", id, form, "")
		}
	}
	if keyID := i.draft.Node(n.SessionId).GetRecording().GetKeyId(); keyID != nil && !bytes.Equal(keyID, i.draft.Digests().KeyID()) {
		texts = "" // the digests are those of another cluster
	}
	i.keep("call", id, texts, key)
	i.keep("call in any session", id, texts)
}

// addContent identifies a call without ids by its first lookup key. Equal calls of two users are two calls.
func (i *identity) addContent(n *pb.Node) {
	content := string(n.Recording.Keys[0])
	users := i.draft.UsersOf(n.SessionId)
	for user := range users {
		i.keepAndSeek("content", content, user)
	}
	if len(users) == 0 {
		i.keepAndSeek("content", content, "")
	}
}

// addToolCall identifies an invocation by its span, and in a resent history by the provider's id.
func (i *identity) addToolCall(n *pb.Node) {
	r := n.GetRecording()
	if r.GetSpanId() != "" {
		i.keepAndSeek("execution", r.TraceId, r.SpanId, n.GetToolInvocation().GetToolName())
	}
	if stored.IsArchived(n) && len(r.Keys) > 0 { // packing appends the key of the tool call
		i.keep("tool call", string(r.Keys[len(r.Keys)-1]), i.sessionKey(n))
	}
	if r.GetToolCallId() == "" {
		return
	}
	t := n.GetToolInvocation()
	key := string(dedup.ToolCallKey(i.draft, r.ToolCallId, t.ToolName, t.Parameters))
	i.keep("tool call", key, i.sessionKey(n))
	if i.draft.Node(t.ResponseId).GetRecording().GetInferred() {
		i.seek("tool call", key, i.sessionKey(n))
	}
}

// addScore identifies a score in a session. A score that reuses an id is new if its target is a call that is not
// folded.
func (i *identity) addScore(n *pb.Node) {
	s := n.Recording.GetScore()
	i.keep("score", s.Id, s.Name, s.CallId, s.TraceId)
	target := i.draft.Node(s.ResponseId)
	isOfNewCall := target != nil && !target.GetRecording().GetFolded()
	if n.SessionId != "" && !isOfNewCall {
		i.sought = i.kept
	}
}

// sessionKey returns the session key of a record, or "" if its session has no key or a masked one.
func (i *identity) sessionKey(n *pb.Node) string {
	key := i.draft.Node(n.SessionId).GetSession().GetMetadata()[stored.SessionKeyMetadata]
	if mask.In(key) {
		return ""
	}
	return key
}
