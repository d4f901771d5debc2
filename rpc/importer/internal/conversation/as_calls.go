package conversation

// This file translates the answers of a chat into calls. Each call has only the messages since the answer before it, and the id
// of that answer. So the chat Q1 A1 Q2 A2 Q3 becomes the call Q1 A1, the call Q2 A2 after A1, and the unanswered input Q3.

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A callChain translates one chat.
type callChain struct {
	*records.Chat
	// key is the session key. suffix derives from it, and makes a message id such as "3" unique among sessions.
	key, suffix string
	settings    *pb.RecordCallRequest
	// laterMetadata is the session metadata of the calls after the first.
	laterMetadata map[string]string
	// ids has the derived id of each answer so far, and occurrences counts the equal ones.
	ids         map[*records.Turn]string
	occurrences map[string]int
	contents    contentDigests
}

func newCallChain(chat *records.Chat, key string) *callChain {
	return &callChain{
		Chat: chat, key: key, suffix: "@" + records.DeriveID("1", "counter", key),
		ids: map[*records.Turn]string{}, occurrences: map[string]int{},
	}
}

// FirstAnswerIDs returns the id of the first answer of a chat without an id, and the ids that an import without --column or --timezone may
// have given it.
func FirstAnswerIDs(chat *records.Chat) (ids []string) {
	at := slices.IndexFunc(chat.Turns, func(t *records.Turn) bool { return t.Response != nil })
	if at < 0 {
		return nil
	}
	c := newCallChain(chat, chat.Session.Id)
	first := *chat.Turns[at]
	turns, _ := inputOf(&first)
	input := messagesIn(turns)
	for _, r := range readingsOf(first.Response, chat.OffsetOf(&first)) {
		first.Response = r
		id, _ := c.identify(&first, nil, input)
		ids = append(ids, id)
	}
	return ids
}

// readingsOf returns the versions of a response that other import options may have produced, at most 16. They have only
// the fields that contentDigests reads, with and without each token count, the model, and the time zone or else the time.
func readingsOf(r *pb.ResponseNode, offset time.Duration) (all []*pb.ResponseNode) {
	times := []*timestamppb.Timestamp{r.Timestamp, nil}
	if offset != 0 {
		times[1] = timestamppb.New(r.Timestamp.AsTime().Add(offset))
	}
	tokens := recorded.TopLevelTokens(r)
	totals := slices.Compact([]int64{tokens.TotalTokens, tokens.PromptTokens, tokens.CompletionTokens, 0})
	for _, at := range slices.Compact(times) {
		for _, model := range slices.Compact([]string{r.Metadata.Model, records.Unknown}) {
			for _, total := range totals {
				all = append(all, &pb.ResponseNode{
					Content: r.Content, Timestamp: at, TokenUsage: &pb.TokenUsage{TotalTokens: total},
					Metadata: &pb.ResponseMetadata{Model: model, Custom: r.Metadata.Custom},
				})
			}
		}
	}
	return all
}

// AsCalls returns an event for each answer of a chat, and then one for each branch that ends without an answer.
func AsCalls(chat *records.Chat, key, where string) (events []records.Event) {
	c := newCallChain(chat, key)
	c.settings = chatSettings(chat.Settings)
	c.laterMetadata = c.sessionMetadata(false)
	isFollowed := map[*records.Turn]bool{}
	for _, t := range chat.Turns {
		isFollowed[t.Parent] = true
		if t.Response != nil {
			events = append(events, c.answer(t, where))
		}
	}
	for _, t := range chat.Turns {
		if t.Response != nil || isFollowed[t] {
			continue
		}
		before, previous := inputOf(t)
		if input := append(before, t); slices.ContainsFunc(input, needsInput) {
			events = append(events, c.unanswered(input, previous, where))
		}
	}
	return events
}

// Question returns the input of a call that is one user message.
func Question(text string) *structpb.Value {
	return chatValue([]message.Message{message.NewText(message.User, text)})
}

// needsInput reports whether a message is stored only as a part of an input. The text of a tool's result goes with its call.
func needsInput(t *records.Turn) bool {
	return t.Role != message.Tool || slices.ContainsFunc(t.Parts, func(p message.Part) bool { return p.Kind != message.Text && p.Kind != "" })
}

func messagesIn(turns []*records.Turn) []message.Message {
	messages := make([]message.Message, len(turns))
	for i, t := range turns {
		messages[i] = t.Message
	}
	return messages
}

// inputOf returns the turns between an answer and the previous answer of its branch, and that previous answer or nil.
func inputOf(answer *records.Turn) (input []*records.Turn, previous *records.Turn) {
	for previous = answer.Parent; previous != nil && previous.Response == nil; previous = previous.Parent {
		if !previous.Removed {
			input = append(input, previous)
		}
	}
	slices.Reverse(input)
	return input, previous
}

// SuffixedKey returns the session key of a chat whose id is not enough. It depends on the user and on the first exchange,
// which stays when the chat grows.
func SuffixedKey(chat *records.Chat) string {
	var content string
	if answer := chat.FirstAnswer(); answer != nil {
		content = new(contentDigests).of(answer)
	} else if question := chat.FirstQuestion(); question != nil {
		content = records.Sum([]byte(question.Prompt.Content))
	}
	user := chat.Session.Metadata[subject.UserKeyIn(chat.Session.Metadata)]
	return chat.ID + "@" + records.DeriveID("1", "counter", user, content)
}

// contentDigests hashes answers with their prompts. It hashes a prompt once for all the answers of an agent's run.
type contentDigests struct {
	prompt      *pb.PromptNode
	afterPrompt hash.Cloner
}

// of returns a digest of what distinguishes an answer from others. It is records.Sum of a JSON list that begins with the
// prompt, and stored ids depend on it.
func (d *contentDigests) of(t *records.Turn) string {
	if d.prompt != t.Prompt {
		d.prompt = t.Prompt
		d.afterPrompt = sha256.New().(hash.Cloner)
		d.afterPrompt.Write([]byte(strings.TrimSuffix(message.JSONText([]any{t.Prompt.Content}), "]") + ","))
	}
	r := t.Response
	fields := []any{r.Content, r.Metadata.Model, r.Timestamp.AsTime().UnixNano(), recorded.TopLevelTokens(r).TotalTokens}
	for _, call := range t.Calls {
		fields = append(fields, call.CallID, call.Node.ToolName, call.Node.Parameters)
	}
	sum, _ := d.afterPrompt.Clone() // SHA-256 always clones
	sum.Write([]byte(strings.TrimPrefix(message.JSONText(fields), "[") + "\x00"))
	return hex.EncodeToString(sum.Sum(nil)[:16])
}

// identify returns the derived id of an answer and its call id. A dated answer has the same ids in an excerpt of its chat.
func (c *callChain) identify(t, previous *records.Turn, input []message.Message) (derived, callID string) {
	names := []string{"response_id", "call_id", "response_metadata.id", "id", "message_id", "messageId", "uuid", "_id"}
	for _, name := range names {
		callID = cmp.Or(callID, t.Response.Metadata.Custom[name])
	}
	callID = cmp.Or(callID, t.Spec.ID)
	content := records.Sum([]byte(c.key), []byte(callID), []byte(c.contents.of(t)))
	if t.Response.Timestamp == nil {
		content = records.Sum([]byte(content), []byte(c.ids[previous]), chatForm(input))
	}
	c.occurrences[content]++
	derived = fmt.Sprint(recorded.DerivedCallPrefix, content, "-", c.occurrences[content])
	c.ids[t] = derived
	switch {
	case callID == "", callID == c.ID, len(callID) > graph.MaxNameBytes:
		return derived, derived
	case records.IsCounter(callID):
		return derived, callID + c.suffix
	}
	return derived, callID
}

// request returns the part of a call that depends on its input. previous is the answer before that, or nil.
func (c *callChain) request(input []message.Message, previous *records.Turn) (*pb.RecordCallRequest, *pb.ImportAnswer) {
	call := &pb.RecordCallRequest{
		SessionKey: c.key, PreviousCallId: c.ids[previous], SessionMetadata: maps.Clone(c.laterMetadata), Input: chatValue(input),
	}
	if previous == nil && !c.Turns[0].Removed {
		call.SessionMetadata = c.sessionMetadata(true)
	}
	return call, &pb.ImportAnswer{OtherUsers: c.Users[min(1, len(c.Users)):]}
}

func (c *callChain) unanswered(turns []*records.Turn, previous *records.Turn, where string) records.Event {
	input := messagesIn(turns)
	call, a := c.request(input, previous)
	a.Unanswered = call
	a.Id = recorded.DerivedCallPrefix + records.Sum([]byte(c.key), []byte(c.ids[previous]), chatForm(input))
	a.Prompts = promptDetails(turns, nil)
	if previous != nil {
		call.StartTime = previous.Response.Timestamp
	}
	for _, t := range turns {
		call.StartTime = cmp.Or(t.Prompt.GetTimestamp(), call.StartTime)
	}
	return records.Event{Where: where, Answer: a, Time: call.StartTime, Input: turns}
}

func (c *callChain) answer(t *records.Turn, where string) records.Event {
	turns, previous := inputOf(t)
	input := messagesIn(turns)
	call, a := c.request(input, previous)
	a.Call = call
	a.Id, call.CallId = c.identify(t, previous, input)
	a.TransfersTo = t.Transfers[:min(len(t.Transfers), request.MaxChatNames)]
	a.Prompts = promptDetails(turns, t.Prompt)
	a.ToolCalls = toolDetails(t.Calls)
	if u := t.Spec.Usage; u.Steps == nil && u.Total > u.Prompt+u.Completion {
		a.TotalTokens = u.Total
	}
	describe(call, t)
	setOutput(call, t)
	c.label(call, t)
	c.setSettings(call, t)

	custom := t.Response.Metadata.Custom
	metadata := pairsOf(custom, "thinking")
	if slices.ContainsFunc(turns, func(in *records.Turn) bool { return in.Prompt == t.Prompt }) {
		a.PromptTime = t.Prompt.Timestamp
		own := slices.DeleteFunc(pairsOf(t.Prompt.Metadata.Custom), func(p records.Pair) bool { return custom[p.Key] == p.Value })
		metadata = append(metadata, records.Prefixed("prompt.", own)...)
	}
	call.Metadata = callMetadata(metadata)
	return records.Event{Where: where, Answer: a, Time: t.Response.Timestamp, Input: turns, Turn: t}
}

// describe gives a call the model, the usage, the outcome and the times of its answer.
func describe(call *pb.RecordCallRequest, t *records.Turn) {
	described := t.Response.Metadata
	call.FinishReason = truncate.Bytes(t.Spec.FinishReason, graph.MaxNameBytes)
	call.Usage = withCost(usageValue(t.Spec.Usage), t.Spec.Cost)
	call.ServiceTier = t.Spec.Usage.SpecialTier()
	call.Host = truncate.Bytes(t.Spec.Provider, graph.MaxNameBytes)
	if described.FinishReason == "error" {
		call.Error = cmp.Or(described.Custom["error"], "error")
	}
	if described.Model != records.Unknown {
		call.Model = described.Model
	}
	call.StartTime, call.EndTime = interval(t.Response.Timestamp, -described.LatencyMs)
}

// promptDetails returns the time and the metadata of each user message, or nil if there are none. The call has the time of
// its own question, which may be nil.
func promptDetails(turns []*records.Turn, question *pb.PromptNode) (all []*pb.ImportDetails) {
	isNeeded := false
	for _, t := range turns {
		if t.Role != message.User {
			continue
		}
		details := &pb.ImportDetails{Metadata: callMetadata(pairsOf(t.Prompt.Metadata.Custom))}
		if t.Prompt != question {
			details.Time = t.Prompt.Timestamp
		}
		isNeeded = isNeeded || details.Time != nil || len(details.Metadata) > 0
		all = append(all, details)
	}
	if !isNeeded {
		return nil
	}
	return all
}

// toolDetails returns the metadata of each tool call, or nil if none has any.
func toolDetails(calls []*records.CallRef) (all []*pb.ImportDetails) {
	if !slices.ContainsFunc(calls, func(c *records.CallRef) bool { return len(c.Node.Metadata) > 0 }) {
		return nil
	}
	for _, c := range calls {
		all = append(all, &pb.ImportDetails{Metadata: callMetadata(pairsOf(c.Node.Metadata))})
	}
	return all
}

// setOutput sets the answer of a call, and the outcomes of its tool calls. The outcomes go with the call because the
// last answer has no later input that would carry them.
func setOutput(call *pb.RecordCallRequest, t *records.Turn) {
	output := t.Message
	if thinking := t.Response.Metadata.Custom["thinking"]; thinking != "" && !output.Has(message.Reasoning) {
		output.Parts = append([]message.Part{{Kind: message.Reasoning, Text: thinking}}, output.Parts...)
	}
	output.ToolCalls = nil
	for _, ref := range t.Calls {
		tool := ref.Node
		output.ToolCalls = append(output.ToolCalls, message.ToolCall{ID: ref.CallID, Name: tool.ToolName, Arguments: tool.Parameters})
		if !ref.Settled {
			continue
		}
		run := &pb.ToolExecution{
			ToolCallId: ref.CallID, Name: tool.ToolName, Result: cmp.Or(tool.Result, tool.Error), Failed: tool.Status == records.StatusFailed,
		}
		if len(t.Calls) > 1 { // they may have equal ids, or none
			run.Arguments = tool.Parameters
		}
		run.StartTime, run.EndTime = interval(tool.Timestamp, tool.DurationMs)
		call.ToolExecutions = append(call.ToolExecutions, run)
	}
	call.Output = chatValue([]message.Message{output})
}

// interval returns the period between a time and some milliseconds after or before it. Without a time, it ends now.
func interval(at *timestamppb.Timestamp, milliseconds int64) (start, end *timestamppb.Timestamp) {
	offset := time.Duration(milliseconds) * time.Millisecond
	switch {
	case offset == 0:
		return at, nil
	case offset > 0 && at != nil:
		return at, timestamppb.New(at.AsTime().Add(offset))
	}
	end = cmp.Or(at, timestamppb.Now())
	return timestamppb.New(end.AsTime().Add(-offset.Abs())), end
}

// markUndated marks a call that has times only for the sake of its latency, unless its file has given one.
func markUndated(call *pb.RecordCallRequest, given *timestamppb.Timestamp) {
	if given == nil {
		call.SessionMetadata[recorded.ImportUndatedMetadata] = "true"
	}
}

// sessionMetadata returns the session metadata of a call. Calls after the first get only what finds and protects the
// session, so that they do not bring back the title of a conversation whose beginning was erased.
func (c *callChain) sessionMetadata(isFirst bool) map[string]string {
	all := c.Session.Metadata
	required := append(subject.UserKeys(), records.FormatKey, retention.MetadataKey, c.idKey())
	if stored.HasPrivateMark(all) {
		required = append(required, stored.MemoryMetadata)
	}
	var pairs []records.Pair
	for _, key := range required {
		if all[key] != "" {
			pairs = append(pairs, records.Entry(key, all[key]))
		}
	}
	if c.ID != "" && all[c.idKey()] == "" {
		pairs = append(pairs, records.Entry(c.idKey(), c.ID))
	}
	if isFirst {
		pairs = append(pairs, pairsOf(all, required...)...)
	}
	return markableMetadata(pairs)
}

// idKey returns the metadata key under which the session has the id of its conversation, or gets it.
func (c *callChain) idKey() string {
	keys := recorded.ConversationKeys()
	return keys[max(0, slices.IndexFunc(keys, func(key string) bool { return c.ID != "" && c.Session.Metadata[key] == c.ID }))]
}

// pairsOf returns metadata without some keys. The short values come first, because a call keeps less than a record.
func pairsOf(metadata map[string]string, without ...string) (pairs []records.Pair) {
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if !slices.Contains(without, key) {
			pairs = append(pairs, records.Entry(key, metadata[key]))
		}
	}
	slices.SortStableFunc(pairs, func(a, b records.Pair) int { return cmp.Compare(len(a.Value), len(b.Value)) })
	return pairs
}
