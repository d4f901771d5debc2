package prompt

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of a prompt.
const (
	maxTextBytes   = 500_000
	maxConfigBytes = 100_000
	maxJSONDepth   = 64
	maxMessages    = 1000
	maxLabels      = 100
	maxTags        = 100
	maxVersions    = 10_000
	maxMoves       = 200
)

var (
	labelPattern    = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}$`)
	variablePattern = regexp.MustCompile(`\{\{ *([\pL\pM\pN_.-]{1,64}) *\}\}`)
)

func checkName(field, name string) error {
	if name == "" || len(name) > graph.MaxNameBytes || strings.ContainsFunc(name, unicode.IsControl) {
		return graph.Invalidf(field, "must have 1 to %d bytes and no control characters", graph.MaxNameBytes)
	}
	return nil
}

func checkSize(field string, size, limit int, unit string) error {
	if size > limit {
		return graph.Invalidf(field, "has %d %s, at most %d", size, unit, limit)
	}
	return nil
}

func checkLabels(field string, labels []string) error {
	for _, label := range labels {
		if !labelPattern.MatchString(label) {
			return graph.Invalidf(field, "%.70q must be 1 to 64 ASCII letters, digits, '_', '.' or '-'", label)
		}
	}
	return checkSize(field, len(labels), maxLabels, "entries")
}

func typeName(chat bool) string {
	if chat {
		return "chat"
	}
	return "text"
}

// newVersion checks a request, and returns its template without a number.
func newVersion(req *pb.Prompt) (*pb.Node, error) {
	t := &pb.TemplateNode{Id: txn.NewID(), Name: req.Name, TemplateText: req.Text}
	v := &pb.PromptVersion{Chat: req.Type == "chat", Config: req.ConfigJson, CommitMessage: req.CommitMessage}
	n := &pb.Node{
		Id: t.Id, Type: stored.TemplateType, NodeData: &pb.Node_Template{Template: t}, Recording: &pb.Recording{PromptVersion: v},
	}
	if len(req.Messages) > 0 {
		t.TemplateText, v.Chat = jsonText(req.Messages), true
	}
	if req.Config != nil {
		v.Config = jsonText(req.Config.AsInterface())
	}
	switch {
	case req.Type != "" && req.Type != typeName(v.Chat):
		return nil, graph.Invalidf("type", "must be text, or chat for a prompt with messages")
	case t.TemplateText == "", req.Type == "" && req.Text != "" && v.Chat:
		return nil, graph.Invalidf("text", "or messages is required, and not both")
	}
	err := cmp.Or(checkLabels("labels", req.Labels), checkSize("tags", len(req.Tags), maxTags, "entries"),
		checkSize("commit_message", len(v.CommitMessage), graph.MaxDescriptionBytes, "bytes"))
	for _, tag := range req.Tags {
		err = cmp.Or(err, checkName("tags", tag))
	}
	if _, _, invalid := parse(n); err != nil || invalid != nil {
		return nil, cmp.Or(err, invalid)
	}
	names := Variables(t.TemplateText)
	for _, name := range names[:min(len(names), graph.MaxTemplateVariables)] {
		t.Variables = append(t.Variables, &pb.VariableSpec{Name: name, Required: true})
	}
	return n, nil
}

// jsonText returns compact JSON, or "" for a value that JSON cannot hold.
func jsonText(value any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value)
	return strings.TrimSpace(text.String())
}

// parse checks and decodes the JSON of a version.
func parse(n *pb.Node) (messages []*structpb.Struct, config *structpb.Value, err error) {
	text, v := n.GetTemplate().GetTemplateText(), n.GetRecording().GetPromptVersion()
	err = cmp.Or(checkSize("text", len(text), maxTextBytes, "bytes"), checkSize("config", len(v.GetConfig()), maxConfigBytes, "bytes"))
	if err != nil {
		return nil, nil, err
	}
	if v.GetConfig() != "" {
		decoder := protojson.UnmarshalOptions{RecursionLimit: maxJSONDepth}
		config = &structpb.Value{}
		if err := decoder.Unmarshal([]byte(v.Config), config); err != nil {
			return nil, nil, graph.Invalidf("config", "must be JSON of at most %d levels: %.200v", maxJSONDepth, err)
		}
	}
	if v.GetChat() {
		messages, err = parseMessages(text)
	}
	return messages, config, err
}

// parseMessages checks and decodes the text of a chat prompt.
func parseMessages(text string) (messages []*structpb.Struct, err error) {
	var list structpb.ListValue
	decoder := protojson.UnmarshalOptions{RecursionLimit: maxJSONDepth}
	if decoder.Unmarshal([]byte(text), &list) != nil {
		return nil, graph.Invalidf("messages", "must be a JSON array of at most %d levels", maxJSONDepth)
	}
	for i, m := range list.Values {
		fields, required := m.GetStructValue().GetFields(), "role"
		if fields["type"].GetStringValue() == "placeholder" {
			required = "name"
		}
		if fields[required].GetStringValue() == "" {
			return nil, graph.Invalidf(fmt.Sprintf("messages[%d].%s", i, required), "is required")
		}
		messages = append(messages, m.GetStructValue())
	}
	return messages, checkSize("messages", len(messages), maxMessages, "entries")
}

// Variables returns the names of the variables in a text, in the order of their first use.
func Variables(text string) (names []string) {
	seen := map[string]bool{}
	for _, match := range variablePattern.FindAllStringSubmatch(text, -1) {
		if name := match[1]; !seen[name] {
			seen[name], names = true, append(names, name)
		}
	}
	return names
}

// describe returns a template as the API shows it. h may be nil.
func describe(n *pb.Node, h *pb.PromptHead) *pb.Prompt {
	t, v := n.GetTemplate(), n.GetRecording().GetPromptVersion()
	p := &pb.Prompt{
		Id: n.GetId(), Name: t.GetName(), Type: typeName(v.GetChat()), Text: t.GetTemplateText(), Version: v.GetNumber(),
		TemplateVersion: stored.TemplateVersion(n), CommitMessage: v.GetCommitMessage(), ConfigJson: v.GetConfig(),
		CreatedAt: n.GetCreatedAt(), WrittenBy: n.GetWrittenBy(),
	}
	if v == nil {
		for _, declared := range t.GetVariables() {
			p.Variables = append(p.Variables, declared.Name)
		}
		return p
	}
	p.Messages, p.Config, _ = parse(n) // only an import can store invalid JSON, which the text fields still show
	p.Variables, p.Tags = Variables(p.Text), h.GetTags()
	for _, l := range h.GetLabels() {
		if l.ToVersion == v.Number {
			p.Labels = append(p.Labels, l.Label)
		}
	}
	if labelled(h, latest) == v.Number {
		p.Labels = append(p.Labels, latest)
	}
	return p
}

// Render is [graph.Render] for a template node. A version of a prompt may have spaces around the name of a variable.
func Render(n *pb.Node, values map[string]string) (text string, bindings map[string]string, err error) {
	t, v := n.GetTemplate(), n.GetRecording().GetPromptVersion()
	if v == nil {
		return graph.Render(t, values)
	}
	if v.Chat || len(Variables(t.TemplateText)) > graph.MaxTemplateVariables {
		return "", nil, graph.Invalidf("template_id",
			"is a chat prompt or has more than %d variables: compile it in the application", graph.MaxTemplateVariables)
	}
	trimmed := variablePattern.ReplaceAllString(t.TemplateText, "{{$1}}")
	return graph.Render(&pb.TemplateNode{TemplateText: trimmed, Variables: t.Variables}, values)
}
