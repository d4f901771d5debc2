package conversation

// This file translates the entries of a request log into RecordCall requests.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// isLoggedCall reports whether a conversation is one request to a model with its result. It is not if it is a row of a
// data set, or has more than a call can keep: messages with their own times, or the steps of an agent as its answer.
func isLoggedCall(s *records.Builder, c *Conversation, call modelCall) bool {
	isProvider := slices.Contains([]string{dialectOpenAI, dialectAnthropic, dialectGemini}, s.FormatName)
	if !isProvider || c == nil || !c.hasRequest() {
		return false
	}
	if len(c.answers) > 1 || len(call.output) == 0 || call.isState {
		return false
	}
	if slices.ContainsFunc(call.input, func(m *Message) bool {
		hasOwnDetails := m.Time != nil || m.parent != "" || m.Usage.Stated()
		return m.problem != nil || hasOwnDetails
	}) {
		return false
	}
	if c.answerID != "" && s.Source.Resumable && s.Identities.Stored == nil {
		return false // Follow may have stored the request before its answer came, and cannot look that up
	}
	body, _ := providerBody(c, call)
	first := call.output[0]
	isOneAnswer := len(call.output) == 1 && first.problem == nil && first.Role == message.Assistant
	namesModel := call.settings.Model != "" || first.Model != ""
	return body != nil || (isOneAnswer && namesModel)
}

// logCall adds a call to the events of a session. id identifies the call if its provider gave it no id.
func logCall(s *records.Session, where string, c *Conversation, call modelCall, id string) *pb.RecordCallRequest {
	answer := &Message{}
	if len(call.output) > 0 {
		answer = call.output[0]
	}
	body, parsed := providerBody(c, call)
	metadata := records.Flatten(c.metadata(s.Builder).Without("model", "error"))
	session := records.WithPrivateMark(records.WithUser(s.Spec.Metadata, userOf(c.rest)), metadata...)
	sent := requestBody(c, call)
	req := &pb.RecordCallRequest{
		CallId: recorded.DerivedCallPrefix + id, PreviousCallId: call.previous, Input: jsonValue(sent), Output: jsonValue(body),
		Model:        truncate.Bytes(cmp.Or(answer.Model, call.settings.Model), graph.MaxNameBytes),
		Agent:        truncate.Bytes(answer.agent, graph.MaxNameBytes),
		FinishReason: truncate.Bytes(answer.finish, graph.MaxNameBytes), Error: answer.failure,
		SessionMetadata: markableMetadata(append([]records.Pair{records.Entry(records.FormatKey, s.FormatName)}, session...)),
		Metadata:        callMetadata(metadata),
		Host:            answer.host, ServiceTier: answer.billedUsage().SpecialTier(),
	}
	if fields, _ := jsonvalue.ParseFields(sent); bytes.Contains(sent, []byte(`"properties"`)) {
		req.OrderJson = strings.ToValidUTF8(string(fields.Without("messages").Without(SystemKeys...).Encode()), "\uFFFD")
	}
	// A request on a line of its own may have been imported before its answer was logged, so it keeps the derived id.
	given := cmp.Or(call.id, parsed.ID)
	isValidID := given != "" && len(given) <= graph.MaxNameBytes
	if isValidID && (c.answered == nil || call.id != "") {
		content := given + records.Sum([]byte(textOfAll(messagesOf(call.input))), []byte(textOfAll(messagesOf(call.output))))
		if s.CallIDs.Add(given) {
			s.CallIDs.Add(content)
		}
		if s.CallIDs.IDs[content] { // otherwise a mock or a local server has reused the id of an earlier call
			req.CallId = given
		}
	}
	if body == nil && (answer.failure == "" || answer.Parsed[0].Size() > 0) {
		req.Output = jsonValue(chatForm(messagesOf(call.output)))
	} else if len(parsed.Messages) > 1 {
		req.FinishReason = "" // each choice has its own finish reason
	}
	if parsed.Usage == nil {
		req.Usage = usageValue(answer.Usage)
		req.ServiceTier = answer.billedUsage().Tier // a standard tier overrides the requested one too
	}
	req.Usage = withCost(req.Usage, answer.cost)
	req.StartTime = call.start
	if latency := time.Duration(answer.latencyMs) * time.Millisecond; latency > 0 {
		markUndated(req, call.start)
		req.StartTime = cmp.Or(call.start, timestamppb.New(time.Now().Add(-latency)))
		req.EndTime = timestamppb.New(req.StartTime.AsTime().Add(latency))
	}
	s.Graph.Events = append(s.Graph.Events, records.Event{Where: where, Call: req})
	return req
}

// usageValue returns token counts for a call, or nil if there are none.
func usageValue(u records.Usage) *structpb.Struct {
	if u.Prompt+u.Completion <= 0 && u.Steps == nil {
		return nil
	}
	tokens := map[string]any{"prompt_tokens": u.Prompt, "completion_tokens": u.Completion}
	if u.Cached+u.CacheCreation > 0 {
		tokens["prompt_tokens_details"] = map[string]any{"cached_tokens": u.Cached, "cache_write_tokens": u.CacheCreation}
	}
	if u.Reasoning > 0 {
		tokens["completion_tokens_details"] = map[string]any{"reasoning_tokens": u.Reasoning}
	}
	counts, _ := structpb.NewStruct(tokens) // numbers always convert
	if u.HourWrites > 0 {
		counts.Fields["ephemeral_1h_input_tokens"] = structpb.NewNumberValue(float64(u.HourWrites))
	}
	if u.WebSearches != nil {
		counts.Fields["web_search_requests"] = structpb.NewNumberValue(float64(*u.WebSearches))
	}
	if u.ToolInput > 0 { // the total says that the input includes it
		counts.Fields["total_tokens"] = structpb.NewNumberValue(float64(u.Prompt + u.Completion))
		counts.Fields["total_tool_use_tokens"] = structpb.NewNumberValue(float64(u.ToolInput))
	}
	if u.Media != nil {
		counts.Fields["details"] = jsonValue(json.RawMessage(message.JSONText(message.MediaDetails(u.Media))))
	}
	if u.NoLongWrites {
		counts.Fields["ttl_12h_tokens"] = structpb.NewNumberValue(0)
	}
	if u.Steps != nil {
		counts.Fields["iterations"] = jsonValue(json.RawMessage(message.JSONText(u.Steps.List)))
	}
	return counts
}

// logCalls adds the rows of a conversation to the events of its session, if all of them are calls.
func logCalls(s *records.Session, name string, steps []step) {
	if !isLoggedCall(s.Builder, steps[0].row.call, steps[0].call) || slices.ContainsFunc(steps, func(st step) bool {
		if st.row.call == nil {
			return true
		}
		return len(st.call.output) > 0 && st.row.call.hasRequest() && !isLoggedCall(s.Builder, st.row.call, st.call)
	}) {
		return
	}
	key := IDIn(steps[0].fields)
	occurrences := map[string]int{}
	if records.IsCounter(key) {
		key += "@" + s.Record.Id
	}
	var undated []*pb.RecordCallRequest
	for _, st := range steps {
		id := records.Sum([]byte(jsonvalue.Compact(st.raw)))
		occurrences[id]++
		where := name + ", call " + strconv.Itoa(st.place+1)
		req := logCall(s, where, st.row.call, st.call, id+"-"+strconv.Itoa(occurrences[id]))
		req.SessionKey = key
		if st.call.start == nil {
			undated = append(undated, req)
		}
	}
	dateInOrder(undated, time.Now())
}

// requestBody returns the request as it was logged if RecordCall finds the same text in it, and else in OpenAI chat form.
func requestBody(c *Conversation, call modelCall) json.RawMessage {
	body := withoutDropped(c.rest).Without("role", "type", "messages", "contents", "input")
	body = body.With("tools", body.Object("toolConfig")["tools"]).With("tools", jsonvalue.Embedded(body["tools"]))
	logged := body.With("messages", jsonvalue.Embedded(c.request[c.key])).Encode()
	parsed, err := message.ParseRequest(logged)
	if err == nil && c.hasRequest() && textOfAll(parsed.Messages) == textOfAll(messagesOf(call.input)) {
		return logged
	}
	return body.Without(SystemKeys...).With("messages", chatForm(messagesOf(call.input))).Encode()
}

// providerBody returns the response body in an answer, if RecordCall finds the same text in it as the importer.
func providerBody(c *Conversation, call modelCall) (json.RawMessage, message.Response) {
	for _, a := range c.answers {
		outer, _ := jsonvalue.ParseFields(jsonvalue.Embedded(a.raw))
		for _, f := range []jsonvalue.Fields{outer, outer.EmbeddedObject("body"), outer.EmbeddedObject("json"), outer.Object("outputBodyJson")} {
			if !IsBodyObject(f) && !isAnthropicReply(f) {
				continue
			}
			body := f.Encode()
			if parsed, err := message.ParseResponse(body); err == nil && textOfAll(parsed.Messages) == textOfAll(messagesOf(call.output)) {
				return body, parsed
			}
		}
	}
	return nil, message.Response{}
}

func messagesOf(list []*Message) (all []message.Message) {
	for _, m := range list {
		all = append(all, m.Parsed...)
	}
	return all
}

// textOfAll returns the roles and texts of messages, without tool results.
func textOfAll(messages []message.Message) string {
	var b strings.Builder
	for _, m := range messages {
		if text := m.Text(); text != "" && m.Role != message.Tool {
			b.WriteString(string(m.Role) + ":" + text)
		}
	}
	return b.String()
}

func chatForm(list []message.Message) json.RawMessage {
	return json.RawMessage(message.JSONText(chatMessages(list)))
}

// chatValue is jsonValue of chatForm, mostly without the detour through JSON text.
func chatValue(list []message.Message) *structpb.Value {
	mayHaveNumbers := slices.ContainsFunc(list, func(m message.Message) bool { return m.Has(message.Other) })
	if value, err := structpb.NewValue(chatMessages(list)); err == nil && !mayHaveNumbers {
		return value
	}
	return jsonValue(chatForm(list))
}

func chatMessages(list []message.Message) []any {
	messages := []any{}
	for _, m := range list {
		m.Parts = slices.DeleteFunc(slices.Clone(m.Parts), func(p message.Part) bool { return p.Kind == "" })
		for i, p := range m.Parts {
			if p.Kind == message.Image && p.ShownKind() != p.Kind { // stored ids and digests depend on the sender's kind
				m.Parts[i] = message.Part{Kind: p.Kind, URL: p.Location(), FileID: p.FileID, Detail: p.Detail}
			}
		}
		messages = append(messages, m.Chat())
	}
	return messages
}

// jsonValue converts JSON as the HTTP gateway does: an integer that a float64 cannot hold becomes a string.
func jsonValue(raw json.RawMessage) *structpb.Value {
	var decoded any
	_ = json.Unmarshal(textfile.QuoteLargeIntegers(raw), &decoded) // nil, and a number out of range, become null
	v, _ := structpb.NewValue(decoded)                             // decoded JSON always converts
	return v
}

// callMetadata returns pairs within the limits of RecordCall.
func callMetadata(pairs []records.Pair) map[string]string {
	return fitMetadata(pairs, recorded.MaxMetadataEntries)
}

// markableMetadata is callMetadata for a session. It leaves room for the marks import_undated and import_external.
func markableMetadata(pairs []records.Pair) map[string]string {
	const marks = 2
	return fitMetadata(pairs, recorded.MaxMetadataEntries-marks)
}

func fitMetadata(pairs []records.Pair, maxEntries int) map[string]string {
	m := map[string]string{}
	records.FitMetadata(m, pairs, maxEntries, recorded.MaxMetadataBytes)
	return m
}
