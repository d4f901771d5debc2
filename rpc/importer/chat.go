package importer

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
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

// A chatFormat reads conversations by their shape. All its rows in formatTable are this one reader: the name says only
// which producer an item looks like, for --format, for the session's import_format, and for the ids.
type chatFormat struct{ name string }

func (c chatFormat) claims(h head) claim {
	name, kind := dialectOf(h.first())
	if name == c.name || c.name == dialectOpenAI && name != dialectKdConv {
		return kind
	}
	return claimNone
}

// dialectOf recognizes a conversation, or a row of one: a message, a chunk of a stream, or a call that names its conversation.
func dialectOf(it *item) (string, claim) {
	s := shapeOf(it)
	if s.dialect != "" {
		return s.dialect, s.claim
	}
	s.dialect = dialectOpenAI
	c := conversationOf(it)
	if isChunk(it) {
		s.claim = claimPart
	} else if c != nil {
		s.dialect, s.claim = c.dialect(), claimWhole
		if c.groupID() != "" {
			s.claim = claimPart
		}
	} else if m := unwrapped(it.fields); isMessage(m) {
		s.dialect, s.claim = (&conversation{messages: []jsonvalue.Fields{m}}).dialect(), claimPart
	} else if updateIn(it.fields) != nil || isNamed(m) && m.FirstText("speaker", "sender") != "" {
		s.claim = claimPart
	}
	return s.dialect, s.claim
}

func (c *conversation) dialect() string {
	some := func(such func(jsonvalue.Fields) bool) bool { return slices.ContainsFunc(c.messages, such) }
	has := func(key string) bool { return some(func(m jsonvalue.Fields) bool { return m.Present(key) }) }
	var answer jsonvalue.Fields
	if len(c.answers) > 0 {
		answer, _ = jsonvalue.ParseFields(c.answers[0].raw)
	}
	switch {
	case c.key == "mapping":
		return dialectChatGPT
	case c.key == "chat_messages" && has("sender"):
		return dialectClaudeAI
	case has("isCreatedByUser"):
		return dialectLibreChat
	case has("childrenIds"):
		return dialectOpenWebUI
	case c.key == "history" && (c.request["trajectory"] != nil || has("action") || has("message_type")):
		return dialectSWEAgent
	case has("from") && !has("role"):
		return dialectShareGPT
	case c.messages != nil && !some(isMessage):
		return dialectKdConv
	case answer.Present("candidates") || some(isContent):
		return dialectGemini
	case isAnthropic(answer) || isAnthropic(answer.Object("message")) || some(isAnthropic),
		c.key == "messages" && c.request.Present("system") && !has("tool_calls") && !some(func(m jsonvalue.Fields) bool { return hasRole(m, message.System) }):
		return dialectAnthropic
	case c.prompt != "" && !isBodyObject(answer):
		return dialectPrompts
	}
	return dialectOpenAI
}

func (chatFormat) read(it *item, out *scribe) error {
	if it.raw == nil {
		return readRows(it.list, out)
	}
	c := conversationOf(it)
	name := fmt.Sprintf("conversation %d", out.index+1)
	if groups := groupRows(rowsOfMessages(c.messages), false); len(groups) > 1 && len(c.answers) == 0 {
		readGroups(out, groups)
		account(out, it.where, c.rest)
		return nil
	}
	call := readCall(out, c, name)
	if !c.hasRequest() && c.isFailedBatch() && call.output == nil { // expired or canceled
		call.output = withDetails(nil, details{failure: cmp.Or(errorIn(c.rest.Object("result")), c.rest.Object("result").Value("type"))}, name)
	}
	if call.previous != "" {
		notePrevious(out, it.where, call.previous)
	}
	spec := sessionSpec{where: name, created: call.start, metadata: flatten(c.metadata()), model: call.settings.model}
	if id := c.exportID(out.formatName); id != "" {
		spec.key, spec.where = []string{id}, it.where
	}
	t := newTranscript(out.session(spec))
	t.settings, t.countsKeys, t.adoptsResults = call.settings, out.formatName == dialectGemini, out.formatName == dialectChatGPT || call.previous != ""
	if out.formatName == dialectAnthropic {
		t.callSuffix = []string{""}
	}
	if isLoggedCall(out, c, call) {
		logCall(t.session, name, c, call, t.rec.Id+c.answerID)
	}
	for _, m := range call.input {
		if spec.key != nil && m.ids != nil {
			m.key = m.ids[0]
		}
	}
	for i, m := range call.output {
		m.key = strconv.Itoa(len(c.messages) + i)
		if out.formatName == dialectAnthropic && c.hasRequest() {
			m.key = "response"
		}
		m.key += c.answerID
	}
	if out.formatName == dialectSWEAgent {
		t.addTrajectory(call.input, jsonvalue.Elements(c.request["trajectory"]))
		return nil
	}
	t.addAll(call.input)
	for _, m := range call.output {
		t.add(m)
	}
	account(t.session.scribe, name, c.rest)
	return nil
}

// exportID returns the id of a conversation that a chat application exported. A later export adds to its session.
func (c *conversation) exportID(f string) string {
	if id := c.rest.Object("info").Value("id"); id != "" && c.messages != nil && c.messages[0].Value("sessionID") == id {
		return id // OpenCode
	}
	if f != dialectChatGPT && f != dialectClaudeAI && f != dialectLibreChat && f != dialectOpenWebUI {
		return ""
	}
	return c.rest.FirstText("conversation_id", "conversationId", "uuid", "id")
}

// metadata returns the members that describe the session.
func (c *conversation) metadata() jsonvalue.Fields {
	return c.rest.Without(slices.Concat(systemKeys, secretKeys, []string{"trajectory", "tools", "functions", "toolConfig"})...)
}

// readCall reads the messages and the answers of a conversation.
func readCall(s *scribe, c *conversation, name string) modelCall {
	config := jsonvalue.Fields{}
	for _, key := range []string{"options", "params", "model_parameters", "inferenceConfig", "config", "generation_config", "generationConfig"} {
		maps.Copy(config, c.rest.Object(key))
	}
	maps.Copy(config, c.rest)
	call := modelCall{start: s.time(c.rest, timeKeys()...), settings: settingsIn(config), input: readInput(s, c, config, name)}
	call.id, call.previous, call.isState = c.chainID(), c.previousID(), isCheckpoint(c.rest)
	for _, a := range c.answers {
		where := name + ", " + a.key
		for _, m := range withoutRepeats(readMember(s, c, a, where), call.input, call.output) {
			if len(c.answers) > 1 {
				m.custom = append(m.custom, entry("source", a.key))
			}
			call.output = append(call.output, m)
		}
	}
	d := detailsIn(c.rest)
	d.time, d.failure = s.time(c.rest, "endTime", "end_time", "completed_at", "response_time_utc"), errorIn(c.rest)
	d.time = cmp.Or(d.time, s.time(c.answered, timeKeys()...))
	d.latencyMs = cmp.Or(d.latencyMs, elapsed(call.start, d.time))
	last := len(call.input) - 1
	if last >= 0 && call.output == nil && call.input[last].role == message.Assistant {
		// The item describes its last answer, or sums up all; either way the tokens count once.
		if !slices.ContainsFunc(call.input, func(m *chatMessage) bool { return m.usage.stated() }) {
			call.input[last].fill(details{usage: d.usage})
		}
	} else if call.output != nil || d.failure != "" {
		call.output = withDetails(call.output, d, name)
		call.start = cmp.Or(call.start, call.output[0].time)
	}
	return call
}

// readMember reads an answer with what its conversation says about it.
func readMember(s *scribe, c *conversation, a member, where string) []*chatMessage {
	list := readAnswer(s, a.raw, where, 0)
	only := func(text string) []*chatMessage { return []*chatMessage{newMessage(where, message.Assistant, text)} }
	f, _ := jsonvalue.ParseFields(a.raw)
	switch texts := jsonvalue.Elements(a.raw); {
	case max(c.rest.Whole("status"), c.rest.Whole("status_code"), c.rest.Whole("statusCode"))/100 >= 4 && (list == nil || a.raw[0] == '"' && list[0].failure == ""):
		return withDetails(nil, details{failure: jsonvalue.Fields{"": a.raw}.Value("")}, where)
	case len(list) > 1 && len(texts) > 0 && texts[0][0] == '"' && (strings.HasSuffix(a.key, "chunks") || string(c.rest["stream"]) == "true"):
		return only(joinTexts(texts))
	case list != nil || errorIn(c.rest) != "":
		return list
	case !strings.HasPrefix(a.key, "res"): // structured output
		return only(string(a.raw))
	case f.FirstText(textKeys...) != "":
		list = only(f.FirstText(textKeys...))
		list[0].rest = f.Without(textKeys...)
	default:
		s.problem(where, "holds no answer in a known form%s", keysSeen(f))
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
func readInput(s *scribe, c *conversation, config jsonvalue.Fields, name string) (list []*chatMessage) {
	for i, f := range withNamedUsers(s, c.messages, name) {
		fallback := message.Role("")
		if s.formatName == dialectKdConv {
			fallback = []message.Role{message.User, message.Assistant}[i%2]
		}
		m := readMessage(s, f, name+", message "+strconv.Itoa(i+1), fallback)
		if f.Present("import_problem") || c.key == "mapping" && !f.Present("role") && !f.Present("message") {
			m.problem, m.parsed = nil, nil // the root of ChatGPT's tree has no message
			if text := f.FirstText("import_problem"); text != "" {
				m.problem = errors.New(text)
			}
		}
		m.key, list = strconv.Itoa(i), append(list, m)
	}
	orderList(s, list, c.messages, name)
	if !slices.ContainsFunc(list, func(m *chatMessage) bool { return m.parent != "" }) {
		list = mergeItems(list)
	}
	if c.prompt != "" {
		list = append(list, newMessage(name, message.User, c.prompt))
		list[len(list)-1].key = "prompt"
	}
	for _, key := range systemKeys {
		system, err := message.ParseSystem(rawjson.Value(config[key]))
		if err != nil {
			s.problem(name+", "+key, "%v", err)
		}
		list = append(fromParsed(name+", "+key, system), list...)
	}
	return list
}

// isReversed recognizes a list that has the newest message first.
func isReversed(list []*chatMessage) bool {
	if len(list) < 2 {
		return false
	}
	first, last := list[0], list[len(list)-1]
	if first.rest.FirstText("object") == "thread.message" && compareTimes(first.time, last.time) == 0 {
		return first.role == message.Assistant // the default order of the Assistants API, whose times are whole seconds
	}
	times := make([]*timestamppb.Timestamp, len(list))
	for i, m := range list {
		times[i] = m.time
	}
	return first.time != nil && last.time != nil && !first.role.IsInstruction() && isNewestFirst(times)
}

// withoutRepeats drops from an answer the input that it begins with, and a text that is there already.
func withoutRepeats(answer, input, output []*chatMessage) []*chatMessage {
	same := func(a, b *chatMessage) bool {
		return len(a.parsed) > 0 && len(b.parsed) > 0 && digestOf(a.parsed[0]) == digestOf(b.parsed[0])
	}
	for _, m := range input {
		if len(answer) > 0 && (len(answer) > 1 || answer[0].role != message.Assistant) && same(answer[0], m) {
			answer = answer[1:]
		}
	}
	known := slices.Concat(input[max(0, len(input)-1):], output)
	if len(answer) == 1 {
		if at := slices.IndexFunc(known, func(m *chatMessage) bool { return same(answer[0], m) }); at >= 0 {
			known[at].fill(answer[0].details)
			return nil
		}
	}
	return answer
}

// settingsIn reads the model, the sampling parameters and the tools of a request.
func settingsIn(f jsonvalue.Fields) promptSpec {
	spec := promptSpec{model: f.FirstText("model", "modelId", "model_name", "default_model_slug"), temperature: f.Number("temperature")}
	for _, key := range []string{"max_tokens", "max_completion_tokens", "max_output_tokens", "maxOutputTokens", "maxTokens", "num_predict"} {
		spec.maxTokens = cmp.Or(spec.maxTokens, f.Whole(key))
	}
	spec.tools = slices.Concat(toolsIn(f["tools"]), toolsIn(f["functions"]), toolsIn(f.Object("toolConfig")["tools"]))
	return spec
}

// toolsIn lists the names in tool definitions, which may be JSON text.
func toolsIn(raw json.RawMessage) []string {
	var tools []any
	for tool := range rawjson.Elements(jsonvalue.Embedded(raw)) {
		tools = append(tools, tool)
	}
	return message.ToolNames(tools)
}
