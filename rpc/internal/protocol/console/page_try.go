package console

// This file serves Try: a recorded call, sent again with an edited prompt or with edited messages.

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	maxTriedMessages  = 2000
	maxTriedVariables = 200
	// exampleCalls is how many of a prompt's latest calls are searched for one that can be replayed.
	exampleCalls = 5
)

type tryForm struct {
	// Call is nil for a prompt that no call has used. Prompt is nil while the call's messages are edited.
	Call   *pb.GetContextResponse
	Prompt *pb.Prompt
	// The editor folds History, which lies between the instructions and the last question.
	Instructions, History, Turn []editedMessage
	Variables                   []triedVariable
}

type triedVariable struct{ Name, Value string }

// readReplayable returns the whole context of a call, with its chat request.
func (c *console) readReplayable(v *visit, id string) (*pb.GetContextResponse, error) {
	call, err := c.calls.GetContext(v.ctx, &pb.GetContextRequest{ResponseId: id, ChatRequest: true, Template: true})
	if err == nil && call.ChatRequest.GetJson() == "" {
		return nil, badRequest("This call cannot be sent again: %s.", call.ChatRequest.GetRefusal())
	}
	return call, err
}

// quotable returns what the replay of a call, which may be nil, can quote.
func quotable(call *pb.GetContextResponse) []any {
	return []any{call.GetResponseId(), call.GetChatRequest().GetJson(), call.GetOutput(), call.GetError(), call.GetSources()}
}

// tryPage first puts a prompt's example call into the address, so that new traffic does not change it.
func (c *console) tryPage(v *visit) error {
	if v.query.Has("call") {
		return c.planPage(c.planTry)(v)
	}
	p, err := c.findVersion(v, nil, v.Param("version"))
	if err != nil {
		return err
	}
	return v.redirect(v.Base + v.FormPage() + "&call=" + c.exampleCall(v, p))
}

// exampleCall returns a recent call of a version, or else of another version, or "".
func (c *console) exampleCall(v *visit, p *pb.Prompt) string {
	for _, version := range []*string{&p.TemplateVersion, nil} {
		list, _ := c.usage.ListCalls(v.ctx, &pb.ListCallsRequest{ // the page works without a call
			Template: &p.Name, TemplateVersion: version, Failed: new(false),
			ExcludeEnvironment: stored.ExperimentEnvironment, Limit: exampleCalls,
		})
		for _, call := range list.GetCalls() {
			if _, err := c.readReplayable(v, call.ResponseId); err == nil {
				return call.ResponseId
			}
		}
	}
	return ""
}

func (c *console) readTried(v *visit) (form tryForm, err error) {
	if v.Param("call") != "" {
		form.Call, err = c.readReplayable(v, v.Param("call"))
	}
	switch {
	case err != nil:
	case form.Call != nil && v.Param("edit") == "messages":
	case form.Call == nil || v.Param("version") != "":
		form.Prompt, err = c.findVersion(v, nil, v.Param("version"))
	case form.Call.TemplateId != "":
		form.Prompt, err = c.findVersion(v, nil, form.Call.TemplateId)
		lacksValues := len(form.Prompt.GetVariables()) > 0 && form.Call.VariablesJson == ""
		if v.Param("edit") == "" && (form.Prompt.GetVersion() == 0 || lacksValues) {
			return tryForm{Call: form.Call}, nil
		}
	}
	return form, err
}

func (c *console) planTry(v *visit) (*plan, error) {
	v.Section = "prompts"
	form, err := c.readTried(v)
	if err != nil {
		return nil, err
	}
	call := form.Call
	p := c.newPlan(v, "try", "Try", configuredModel(form.Prompt), call.GetRequestedModel(), call.GetModel())
	p.auditMethod = "ConsoleTry"
	p.nodeIDs = []string{call.GetResponseId(), form.Prompt.GetId()}
	p.subject = append(quotable(call), call.GetVariablesJson(), form.Prompt.GetId(), form.Prompt.GetCreatedAt())
	p.Form = &form

	task := &evaluate.Edit{Config: strings.TrimSpace(v.Typed("config", form.Prompt.GetConfigJson())), Question: v.field("question")}
	switch {
	case form.Prompt != nil:
		p.invalid = form.editPrompt(v, task, c.includedPrompts(v))
	case len(call.Messages) > maxTriedMessages || len(call.ChatRequest.Json) > maxWorkFormBytes:
		return nil, badRequest("The editor takes at most %s messages and 1 MiB. Replay this call with: %s",
			count(maxTriedMessages), form.command(v, p.Model, nil))
	default:
		p.invalid = form.editMessages(v, task, c.includedPrompts(v))
	}
	if err := json.Unmarshal([]byte(cmp.Or(task.Config, "{}")), new(any)); err != nil {
		p.invalid = badRequest("The config is not valid JSON: %v.", err)
	}
	if withModel(task.Config, p.Model, p.Models) != task.Config {
		p.warn(`Try ignores the config's "model", and calls %.80q. Save as version stores that model.`, p.Model)
	}
	for _, variable := range form.Variables {
		if value, isGiven := task.Variables[variable.Name]; isGiven && value == "" {
			p.warn("The variable %.80q has no value, so Try sends an empty text for it. Type one under Variables.", variable.Name)
		}
	}
	p.tasks = []Task{{Replay: task, Model: p.Model, Call: call}}
	p.Command = form.command(v, p.Model, task.Variables)
	p.CommandNote = "The command replays a recorded call with stored text. To include an edited text or config, save it as a version, and try that."
	return p, nil
}

func (f *tryForm) command(v *visit, model string, variables map[string]string) string {
	words := []string{"replay", cmp.Or(f.Call.GetResponseId(), "CALL")}
	if f.Prompt.GetVersion() > 0 {
		words = append(words, "--prompt", f.Prompt.Name, "--prompt-version", f.Prompt.TemplateVersion)
	}
	if model != "" {
		words = append(words, "--model", model)
	}
	return v.Command(append(words, variableWords(variables)...)...)
}

func variableWords(variables map[string]string) (words []string) {
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		words = append(words, "--var", name+"="+variables[name])
	}
	return words
}

func (m editedMessage) isSystem() bool { return m.Role == "system" || m.Role == "developer" }

// instructionsOf returns the leading system messages, or else the first message.
func instructionsOf(messages []editedMessage) []editedMessage {
	end := slices.IndexFunc(messages, func(m editedMessage) bool { return !m.isSystem() })
	if end < 0 {
		return messages
	}
	return messages[:max(end, 1)]
}

// includedPrompts returns the source of the prompts that an edited text includes.
func (c *console) includedPrompts(v *visit) prompt.Source {
	return func(req *pb.PromptRequest) (*pb.Prompt, error) {
		p, err := c.prompts().GetPrompt(v.ctx, req)
		if hasStatus(err, http.StatusNotFound) {
			return nil, nil
		}
		return p, err
	}
}

// resolveDraft replaces the references in what Try sends. The editor keeps them, and so does a saved version.
func resolveDraft(draft *pb.Prompt, included prompt.Source) error {
	if err := prompt.Resolve(draft, included); err != nil {
		return badRequest("Nothing can be sent: %s.", problem(err))
	}
	return nil
}

func (f *tryForm) editMessages(v *visit, task *evaluate.Edit, included prompt.Source) (err error) {
	var request struct{ Messages json.RawMessage }
	if err := json.Unmarshal([]byte(f.Call.ChatRequest.Json), &request); err != nil {
		return err
	}
	all := v.EditedMessages(string(request.Messages))
	addPreviews(all)
	f.Instructions = instructionsOf(all)
	rest := all[len(f.Instructions):]
	question := lastQuestionIndex(rest)
	f.History = rest[:question]
	f.Turn = rest[question:]
	sent := slices.Clone(all)
	for i, m := range f.Instructions {
		if !m.isSystem() { // a reference in a user's message is only text
			continue
		}
		draft := &pb.Prompt{Name: m.Role, Text: m.Content}
		if err := resolveDraft(draft, included); err != nil {
			return err
		}
		sent[i].Content = draft.Text
	}
	task.Messages, err = encodeMessages(sent)
	return err
}

func (f *tryForm) editPrompt(v *visit, task *evaluate.Edit, included prompt.Source) (err error) {
	draft := &pb.Prompt{Name: f.Prompt.Name, Type: f.Prompt.Type, Text: v.Typed("text", f.Prompt.Text), ConfigJson: task.Config}
	if f.Prompt.Type == "chat" {
		f.Turn = v.EditedMessages(f.Prompt.Text)
		draft.Text, err = encodeMessages(f.Turn)
		if err == nil && json.Unmarshal([]byte(draft.Text), &draft.Messages) != nil {
			err = badRequest("Each message must be a JSON object.")
		}
	}
	err = cmp.Or(err, resolveDraft(draft, included))
	for _, name := range prompt.Variables(cmp.Or(draft.Text, f.Prompt.Text)) {
		f.Variables = append(f.Variables, triedVariable{Name: name})
	}
	for _, m := range f.Turn {
		if m.Role == placeholderChoice && !m.isBlank() {
			f.Variables = append(f.Variables, triedVariable{Name: strings.TrimSpace(m.Content), Value: "[]"})
		}
	}
	if len(f.Variables) > maxTriedVariables {
		f.Variables = nil
		return badRequest("This page takes at most %d variables.", maxTriedVariables)
	}
	task.Prompt = draft
	return cmp.Or(err, f.fillVariables(v, task))
}

// fillVariables gives each variable its typed or recorded value, and the task those that differ from the record.
func (f *tryForm) fillVariables(v *visit, task *evaluate.Edit) (err error) {
	var recorded map[string]json.RawMessage
	_ = json.Unmarshal([]byte(f.Call.GetVariablesJson()), &recorded) // it is empty if no value is known
	task.Variables = map[string]string{}
	for i, variable := range f.Variables {
		raw, known := recorded[variable.Name]
		if known && json.Unmarshal(raw, &variable.Value) != nil {
			variable.Value = string(raw)
		}
		field := "variable." + variable.Name
		typed := v.Typed(field, variable.Value)
		f.Variables[i].Value = typed
		if !known || asField(typed) != asField(variable.Value) {
			task.Variables[variable.Name] = typed
		}
		if !known && v.Submitted("start") && !v.Submitted(field) {
			err = badRequest("Give the new variable %q a value, and send again.", variable.Name)
		}
	}
	return err
}

// switchTab exchanges the fields of the form for those that were typed on the other tab, which the form carries as JSON.
func (v *visit) switchTab() {
	left := v.r.PostForm
	var entered url.Values
	_ = json.Unmarshal([]byte(left.Get("other_tab")), &entered) // it is empty at the first switch
	for _, name := range []string{"other_tab", "switch", tokenField} {
		left.Del(name)
	}
	v.r.PostForm = url.Values{"other_tab": {message.JSONText(left)}}
	maps.Copy(v.r.PostForm, entered)
}

func (c *console) submitTry(v *visit) error {
	if v.Submitted("switch") {
		v.switchTab()
	}
	if v.Submitted("save") {
		return submit(c.saveTried, c.planPage(c.planTry))(v)
	}
	return c.planForm(c.planTry)(v)
}

// saveTried stores the edited prompt as a version. Of a call's messages it stores only the instructions: a prompt is not erased
// with a user.
func (c *console) saveTried(v *visit) (string, error) {
	if v.Submitted("type") {
		return c.revisePrompt(v)
	}
	instructions := instructionsOf(v.typedMessages())
	text, err := encodeMessages(instructions)
	if err != nil {
		return "", err
	}
	version := &pb.Prompt{
		Name: v.trimmed("name"), Type: "chat", Text: text,
		ConfigJson: v.trimmed("config"), CommitMessage: v.field("message"),
	}
	if version.Name == "" {
		return "", badRequest("Name the prompt that gets this version.")
	}
	latest, err := c.prompts().GetPrompt(v.ctx, &pb.PromptRequest{Name: version.Name, Label: new("latest")})
	if err != nil && !hasStatus(err, http.StatusNotFound) {
		return "", err
	}
	if err := checkKeepsVariables(latest, version); err != nil {
		return "", err
	}
	version.ConfigJson = withModel(cmp.Or(version.ConfigJson, latest.GetConfigJson()), v.field("model"), c.models())
	isOneText := len(instructions) == 1 && instructions[0].Role != jsonChoice
	if latest.GetType() == "text" && isOneText {
		version.Type = "text"
		version.Text = instructions[0].Content
	}
	version, err = c.prompts().CreatePrompt(v.ctx, version)
	return promptLink(version), err
}

// checkKeepsVariables refuses recorded messages as the next version of a prompt whose variables they lack. They have one
// call's values in those places, which every later call would get. latest is nil for a new prompt.
func checkKeepsVariables(latest, next *pb.Prompt) error {
	kept := prompt.Variables(next.Text)
	for _, name := range prompt.Variables(latest.GetText()) {
		if !slices.Contains(kept, name) {
			return badRequest("Nothing was saved: the prompt %.64q has the variable {{%.80s}}, and this version would lose it. "+
				"Write it in place of this call's value, or edit the prompt itself.", next.Name, name)
		}
	}
	return nil
}
