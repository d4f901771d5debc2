package request

// This file records a call whose request leaves out the input of an earlier one. The digests of that input come from its
// entries, and the call is then planned like one whose history the cache recognized. Wherever the planner would need the
// text of such a message, it plans nothing, and the client sends the whole request.

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A shortened replaces the part of a call's input that repeats an earlier call.
type shortened struct {
	*Recognizer
	token                 string
	sameSystem, sameTools bool
	// reading has the parts of the request as they were sent.
	reading Reading
	// sessionID is the session of the earlier call. The planner sets it.
	sessionID string
}

// ErrContinuationUnknown returns the refusal that makes a client send its whole request.
func ErrContinuationUnknown() error {
	return &graph.Error{Kind: graph.Precondition, Reason: "CONTINUATION_UNKNOWN", Field: "continuation.token",
		Message: "the earlier call is not stored, or this call cannot continue it: send the whole request"}
}

// ReadContinuation translates a request that has a continuation. Its input may be in input_json instead.
func (r *Recognizer) ReadContinuation(ctx context.Context, req *pb.RecordCallRequest) (*Call, *pb.RecordCallRequest, error) {
	next := req.Continuation
	if _, isNull := req.Input.GetKind().(*structpb.Value_NullValue); req.Input != nil && !isNull {
		return nil, nil, graph.Invalidf("input", "must be absent with a continuation")
	}
	short := shallowCopy(req)
	short.Input = next.Input
	short.Continuation = &pb.Continuation{Token: next.Token, SameSystem: next.SameSystem, SameTools: next.SameTools}
	decoded, err := DecodeTexts(ctx, short)
	if err != nil {
		return nil, nil, err
	}
	c, err := FromRequest(decoded)
	switch {
	case err != nil:
		return nil, nil, err
	case leadingInstructions(c.Input) == len(c.Input):
		return nil, nil, graph.Invalidf("continuation.input", "needs a message after its system messages")
	case next.SameSystem && leadingInstructions(c.Input) > 0:
		return nil, nil, graph.Invalidf("continuation.same_system", "must be false if the input has a system prompt")
	case next.SameTools && len(c.Tools) > 0:
		return nil, nil, graph.Invalidf("continuation.same_tools", "must be false if the request has tools")
	case c.PreviousCallID != "" || req.Embedding:
		return nil, nil, graph.Invalidf("continuation", "must be absent with previous_call_id or embedding")
	}
	q := r.takeApart(ctx, short)
	q.findOrders(c)
	c.Shortened = &shortened{
		Recognizer: r, token: next.Token, sameSystem: next.SameSystem, sameTools: next.SameTools,
		reading: Reading{Split: q.split, Tools: q.tools},
	}
	if req.System != nil {
		c.Shortened.reading.system = graph.Encode(req.System)
	}
	return c, decoded, nil
}

// ReplayedToken is ContinuationToken for a retry that is answered without a plan. A shortened call gets none.
func ReplayedToken(c *Call, response *pb.Node) string {
	if c.Shortened != nil {
		return ""
	}
	return ContinuationToken(withDigests(keyed.New(c.Resent.key), c), response)
}

// ContinuationToken returns the token for the input of a call, or "" if the context of its response is not exactly that
// input. A reply at its end could merge with the first message of the next input.
func ContinuationToken(c *Prepared, response *pb.Node) string {
	modelCall := stored.Call(response)
	if len(c.Turns) == 0 || c.Turns[len(c.Turns)-1].IsReply() || c.PreviousCallID != "" {
		return ""
	}
	if modelCall.GetPartial() || recorded.ContextLength(modelCall) != len(c.Messages) || !bytes.Equal(modelCall.GetInputDigest(), c.InputDigest) {
		return ""
	}
	return tokenOf(response)
}

func tokenOf(response *pb.Node) string {
	return response.GetId() + "." + hex.EncodeToString(stored.Call(response).GetInputDigest())
}

// Expand returns a call with what its request left out, or nil if that is unknown.
func Expand(d *txn.Draft, c *Call) *Call {
	if c.Shortened == nil {
		return c
	}
	s := *c.Shortened
	whole := *c
	id, _, _ := strings.Cut(s.token, ".")
	earlier := d.Node(truncate.Bytes(id, graph.MaxIDBytes))
	before := stored.Call(earlier)
	if before == nil || before.Partial {
		return nil
	}
	if tokenOf(earlier) != s.token || answersEarlierReply(c.Input) {
		return nil
	}
	messages := knownInput(d, s.Recognizer, before, true)
	if messages == nil { // a merge of sessions has given cached entries other parents
		messages = knownInput(d, s.Recognizer, before, false)
	}
	if messages == nil {
		return nil
	}
	for !s.sameSystem && len(messages) > 0 && messages[0].role.IsInstruction() {
		messages = messages[1:]
	}
	s.sessionID = earlier.SessionId
	whole.Shortened = &s
	whole.Sent = s.sentSince(before.Sent, c.Input)
	whole.Resent = resent{key: d.Digests().Secret, Pieces: []*piece{{messages: messages}}}
	if s.sameTools && !inheritTools(d, &whole, before) {
		return nil
	}
	return &whole
}

// answersEarlierReply reports whether an input has a tool result before its first reply. The calls that it may answer are
// not known without the text of the reply before it.
func answersEarlierReply(input []message.Message) bool {
	i := slices.IndexFunc(input, func(m message.Message) bool { return m.Role == message.Tool || m.Role == message.Assistant })
	return i >= 0 && input[i].Role == message.Tool
}

// inheritTools gives a call the tool definitions of an earlier one, and reports whether they are still stored.
func inheritTools(d *txn.Draft, c *Call, before *pb.ModelCall) bool {
	e := stored.Entry(d.Node(before.ToolsEntryId))
	text := []byte(recorded.ItemOf(d.Cache, e).Text())
	tools, _ := splitTools(text)
	c.Tools = nil
	c.ToolsOrder = before.ToolsOrder
	c.Resent.ToolsDigest = e.GetDigest()
	for _, tool := range tools {
		c.Tools = append(c.Tools, rawjson.Value(json.RawMessage(tool)))
	}
	return len(tools) > 0 && json.Valid(text) // a plugin may have masked a part of the syntax
}

// knownInput returns what matching needs of the input of a recorded call, or nil if its context is not that input.
func knownInput(d *txn.Draft, r *Recognizer, before *pb.ModelCall, useCache bool) []knownMessage {
	length := recorded.ContextLength(before)
	if length == 0 || length > recorded.MaxMessages {
		return nil
	}
	messages := make([]knownMessage, length)
	end := length
	for _, run := range slices.Backward(before.Context) {
		for id, start := run.LastEntryId, end-int(run.Count); end > start; {
			path := pathUpTo(d, r, id, end-start, useCache)
			if len(path.messages) == 0 {
				return nil
			}
			n := min(len(path.messages), end-start)
			copy(messages[end-n:end], path.messages[len(path.messages)-n:])
			id = string(path.content)
			end -= n
		}
	}
	digests := make([][]byte, length)
	named := before.NamedReplies
	for i := range messages {
		m := &messages[i]
		digests[i] = m.digest[:]
		m.reasoning = recorded.SawReasoning(before, i)
		if m.role == message.Assistant && named > 0 { // only their number is stored, and used
			m.named = true
			named--
		}
	}
	if !bytes.Equal(d.Digests().Input(digests), before.InputDigest) {
		return nil
	}
	return messages
}

// pathUpTo returns the messages of an entry and of some of its ancestors. The content of the piece is the id of the entry
// before them. It stops at an entry that is cached, so each call of a conversation reads only the entries that the
// previous call added.
func pathUpTo(d *txn.Draft, r *Recognizer, id string, most int, useCache bool) *piece {
	keyOf := func(id string) Hash { return r.tenant.Then(HashOfText("entry")).Then(HashOfText(id)) }
	cached := func(id string) *piece {
		if !useCache {
			return nil
		}
		return r.cache.get(keyOf(id))
	}
	if path := cached(id); path != nil {
		return path
	}
	path := &piece{}
	next := id
	for len(path.messages) < most && cached(next) == nil {
		e := stored.Entry(d.Decode(d.View.NodeByID(next)))
		if len(e.GetDigest()) != graph.LookupKeyBytes {
			return &piece{}
		}
		m := knownMessage{digest: [graph.LookupKeyBytes]byte(e.Digest), role: message.Role(e.Role)}
		if m.role.IsPrompt() {
			m.role = message.User
		}
		path.messages = append(path.messages, m)
		next = e.ParentId
	}
	slices.Reverse(path.messages)
	path.content = []byte(next)
	r.cache.put(keyOf(id), path)
	return path
}

// CheckContinued fails the whole plan, and returns false, if a shortened call is not in the session of the earlier one or
// has planned an entry for a message that its request left out.
func CheckContinued(d *txn.Draft, session *txn.Session, c *Prepared) bool {
	lacksText := func(in *Message) bool { return in.Resent && in.Entry != nil && d.StepOf(in.Entry.Id) != nil }
	if c.Shortened != nil && (session.ID != c.Shortened.sessionID || slices.ContainsFunc(c.Messages, lacksText)) {
		return d.OK(ErrContinuationUnknown())
	}
	return true
}

// sentSince returns the digests of the whole request as it would have been sent, from the digests of the earlier
// request.
func (s *shortened) sentSince(before *pb.SentRequest, input []message.Message) *pb.SentRequest {
	split := s.reading.Split
	if before == nil || split == nil {
		return nil
	}
	breakpointsOf := func(part pb.CacheBreakpoint_Part) (all []breakpoint) {
		for _, b := range before.Breakpoints {
			if b.Part == part {
				all = append(all, breakpoint{b.Index, b.TtlSeconds})
			}
		}
		return all
	}
	index := int(before.EarlierCount)
	count := index + len(before.Latest)/sentDigestBytes
	turns := sentTurns{all: sentPart{digest: before.Earlier, breakpoints: breakpointsOf(pb.CacheBreakpoint_PART_MESSAGES)}}
	n := len(turns.all.breakpoints)
	if n > 0 && split.Member("cache_control") != nil && int(turns.all.breakpoints[n-1].index) == count-1 {
		turns.all.breakpoints = turns.all.breakpoints[:n-1] // the provider moves it to the last message
	}
	lastReply := index
	if slices.ContainsFunc(input, func(m message.Message) bool { return m.Role == message.Assistant }) {
		lastReply = count + split.LastReply()
	}
	turns.first = max(lastReply, count+len(split.Turns)-maxSentTurns)
	turns.earlier = before.Earlier
	for digest := range slices.Chunk(before.Latest, sentDigestBytes) {
		turns.all = sentWith(s.Digester, turns.all, digest)
		turns.keep(index)
		index++
	}
	for i, turn := range split.Turns {
		turns.add(s.Digester, count+i, turn)
	}
	reading := s.reading
	if s.sameTools {
		tools := sentPart{digest: before.Tools, breakpoints: breakpointsOf(pb.CacheBreakpoint_PART_TOOLS)}
		reading.Tools = &Tools{piece: &piece{sent: tools}}
	}
	if s.sameSystem {
		reading.earlierSystem = sentPart{digest: before.System, breakpoints: breakpointsOf(pb.CacheBreakpoint_PART_SYSTEM)}
	}
	return sentRequest(s.Digester, reading, turns)
}
