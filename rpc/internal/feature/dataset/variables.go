package dataset

// This file finds the values with which a call's prompt was compiled. Most senders name only the prompt, so the values
// are also read from the stored input, by matching it with the template.

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
)

// variablePattern is the syntax that the SDKs compile.
var variablePattern = regexp.MustCompile(`\{\{ *([^{}\s]{1,64}) *\}\}`)

// maxProbedMessages bounds the messages that one message of a template is compared with.
const maxProbedMessages = 16

func (p *planner) setVariables(n *pb.Node, text string) {
	it := itemOf(n)
	p.setJSON(n, "variables", &it.Variables, text)
	if it.Variables == "" {
		return
	}
	if !strings.HasPrefix(strings.TrimSpace(it.Variables), "{") {
		p.ok(graph.Invalidf("variables", "must be an object"))
	}
}

// AddTemplate sets the template of a context that has a chat request, and the values of its variables.
func AddTemplate(ctx context.Context, st *txn.Snapshot, page *pb.GetContextResponse) error {
	var request struct{ Messages []json.RawMessage }
	_ = json.Unmarshal([]byte(page.ChatRequest.GetJson()), &request) // it is empty with a refusal
	r := newReader(ctx, st)
	response := r.node(page.ResponseId, stored.ResponseType).Node
	template, _ := r.templateOf(response)
	page.TemplateId = template.GetId()
	page.VariablesJson = r.variablesOf(response, request.Messages)
	return r.err
}

// variablesOf returns the variables of a call as a JSON object, or "" if none is known.
func (r *reader) variablesOf(response *pb.Node, input []json.RawMessage) string {
	template, stated := r.templateOf(response)
	return r.matchTemplate(template, stated, input)
}

// matchTemplate is variablesOf for a template, which may be nil, and the values that were stated with it.
func (r *reader) matchTemplate(template *pb.Node, stated map[string]string, input []json.RawMessage) string {
	m := &matcher{stated: stated, values: map[string]any{}}
	for name, value := range stated {
		m.values[name] = value
	}
	isChat := template.GetRecording().GetPromptVersion().GetChat()
	text := template.GetTemplate().GetTemplateText()
	switch {
	case prompt.ReferencePattern.MatchString(text):
		r.matchIncluding(m, text, isChat, input)
	case isChat || len(template.GetTemplate().GetVariables()) > 0:
		m.matchInput(text, isChat, input)
	}
	if len(m.values) == 0 {
		return ""
	}
	return r.encode(m.values)
}

// matchIncluding matches a template that includes other prompts. These may have changed since the call, so a reference
// first stands for any text. Their present text then adds their own variables, if the call has it.
func (r *reader) matchIncluding(m *matcher, text string, isChat bool, input []json.RawMessage) {
	const anyText = "@@@"
	m.matchInput(prompt.ReferencePattern.ReplaceAllLiteralString(text, "{{"+anyText+"}}"), isChat, input)
	delete(m.values, anyText)
	p := &pb.Prompt{Text: text}
	if isChat {
		p.Type = "chat"
	}
	err := prompt.Resolve(p, prompt.StoredIn(r.Graph))
	if !errors.Is(err, graph.Precondition) && r.ok(err) {
		m.matchInput(p.Text, isChat, input)
	}
}

// templateOf returns the template of a call, or nil, and the values that were recorded with it.
func (r *reader) templateOf(response *pb.Node) (template *pb.Node, stated map[string]string) {
	call := stored.Call(response)
	named, err := stored.PromptVersion(r.Graph, call.GetPromptName(), call.GetPromptVersion())
	turn := r.node(response.GetResponse().GetPromptId(), stored.PromptType)
	template = named.Node
	if !r.ok(err) || turn.Node == nil {
		return template, nil
	}
	for rec, err := range r.Graph.Edges(graph.EdgeWalk{Node: turn.Record.Position, Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES}) {
		if r.ok(err) && (named.Node == nil || rec.To == named.Record.Position) {
			edge, err := rec.Edge()
			r.ok(err)
			template = r.at(rec.To)
			_ = json.Unmarshal([]byte(edge.GetProperties()["variable_bindings"]), &stated) // it may be absent
		}
	}
	return template, stated
}

// A chatMessage is a message of an input or a template, or a placeholder.
type chatMessage struct {
	Role, Type, Name string
	Content          messageText
}

// A messageText is a string, or the texts of a list of parts.
type messageText string

// UnmarshalJSON ignores content of any other form.
func (t *messageText) UnmarshalJSON(data []byte) error {
	var parts []struct{ Text string }
	if json.Unmarshal(data, (*string)(t)) != nil && json.Unmarshal(data, &parts) == nil {
		var texts []string
		for _, part := range parts {
			texts = append(texts, part.Text)
		}
		*t = messageText(strings.Join(texts, ""))
	}
	return nil
}

func (m chatMessage) isPlaceholder() bool { return m.Type == "placeholder" }

// A matcher collects the values of variables.
type matcher struct {
	stated map[string]string
	values map[string]any
	input  []chatMessage
}

func (m *matcher) matchInput(template string, isChat bool, input []json.RawMessage) {
	m.input = make([]chatMessage, len(input))
	for i, raw := range input {
		_ = json.Unmarshal(raw, &m.input[i]) // the server encoded it
	}
	var messages []chatMessage
	if isChat {
		_ = json.Unmarshal([]byte(template), &messages) // a member of another type stays empty
		m.matchChat(messages, input)
	} else if m.find(chatMessage{Role: "user", Content: messageText(template)}, len(input)-1, -1) < 0 {
		m.find(chatMessage{Role: "system", Content: messageText(template)}, 0, 1)
	}
}

// matchChat aligns a chat prompt with the input. A history may lie in between, so the messages after the last
// placeholder, or else a final user message, are searched from the end.
func (m *matcher) matchChat(template []chatMessage, input []json.RawMessage) {
	tail := len(template)
	if tail > 0 && template[tail-1].Role == "user" {
		tail--
	}
	for i, message := range template {
		if message.isPlaceholder() {
			tail = i + 1
		}
	}
	// found maps indexes in the template to indexes in the input. It starts with the bounds of both.
	found := map[int]int{-1: -1, len(template): len(input)}
	align := func(first, end, step int) {
		previous := found[first-step]
		for i := first; i != end; i += step {
			if at := m.find(template[i], previous+step, step); at >= 0 {
				found[i] = at
				previous = at
			}
		}
	}
	align(0, tail, 1)
	align(len(template)-1, tail-1, -1)
	for i, message := range template {
		before, hasBefore := found[i-1]
		after, hasAfter := found[i+1]
		isEnclosed := hasBefore && hasAfter && before < after
		if message.isPlaceholder() && isEnclosed {
			m.values[message.Name] = input[before+1 : after]
		}
	}
}

// find takes the values from the first message that matches a template, and returns its index, or -1.
func (m *matcher) find(template chatMessage, from, step int) int {
	roles := []string{template.Role}
	if template.Role == "system" || template.Role == "developer" {
		roles = []string{"system", "developer"}
	}
	for i, probed := from, 0; i >= 0 && i < len(m.input) && probed < maxProbedMessages; i += step {
		if !slices.Contains(roles, m.input[i].Role) {
			continue
		}
		probed++
		// The stated values do not fit if the text was masked, or if they belong to another call of the same turn.
		for _, known := range []map[string]string{m.stated, nil} {
			if values, ok := matchText(string(template.Content), string(m.input[i].Content), known); ok {
				maps.Copy(m.values, values)
				return i
			}
		}
	}
	return -1
}

// matchText returns the values that make a template a part of a text. It leaves out the known variables, and the
// variables whose values the text does not determine.
func matchText(template, text string, known map[string]string) (values map[string]any, ok bool) {
	literals, names := splitTemplate(template, known)
	first, last := literals[0], literals[len(names)]
	_, text, ok = strings.Cut(text, first)
	if !ok || len(names) == 0 {
		return nil, ok
	}
	end := strings.LastIndex(text, last)
	if end < 0 {
		return nil, false
	}
	text = text[:end]
	// A value is determined if its bounds are the same whether the literals match as late or as early as possible.
	latest := make([][2]int, len(names))
	for i := len(names) - 1; i > 0; i-- {
		at := strings.LastIndex(text[:end], literals[i])
		if at < 0 {
			return nil, false
		}
		latest[i] = [2]int{at + len(literals[i]), end}
		end = at
	}
	latest[0] = [2]int{0, end}
	values = map[string]any{}
	start := 0
	for i, name := range names {
		end := len(text)
		if i+1 < len(names) {
			end = start + strings.Index(text[start:], literals[i+1])
		}
		if latest[i] == [2]int{start, end} {
			values[name] = text[start:end]
		}
		start = end + len(literals[i+1])
	}
	return values, true
}

// splitTemplate returns the variables that are not known, and the texts before, between and after them.
func splitTemplate(template string, known map[string]string) (literals, names []string) {
	var literal strings.Builder
	done, inserted := 0, 0
	for _, match := range variablePattern.FindAllStringSubmatchIndex(template, -1) {
		literal.WriteString(template[done:match[0]])
		done = match[1]
		name := template[match[2]:match[3]]
		if value, ok := known[name]; ok && inserted < maxRecordBytes {
			literal.WriteString(value)
			inserted += len(value)
			continue
		}
		literals = append(literals, literal.String())
		names = append(names, name)
		literal.Reset()
	}
	return append(literals, literal.String()+template[done:]), names
}
