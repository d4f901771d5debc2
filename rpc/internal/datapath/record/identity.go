package record

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A call is a Call with one of its outputs, and with its digests.
type call struct {
	*Call
	sessionKeys [][]byte
	// input is all of the input, and turns the part of it that is in the tree: everything but system messages.
	input, turns []*inputMessage
	inputDigest  []byte
	// output is nil if the report has none. choice is its place among the call's alternative outputs.
	output       *message.Message
	outputDigest []byte
	choice       int
	// report is nil if the response has it already. evidenceKeys are the lookup keys that it needs.
	report       *pb.CallReport
	evidenceKeys [][]byte
	// redundant is an earlier response of the call that gives way to another reporter's, or nil.
	redundant *pb.Node
}

type inputMessage struct {
	message.Message
	digest []byte
	// history is the digest of the turns up to this one. It is set only in a call without a key.
	history []byte
	// entry is set when the message is matched or planned.
	entry *pb.Node
	// resent is true if the message was recognized and not parsed. Of its Message only the role is set.
	resent bool
	// reasoning is true if it has any, and named if it is a reply that names its speaker.
	reasoning, named bool
}

func isNamedReply(m message.Message) bool { return m.Role == message.Assistant && m.Name != "" }

func (m *inputMessage) isReply() bool { return m.Role == message.Assistant }

func (c *call) keyless() bool { return c.SessionKey == "" && c.SessionID == "" }

// prepare takes the digests of a call's input.
func (p *planner) prepare(c *Call) *call {
	if !bytes.Equal(c.resent.key, p.key) { // the cluster was restored since the request was read
		c = p.parsed(c)
	}
	input := p.inputMessages(c)
	prepared := &call{
		Call: c, sessionKeys: p.SessionKeys(c.SessionKey),
		input: make([]*inputMessage, len(input)), turns: make([]*inputMessage, 0, len(input)),
	}
	digests := make([][]byte, len(input))
	for i := range input {
		prepared.input[i], digests[i] = &input[i], input[i].digest
		if !input[i].Role.IsInstruction() {
			prepared.turns = append(prepared.turns, &input[i])
		}
	}
	if len(input) > 0 {
		prepared.inputDigest = p.Input(digests)
	}
	if prepared.keyless() {
		p.setHistories(prepared.turns)
	}
	return prepared
}

// inputMessages returns the messages of a call's input, with those that were recognized.
func (p *planner) inputMessages(c *Call) []inputMessage {
	input := make([]inputMessage, 0, c.inputLength())
	add := func(messages []message.Message) {
		for _, m := range messages {
			input = append(input, inputMessage{Message: m, digest: p.Message(m), reasoning: m.Has(message.Reasoning), named: isNamedReply(m)})
		}
	}
	leading := leadingInstructions(c.Input)
	add(c.Input[:leading])
	for _, piece := range c.resent.pieces {
		for i := range piece.messages {
			m := &piece.messages[i]
			input = append(input, inputMessage{
				Message: message.Message{Role: m.role}, digest: m.digest[:], resent: true, reasoning: m.reasoning, named: m.named,
			})
		}
	}
	add(c.Input[leading:])
	return input
}

func (p *planner) setHistories(turns []*inputMessage) {
	all := make([]byte, 0, len(turns)*graph.LookupKeyBytes)
	var history []byte
	for _, in := range turns {
		all = p.AppendSum(all, "history", history, in.digest)
		history = all[len(all)-graph.LookupKeyBytes:]
		in.history = history
	}
}

// The kinds of history key. A call joins the session of a recorded reply in its input, or of an implied reply that is
// its output. Two implied replies never join: unrelated conversations share few-shot examples.
const (
	recordedReply = "recorded"
	impliedReply  = "implied"
)

// historyKey returns the lookup key of the reply at an index of the turns; that after the last is the output.
func (p *planner) historyKey(c *call, kind string, i int) []byte {
	if i == len(c.turns) {
		return p.Sum(kind, c.Service, string(p.Sum("history", string(c.turns[i-1].history), string(c.outputDigest))))
	}
	return p.Sum(kind, c.Service, string(c.turns[i].history))
}

// identityKeys returns the lookup keys of a call: that of its span and that of its id, each nil if it has none. A call
// with neither is identified by all that it says.
func (p *planner) identityKeys(c *call) (exact, byID []byte) {
	if c.CallID != "" {
		byID = recorded.CallKey(c.CallID, c.choice)
	}
	choice := strconv.Itoa(c.choice)
	switch {
	case c.SpanID != "":
		exact = spanKey(c, c.SpanID)
	case c.CallID == "":
		exact = p.Sum("content", c.SessionKey, c.SessionID, c.Service, c.TraceID, c.PreviousCallID, c.Model, c.Error, choice,
			string(c.inputDigest), string(c.outputDigest), message.JSONText(c.Usage), stored.Timestamp(c.Start).AsTime().String(), stored.Timestamp(c.End).AsTime().String())
	}
	return exact, byID
}

// findCall returns the response of an earlier report of a call, or nil. own is the session that the call names.
func (p *planner) findCall(c *call, own *session) *pb.Node {
	exact, byID := p.identityKeys(c)
	onlyContent := c.CallID == "" && c.SpanID == "" && c.keyless()
	for i, key := range [][]byte{exact, byID} {
		if key == nil {
			continue
		}
		for n := range p.lookup(key, maxCandidates) {
			if onlyContent && p.namesOtherUser(n.SessionId, c) {
				continue
			}
			if n.GetResponse() == nil || n.Recording.Call == nil || !p.mayShare(c, own, n.SessionId) {
				continue
			}
			consistent := !isOtherAttempt(c, n, i == 0) && (i == 0 && !hasOtherID(n, byID) || i == 1 && !p.contradicts(c, n))
			if consistent || isResent(c, n) {
				return n
			}
		}
	}
	return p.findNested(c, own)
}

// hasOtherID reports whether a response has a call id, and no report gave it the one with the lookup key byID. Calls can
// share a span: a log record that is emitted when a stream ends has the id of the span around the call.
func hasOtherID(response *pb.Node, byID []byte) bool {
	return byID != nil && response.Recording.Call.CallId != "" && !stored.HasKey(response, byID)
}

func spanKey(c *call, spanID string) []byte { return recorded.ChoiceKey(c.TraceID, spanID, c.choice) }

// childKey returns the lookup key of the calls whose spans are directly below a span.
func childKey(c *call, spanID string) []byte {
	return stored.PlainKey("child", c.TraceID, spanID, strconv.Itoa(c.choice))
}

// findNested returns the response of the model span directly above or below the call's, if the two are one call: a
// framework and the client library that it calls both report it, often without an id.
func (p *planner) findNested(c *call, own *session) *pb.Node {
	if c.SpanID == "" {
		return nil
	}
	same := func(n *pb.Node) bool {
		return n.GetResponse() != nil && n.Recording.Call != nil && p.mayShare(c, own, n.SessionId) && agrees(c, n) &&
			!isPairedElsewhere(c, n)
	}
	if c.ParentSpanID != "" {
		if n := p.newest(spanKey(c, c.ParentSpanID)); same(n) && !stored.HasKey(n, childKey(c, c.ParentSpanID)) {
			return n
		}
	}
	for n := range p.lookup(childKey(c, c.SpanID), maxCandidates) {
		if same(n) {
			return n
		}
	}
	return nil
}

// innerSpansFirst changes an order of calls so that a model span precedes those above it. Log records may have
// made a response for the inner span already, and the outer span finds that only through the inner one.
func innerSpansFirst(calls []*Call, order []int) {
	below := map[[2]string][]int{}
	for _, i := range order {
		if c := calls[i]; c.ParentSpanID != "" {
			parent := [2]string{c.TraceID, c.ParentSpanID}
			below[parent] = append(below[parent], i)
		}
	}
	if len(below) == 0 {
		return
	}
	sorted, seen := make([]int, 0, len(order)), make([]bool, len(calls))
	var visit func([]int)
	visit = func(indexes []int) {
		for _, i := range indexes {
			if seen[i] {
				continue
			}
			seen[i] = true
			span := [2]string{calls[i].TraceID, calls[i].SpanID}
			inner := below[span]
			delete(below, span)
			visit(inner)
			sorted = append(sorted, i)
		}
	}
	visit(order)
	copy(order, sorted)
}

// agrees reports whether the response of a nested span may be that of the call. Libraries format one output differently
// and some invent ids, so equal token counts are enough. A failed attempt is not the call that succeeded.
func agrees(c *call, response *pb.Node) bool {
	stored, tokens := response.Recording.Call, response.GetResponse().GetTokenUsage()
	if c.Update != nil && (c.outputDigest == nil || stored.OutputDigest == nil) { // parts of two calls would always agree
		return false
	}
	if c.Usage != nil && tokens.GetTotalTokens() > 0 {
		return c.Usage.Prompt == tokens.PromptTokens && c.Usage.Completion == tokens.CompletionTokens ||
			c.outputDigest != nil && slices.Equal(c.outputDigest, stored.OutputDigest) // one of the counts is an estimate
	}
	if c.outputDigest != nil && stored.OutputDigest != nil {
		return slices.Equal(c.outputDigest, stored.OutputDigest)
	}
	return stored.Failed == (c.Error != "") && (c.CallID == "" || stored.CallId == "" || c.CallID == stored.CallId)
}

// mayShare reports whether a call may belong to a session: different keys never merge.
func (p *planner) mayShare(c *call, own *session, id string) bool {
	if c.SessionID != "" {
		return p.latest(p.session(id)) == own
	}
	return c.SessionKey == "" || !p.isKeyed(id) || slices.ContainsFunc(c.sessionKeys, func(key []byte) bool { return stored.HasKey(p.Node(id), key) })
}

// isOtherAttempt reports whether a call and a response with its id, or with its span (sameSpan), are a failed attempt and
// a retry that succeeded. Those are two calls.
func isOtherAttempt(c *call, response *pb.Node, sameSpan bool) bool {
	stored := response.Recording.Call
	failed := stored.Failed && stored.OutputDigest == nil && c.Error == "" && c.output != nil
	fails := c.Error != "" && c.output == nil && !stored.Failed && stored.OutputDigest != nil
	switch {
	case sameSpan: // a report without an input only completes another
		return (failed || fails) && c.SharedSpan && len(c.turns) > 0 && stored.InputCount > 0
	case c.SpanID == "" || c.SharedSpan:
		return failed || fails
	}
	// A span that failed but has output tokens reports a call that the model answered, as when its output did not parse.
	return failed && response.GetResponse().GetTokenUsage().GetCompletionTokens() == 0 || fails && (c.Usage == nil || c.Usage.Completion == 0)
}

// contradicts reports whether a response with the call's id is of another call. Some local model servers and mocks
// reuse ids. Two instrumentors may format one input differently, so for spans only its length is compared.
func (p *planner) contradicts(c *call, response *pb.Node) bool {
	stored := response.Recording.Call
	if stored.InputCount > 0 && len(c.turns) > 0 && int(stored.InputCount) != len(c.turns) {
		return true
	}
	if s := p.session(response.SessionId); s == nil || s.foreign {
		return s == nil
	}
	return differ(stored.OutputDigest, c.outputDigest) || c.SpanID+stored.SpanId == "" && differ(stored.InputDigest, c.inputDigest)
}

// differ reports whether two digests are known and unequal.
func differ(a, b []byte) bool { return a != nil && b != nil && !slices.Equal(a, b) }
