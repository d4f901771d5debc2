package conversation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// The dialects are format names of package importer. They are stored in sessions, and never change.
const (
	dialectAnthropic = "anthropic"
	dialectChatGPT   = "chatgpt"
	dialectClaudeAI  = "claude-ai"
	dialectGemini    = "gemini"
	dialectKdConv    = "kdconv"
	dialectLibreChat = "librechat"
	dialectOpenAI    = "openai"
	dialectOpenWebUI = "open-webui"
	dialectPrompts   = "prompt-response"
	dialectSWEAgent  = "swe-agent"
	dialectShareGPT  = "sharegpt"
)

// A Format reads conversations by their shape. Several entries of formatTable use this one reader: the name says only
// which producer an item looks like, for --format, for the session's import_format, and for the ids.
type Format struct{ Name string }

// Claims reports whether the head begins an item of this format.
func (c Format) Claims(h input.Head) input.Claim {
	name, kind := dialectOf(h.First())
	if name == c.Name || c.Name == dialectOpenAI && name != dialectKdConv {
		return kind
	}
	return input.ClaimNone
}

// dialectOf recognizes a conversation, or a row of one: a message, a chunk of a stream, or a call that names its conversation.
func dialectOf(it *input.Item) (string, input.Claim) {
	s := shapeOf(it)
	if s.dialect != "" {
		return s.dialect, s.claim
	}
	s.dialect = dialectOpenAI
	c := Of(it)
	if IsChunk(it) {
		s.claim = input.ClaimPart
	} else if c != nil {
		s.dialect = c.dialect()
		s.claim = input.ClaimWhole
		if c.groupID() != "" {
			s.claim = input.ClaimPart
		}
	} else if m := Unwrapped(it.Fields); IsMessage(m) {
		s.dialect = (&Conversation{messages: []jsonvalue.Fields{m}}).dialect()
		s.claim = input.ClaimPart
	} else if updateIn(it.Fields) != nil || isNamed(m) && m.FirstText("speaker", "sender") != "" {
		s.claim = input.ClaimPart
	}
	return s.dialect, s.claim
}

func (c *Conversation) dialect() string {
	some := func(such func(jsonvalue.Fields) bool) bool { return slices.ContainsFunc(c.messages, such) }
	has := func(key string) bool { return some(func(m jsonvalue.Fields) bool { return m.Present(key) }) }
	var answer jsonvalue.Fields
	if len(c.answers) > 0 {
		answer, _ = jsonvalue.ParseFields(c.answers[0].raw)
	}
	hasSystemMember := c.key == "messages" && c.request.Present("system")
	switch {
	case c.key == "mapping":
		return dialectChatGPT
	case c.key == "chat_messages" && has("sender"):
		return dialectClaudeAI
	case has("isCreatedByUser"):
		return dialectLibreChat
	case has("childrenIds"):
		return dialectOpenWebUI
	case c.key == "history" && c.request["trajectory"] != nil,
		c.key == "history" && (has("action") || has("message_type")):
		return dialectSWEAgent
	case has("from") && !has("role"):
		return dialectShareGPT
	case c.messages != nil && !some(IsMessage):
		return dialectKdConv
	case answer.Present("candidates") || some(isContent):
		return dialectGemini
	case isAnthropic(answer) || isAnthropic(answer.Object("message")) || some(isAnthropic),
		hasSystemMember && !has("tool_calls") && !some(func(m jsonvalue.Fields) bool { return HasRole(m, message.System) }):
		return dialectAnthropic
	case c.prompt != "" && !IsBodyObject(answer):
		return dialectPrompts
	}
	return dialectOpenAI
}

// Read writes the records of the item to the builder.
func (Format) Read(it *input.Item, out *records.Builder) error {
	if it.Raw == nil {
		return readRows(it.List, out)
	}
	c := Of(it)
	name := fmt.Sprintf("conversation %d", out.Index+1)
	if groups := groupByID(rowsOfMessages(c.messages)); len(groups) > 1 && len(c.answers) == 0 {
		readGroups(out, groups)
		ReportUnused(out, it.Where, c.rest)
		return nil
	}
	call := readCall(out, c, name)
	if !c.hasRequest() && c.isFailedBatch() && call.output == nil { // expired or canceled
		call.output = withDetails(nil, Details{failure: cmp.Or(ErrorIn(c.rest.Object("result")),
			c.rest.Object("result").Value("type"))}, name)
	}
	if !c.hasRequest() && isBatchResult(c.rest) {
		out.NoteOnce("batch", it.Where, "is the result of a batch without its request; "+
			"each result becomes a session, separate from that of its line in the input file")
	}
	if call.previous != "" {
		notePrevious(out, it.Where, call.previous)
	}
	spec := records.SessionSpec{
		Where: name, Created: call.start, Metadata: records.Flatten(c.metadata(out)), Model: call.settings.Model,
	}
	if id := c.exportID(out.FormatName); id != "" {
		spec.Key = []string{id}
		spec.ExportID = id
		spec.Where = it.Where
	} else {
		spec.Conversation.ID = cmp.Or(c.id(), it.ConversationID, c.idOfOnlyChat())
	}
	if id := spec.Conversation.ID; id != "" && !slices.ContainsFunc(spec.Metadata, func(p records.Pair) bool { return p.Value == id }) {
		spec.Metadata = append(spec.Metadata, records.Entry("conversation_id", id))
	}
	if records.UserIn(spec.Metadata) == "" {
		spec.Conversation.Users = usersOf(out, rowsOfMessages(c.messages))
	}
	t := NewTranscript(out.NewSession(spec))
	if t.Graph.Conversation.Users == nil {
		out.NoteLikelyUser(spec.Metadata)
	}
	t.Settings = call.settings
	t.Graph.Chat.Settings = c.rest
	t.countsKeys = out.FormatName == dialectGemini
	t.adoptsResults = out.FormatName == dialectChatGPT || call.previous != ""
	if isLoggedCall(out, c, call) {
		logCall(t.Session, name, c, call, t.Record.Id+c.answerID)
	}
	for _, m := range call.input {
		if spec.Key != nil && m.ids != nil {
			m.Key = m.ids[0]
		}
	}
	for i, m := range call.output {
		m.Key = strconv.Itoa(len(c.messages) + i)
		if out.FormatName == dialectAnthropic && c.hasRequest() {
			m.Key = "response"
		}
		m.Key += c.answerID
	}
	if out.FormatName == dialectSWEAgent {
		t.addTrajectory(call.input, jsonvalue.Elements(c.request["trajectory"]))
		return nil
	}
	t.addAll(call.input)
	for _, m := range call.output {
		t.Add(m)
	}
	ReportUnused(t.Session.Builder, name, c.rest)
	return nil
}

// id returns the application's id of a list of messages, or "". In an item with an answer, "id" identifies the call
// instead.
func (c *Conversation) id() string {
	if len(c.messages) == 0 || len(c.answers) > 0 {
		return ""
	}
	return cmp.Or(IDIn(c.rest), IDIn(c.messages[0]), c.rest.FirstValue("id", "uuid"))
}

// idOfOnlyChat returns the id in a history with one chat, {"chat-1": [messages]}, or "". A digit distinguishes it from the
// name of a wrapper, such as "data".
func (c *Conversation) idOfOnlyChat() string {
	if len(c.answers) > 0 || !strings.ContainsFunc(c.key, unicode.IsDigit) {
		return ""
	}
	for _, raw := range c.rest {
		if string(raw) != "[]" {
			return ""
		}
	}
	return c.key
}

// exportID returns the id of a conversation that a chat application exported. A later export adds to its session.
func (c *Conversation) exportID(f string) string {
	if id := c.rest.Object("info").Value("id"); id != "" && c.messages != nil && c.messages[0].Value("sessionID") == id {
		return id // OpenCode
	}
	if !slices.Contains([]string{dialectChatGPT, dialectClaudeAI, dialectLibreChat, dialectOpenWebUI}, f) {
		return ""
	}
	return c.rest.FirstText("conversation_id", "conversationId", "uuid", "id")
}

// metadata returns the members that describe the session, with the credentials of the request masked. It reports
// the members that it masks or leaves out to the builder.
func (c *Conversation) metadata(out *records.Builder) jsonvalue.Fields {
	for name := range c.rest {
		if message.IsDropped(name) && c.rest.Filled(name) {
			out.Credentials.AddDropped(name)
		}
	}
	f := withoutDropped(c.rest).Without(SystemKeys...).Without("trajectory", "tools", "functions", "toolConfig")
	for name := range f {
		out.Credentials.MaskSetting(f, name)
	}
	return f
}

// withoutDropped returns a copy of a request without its own key and headers.
func withoutDropped(request jsonvalue.Fields) jsonvalue.Fields {
	f := request.Without()
	maps.DeleteFunc(f, func(name string, _ json.RawMessage) bool { return message.IsDropped(name) })
	return f
}

// configOf returns the members of a request, with those of the objects that group its settings.
func configOf(f jsonvalue.Fields) jsonvalue.Fields {
	config := jsonvalue.Fields{}
	for _, key := range []string{"options", "params", "model_parameters", "inferenceConfig", "config", "generation_config", "generationConfig"} {
		maps.Copy(config, f.Object(key))
	}
	maps.Copy(config, f)
	return config
}

// readCall reads the messages and the answers of a conversation.
func readCall(s *records.Builder, c *Conversation, name string) modelCall {
	config := configOf(c.rest)
	call := modelCall{
		start: s.Time(c.rest, records.TimeKeys()...), settings: settingsIn(config), input: readInput(s, c, config, name),
	}
	call.id = c.chainID()
	call.previous = c.previousID()
	call.isState = isCheckpoint(c.rest)
	for _, a := range c.answers {
		where := name + ", " + a.key
		for _, m := range withoutRepeats(readMember(s, c, a, where), call.input, call.output) {
			if len(c.answers) > 1 {
				m.custom = append(m.custom, records.Entry("source", a.key))
			}
			call.output = append(call.output, m)
		}
	}
	d := detailsIn(c.rest)
	if url := c.rest.FirstText("url"); strings.Contains(url, "://") && strings.Contains(url, "/v1") { // a logged API request
		d.host = message.Host(url, d.host)
	}
	d.Time = s.Time(c.rest, "endTime", "end_time", "completed_at", "response_time_utc")
	d.failure = ErrorIn(c.rest)
	d.Time = cmp.Or(d.Time, s.Time(c.answered, records.TimeKeys()...))
	d.latencyMs = cmp.Or(d.latencyMs, records.Elapsed(call.start, d.Time))
	for _, m := range call.input {
		m.host = cmp.Or(m.host, d.host)
	}
	hasEnded := d.Usage.Stated() || d.latencyMs > 0 || d.finish != ""
	answeredNothing := hasEnded && c.hasBlankAnswerMember() // a model can spend its whole limit on reasoning
	last := len(call.input) - 1
	if last >= 0 && call.output == nil && call.input[last].Role == message.Assistant {
		// The item describes its last answer, or sums up all; either way the tokens count once.
		if !slices.ContainsFunc(call.input, func(m *Message) bool { return m.Usage.Stated() }) {
			call.input[last].fill(Details{Usage: d.Usage})
		}
		if !slices.ContainsFunc(call.input, func(m *Message) bool { return m.cost != nil }) {
			call.input[last].cost = d.cost
		}
		if namesLatency(s) {
			call.input[last].fill(Details{latencyMs: d.latencyMs})
		}
		noteLikelyColumns(s, call.input[last], c.rest)
	} else if call.output != nil || d.failure != "" || answeredNothing {
		call.output = withDetails(call.output, d, name)
		call.start = cmp.Or(call.start, call.output[0].Time)
		noteLikelyColumns(s, call.output[0], c.rest)
	}
	if isBatchResult(c.rest) {
		for _, m := range call.output {
			m.Usage.Tier = "batch"
		}
	}
	return call
}

// isBatchResult recognizes the envelopes of the batch APIs of OpenAI and Anthropic, Bedrock, Vertex AI, and Gemini. The
// response inside may state the standard tier.
func isBatchResult(f jsonvalue.Fields) bool {
	return slices.ContainsFunc([]string{"custom_id", "recordId", "processed_time"}, f.Present) || len(f) == 1 && f.Present("key")
}

// readMember reads an answer, together with the details that its conversation has about it.
func readMember(s *records.Builder, c *Conversation, a member, where string) []*Message {
	list := readAnswer(s, a.raw, where, 0)
	only := func(text string) []*Message { return []*Message{NewMessage(where, message.Assistant, text)} }
	f, _ := jsonvalue.ParseFields(a.raw)
	failed := max(c.rest.Whole("status"), c.rest.Whole("status_code"), c.rest.Whole("statusCode")) >= 400
	streamed := len(list) > 1 && (strings.HasSuffix(a.key, "chunks") || string(c.rest["stream"]) == "true")
	isPlainText := len(list) > 0 && a.raw[0] == '"' && list[0].failure == ""
	switch texts := jsonvalue.Elements(a.raw); {
	case failed && (list == nil || isPlainText):
		return withDetails(nil, Details{failure: jsonvalue.Fields{"": a.raw}.Value("")}, where)
	case streamed && len(texts) > 0 && texts[0][0] == '"':
		return only(joinTexts(texts))
	case list != nil || ErrorIn(c.rest) != "":
		return list
	case !strings.HasPrefix(a.key, "res"): // structured output
		return only(string(a.raw))
	case f.FirstText(textKeys...) != "":
		list = only(f.FirstText(textKeys...))
		list[0].rest = f.Without(textKeys...)
	default:
		s.Problem(where, "holds no answer in a known form%s", KeysSeen(f))
	}
	return list
}

func joinTexts(list []json.RawMessage) string {
	var b strings.Builder
	for _, raw := range list {
		text, _ := rawjson.String(raw)
		b.WriteString(text)
	}
	return b.String()
}

// readInput reads the system prompt and the messages of a request, oldest first.
func readInput(s *records.Builder, c *Conversation, config jsonvalue.Fields, name string) (list []*Message) {
	for i, f := range withNamedUsers(s, c.messages, name) {
		fallback := message.Role("")
		if s.FormatName == dialectKdConv {
			fallback = message.User
			if i%2 == 1 {
				fallback = message.Assistant
			}
		}
		m := ReadMessage(s, s.Source.Columns.Rename(f), name+", message "+strconv.Itoa(i+1), fallback)
		isTreeRoot := c.key == "mapping" && !f.Present("role") && !f.Present("message")
		if f.Present("import_problem") || isTreeRoot {
			m.problem, m.Parsed = nil, nil // the root of ChatGPT's tree has no message
			if text := f.FirstText("import_problem"); text != "" {
				m.problem = errors.New(text)
			}
		}
		m.Key = strconv.Itoa(i)
		list = append(list, m)
	}
	orderList(s, list, c.messages, name)
	if !slices.ContainsFunc(list, func(m *Message) bool { return m.parent != "" }) {
		list = MergeItems(list)
	}
	if c.prompt != "" {
		list = append(list, NewMessage(name, message.User, c.prompt))
		list[len(list)-1].Key = "prompt"
	}
	for _, key := range SystemKeys {
		system, err := message.ParseSystem(rawjson.Value(config[key]))
		if err != nil {
			s.Problem(name+", "+key, "%v", err)
		}
		list = append(fromParsed(name+", "+key, system), list...)
	}
	return list
}

// isReversed recognizes a list that has the newest message first.
func isReversed(list []*Message) bool {
	if len(list) < 2 {
		return false
	}
	first, last := list[0], list[len(list)-1]
	if first.rest.FirstText("object") == "thread.message" && records.CompareTimes(first.Time, last.Time) == 0 {
		return first.Role == message.Assistant // the default order of the Assistants API, whose times are whole seconds
	}
	times := make([]*timestamppb.Timestamp, len(list))
	for i, m := range list {
		times[i] = m.Time
	}
	hasTimes := first.Time != nil && last.Time != nil
	return hasTimes && !first.Role.IsInstruction() && isNewestFirst(times)
}

// withoutRepeats drops from an answer a leading copy of the input, and any text that is already present.
func withoutRepeats(answer, input, output []*Message) []*Message {
	same := func(a, b *Message) bool {
		return len(a.Parsed) > 0 && len(b.Parsed) > 0 && digestOf(a.Parsed[0]) == digestOf(b.Parsed[0])
	}
	for _, m := range input {
		mayRepeat := len(answer) > 1 || len(answer) == 1 && answer[0].Role != message.Assistant
		if mayRepeat && same(answer[0], m) {
			answer = answer[1:]
		}
	}
	known := slices.Concat(input[max(0, len(input)-1):], output)
	if len(answer) == 1 {
		if at := slices.IndexFunc(known, func(m *Message) bool { return same(answer[0], m) }); at >= 0 {
			known[at].fill(answer[0].Details)
			return nil
		}
	}
	return answer
}

// settingsIn reads the model, the sampling parameters and the tools of a request.
func settingsIn(f jsonvalue.Fields) records.PromptSpec {
	spec := records.PromptSpec{
		Model: f.FirstText("model", "modelId", "model_name", "default_model_slug"), Temperature: f.Number("temperature"),
	}
	for _, key := range []string{"max_tokens", "max_completion_tokens", "max_output_tokens", "maxOutputTokens", "maxTokens", "num_predict"} {
		spec.MaxTokens = cmp.Or(spec.MaxTokens, f.Whole(key))
	}
	spec.Tools = slices.Concat(ToolsIn(f["tools"]), ToolsIn(f["functions"]), ToolsIn(f.Object("toolConfig")["tools"]))
	return spec
}

// ToolsIn lists the names in tool definitions, which may be JSON text.
func ToolsIn(raw json.RawMessage) []string {
	var tools []any
	for tool := range rawjson.Elements(jsonvalue.Embedded(raw)) {
		tools = append(tools, tool)
	}
	return message.ToolNames(tools)
}
