package conversation

// This file translates the answers of a chat into calls. Each call has only the messages since the answer before it.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A callChain translates one chat.
type callChain struct {
	*records.Chat
	// key is the session key. suffix makes a counter unique, and scope identifies the conversation even without a key.
	key, suffix, scope string
	// ids has the derived id of each answer so far, and occurrences counts the equal ones.
	ids         map[*records.Turn]string
	occurrences map[string]int
	// sent has the turns that are in some input.
	sent map[*records.Turn]bool
}

func newCallChain(chat *records.Chat) *callChain {
	c := &callChain{Chat: chat, ids: map[*records.Turn]string{}, occurrences: map[string]int{}, sent: map[*records.Turn]bool{}}
	c.chooseKey()
	return c
}

// FirstAnswerIDs returns the id of a chat's first answer, and the ids that an import without --column or --timezone may
// have given it.
func FirstAnswerIDs(chat *records.Chat) (ids []string) {
	at := slices.IndexFunc(chat.Turns, func(t *records.Turn) bool { return t.Response != nil })
	if at < 0 {
		return nil
	}
	c := newCallChain(chat)
	first := *chat.Turns[at]
	turns, _ := inputOf(&first)
	var messages []message.Message
	for _, in := range turns {
		messages = append(messages, in.Message)
	}
	input := chatForm(messages)
	for _, r := range readingsOf(first.Response, chat.OffsetOf(&first)) {
		first.Response = r
		id, _ := c.identify(&first, nil, input)
		ids = append(ids, id)
	}
	return ids
}

// readingsOf returns the versions of a response that other import options may have produced, at most 16. They have only
// the fields that contentOf reads, with and without each token count, the model, and the time zone or else the time.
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

// AsCalls returns an event for each answer of a chat, and the number of user messages that lead to no answer. agents has the
// name of each response's agent.
func AsCalls(chat *records.Chat, where string, agents map[string]string) (events []records.Event, unanswered int) {
	c := newCallChain(chat)
	settings := chatSettings(chat.Settings)
	for _, t := range chat.Turns {
		if t.Response == nil {
			continue
		}
		a := c.answer(t)
		a.Call.Agent = agents[t.Response.Id]
		a.Call.Tools = settings.Tools
		a.Call.Parameters = settings.Parameters
		a.Call.OrderJson = settings.OrderJson
		c.label(a.Call, t)
		events = append(events, records.Event{Where: where, Answer: a, Time: t.Response.Timestamp, Turn: t})
	}
	for _, t := range chat.Turns {
		if t.Role == message.User && !c.sent[t] {
			unanswered++
		}
	}
	return events, unanswered
}

// inputOf returns the turns between an answer and the previous answer of its branch, and that previous answer or nil.
func inputOf(answer *records.Turn) (input []*records.Turn, previous *records.Turn) {
	for previous = answer.Parent; previous != nil && previous.Response == nil; previous = previous.Parent {
		input = append(input, previous)
	}
	slices.Reverse(input)
	return input, previous
}

func (c *callChain) chooseKey() {
	first := slices.DeleteFunc(slices.Clone(c.Turns), func(t *records.Turn) bool {
		if t.Response == nil {
			return true
		}
		_, previous := inputOf(t)
		return previous != nil
	})
	c.key = c.ID
	if c.key == "" && len(first) > 1 { // only a key joins branches that have no answer in common
		c.key = c.Session.Id
	}
	if records.IsCounter(c.key) && len(first) > 0 {
		// The first question and its answer stay when the chat grows. A greeting before them is the same in many chats.
		at := slices.IndexFunc(c.Turns, func(t *records.Turn) bool { return t.Response != nil && t.Prompt.Content != records.StartText })
		t := first[0]
		if at >= 0 {
			t = c.Turns[at]
		}
		user := c.Session.Metadata[subject.UserKeyIn(c.Session.Metadata)]
		c.key += "@" + records.DeriveID("1", "counter", user, contentOf(t))
	}
	c.scope = cmp.Or(c.key, c.Session.Id)
	c.suffix = "@" + records.DeriveID("1", "counter", c.scope)
}

// contentOf returns a digest of what distinguishes an answer from others. Stored ids depend on it.
func contentOf(t *records.Turn) string {
	r := t.Response
	fields := []any{t.Prompt.Content, r.Content, r.Metadata.Model, r.Timestamp.AsTime().UnixNano(), recorded.TopLevelTokens(r).TotalTokens}
	for _, call := range t.Calls {
		fields = append(fields, call.CallID, call.Node.ToolName, call.Node.Parameters)
	}
	return records.Sum([]byte(message.JSONText(fields)))
}

// identify returns the derived id of an answer and its call id. A dated answer has the same ids in an excerpt of its chat.
func (c *callChain) identify(t, previous *records.Turn, input []byte) (derived, callID string) {
	names := []string{"response_id", "call_id", "response_metadata.id", "id", "message_id", "messageId", "uuid", "_id"}
	for _, name := range names {
		callID = cmp.Or(callID, t.Response.Metadata.Custom[name])
	}
	callID = cmp.Or(callID, t.Spec.ID)
	content := records.Sum([]byte(c.scope), []byte(callID), []byte(contentOf(t)))
	if t.Response.Timestamp == nil {
		content = records.Sum([]byte(content), []byte(c.ids[previous]), input)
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

func (c *callChain) answer(t *records.Turn) *pb.ImportAnswer {
	turns, previous := inputOf(t)
	described := t.Response.Metadata
	call := &pb.RecordCallRequest{
		SessionKey: c.key, PreviousCallId: c.ids[previous], SessionMetadata: c.sessionMetadata(previous == nil),
		FinishReason: truncate.Bytes(t.Spec.FinishReason, graph.MaxNameBytes),
		Usage:        withCost(usageValue(t.Spec.Usage), t.Spec.Cost), ServiceTier: t.Spec.Usage.SpecialTier(),
		Host: truncate.Bytes(t.Spec.Provider, graph.MaxNameBytes),
	}
	if described.FinishReason == "error" {
		call.Error = cmp.Or(described.Custom["error"], "error")
	}
	if described.Model != records.Unknown {
		call.Model = described.Model
	}
	call.StartTime, call.EndTime = interval(t.Response.Timestamp, -described.LatencyMs)
	if call.EndTime != nil {
		markUndated(call, t.Response.Timestamp)
	}
	setOutput(call, t)

	a := &pb.ImportAnswer{Call: call}
	metadata := pairsOf(described.Custom, "thinking")
	var messages []message.Message
	for _, in := range turns {
		c.sent[in] = true
		messages = append(messages, in.Message)
		if in.Prompt == t.Prompt {
			a.PromptTime = in.Prompt.Timestamp
			own := slices.DeleteFunc(pairsOf(in.Prompt.Metadata.Custom), func(p records.Pair) bool { return described.Custom[p.Key] == p.Value })
			metadata = append(metadata, records.Prefixed("prompt.", own)...)
		}
	}
	input := chatForm(messages)
	call.Input = jsonValue(input)
	call.Metadata = callMetadata(metadata)
	a.Id, call.CallId = c.identify(t, previous, input)
	return a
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
			ToolCallId: ref.CallID, Name: tool.ToolName, Arguments: tool.Parameters,
			Result: cmp.Or(tool.Result, tool.Error), Failed: tool.Status == records.StatusFailed,
		}
		run.StartTime, run.EndTime = interval(tool.Timestamp, tool.DurationMs)
		call.ToolExecutions = append(call.ToolExecutions, run)
	}
	call.Output = jsonValue(chatForm([]message.Message{output}))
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

// sessionMetadata returns the session metadata of a call. Calls after the first get only the user, the format and
// a private mark, so that they do not bring back the title of a conversation whose beginning was erased.
func (c *callChain) sessionMetadata(isFirst bool) map[string]string {
	all := c.Session.Metadata
	required := append(subject.UserKeys(), records.FormatKey)
	if stored.HasPrivateMark(all) {
		required = append(required, stored.MemoryMetadata)
	}
	pairs := slices.DeleteFunc(pairsOf(all), func(p records.Pair) bool { return !slices.Contains(required, p.Key) })
	if isFirst {
		pairs = append(pairs, pairsOf(all, append(required, records.VersionKey, records.IndexKey, records.SourceKey)...)...)
	}
	return callMetadata(pairs)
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

// label gives a call the labels and sampling parameters of its answer, or else of its prompt or its chat.
func (c *callChain) label(call *pb.RecordCallRequest, t *records.Turn) {
	value := func(key string) (found string) {
		for _, m := range []map[string]string{t.Response.Metadata.Custom, t.Prompt.Metadata.Custom, c.Session.Metadata} {
			found = cmp.Or(found, m[key], m["metadata."+key], jsonvalue.FieldsIn(m["metadata"]).Value(key))
		}
		return found
	}
	name := func(text string) string { return truncate.Bytes(strings.TrimSpace(text), graph.MaxNameBytes) }
	call.Environment = name(value("environment"))
	call.Release = name(value("release"))
	call.Service = name(value("service"))
	call.Agent = cmp.Or(call.Agent, name(value("agent")))
	var tags []string
	if text := value("tags"); json.Unmarshal([]byte(text), &tags) != nil && !strings.ContainsAny(text, "[{") {
		tags = strings.Split(text, ",")
	}
	for _, tag := range tags[:min(len(tags), recorded.MaxTags)] {
		if name(tag) != "" {
			call.Tags = append(call.Tags, name(tag))
		}
	}
	parameters := map[string]*structpb.Value{}
	maps.Copy(parameters, call.Parameters.GetFields())
	for _, key := range []string{"temperature", "top_p", "max_tokens"} {
		var number float64
		if text := value(key); text != "null" && json.Unmarshal([]byte(text), &number) == nil {
			parameters[key] = structpb.NewNumberValue(number)
		}
	}
	call.Parameters = &structpb.Struct{Fields: parameters}
}

// chatSettings returns a request with only the tool definitions and the parameters among the members beside a chat's messages.
func chatSettings(f jsonvalue.Fields) *pb.RecordCallRequest {
	body := withoutDropped(configOf(f)).Without(SystemKeys...).Without("role", "type")
	for _, key := range []string{"parameters", "settings"} {
		maps.Copy(body, f.Object(key))
	}
	body = body.With("tools", body.Object("toolConfig")["tools"]).With("tools", jsonvalue.Embedded(body["tools"]))
	parsed, _ := message.ParseRequest(body.With("messages", json.RawMessage(`[{"role":"user","content":""}]`)).Encode()) // valid messages
	settings := &pb.RecordCallRequest{
		Tools:      jsonValue(json.RawMessage(message.JSONText(parsed.Tools))).GetListValue(),
		Parameters: jsonValue(json.RawMessage(message.JSONText(parsed.Parameters))).GetStructValue(),
	}
	schemas := string(body.Only("tools", "functions", "response_format").Encode())
	if strings.Contains(schemas, `"properties"`) {
		settings.OrderJson = strings.ToValidUTF8(schemas, "\uFFFD")
	}
	return settings
}
