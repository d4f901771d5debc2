package dataset

// This file keeps the variables of an item in step with its input. A run fills a prompt from the variables, so an old
// copy of an edited question would reach the model.

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

type members = map[string]json.RawMessage

// membersOf returns nil for any value but an object.
func membersOf(text string) (all members) {
	_ = json.Unmarshal([]byte(text), &all)
	return all
}

func isSameJSON(a, b json.RawMessage) bool {
	return digestOfContent(string(a)) == digestOfContent(string(b))
}

// renewedVariables returns the variables for the new input of an item, or "" if none changes. sent has the variables of
// the put, if any. A value that it shares with an earlier version counts as not edited, because a sheet that is imported
// twice still has the old values.
func (r *reader) renewedVariables(old *pb.Node, it *pb.StoredDatasetItem, sent string) string {
	variables := cmp.Or(sent, it.Variables)
	pending := membersOf(variables)
	if len(pending) == 0 {
		return ""
	}
	template, _ := r.templateOf(r.node(it.SourceResponseId, stored.ResponseType).Node)
	after := r.readInput(template, it.Input)
	renewed := members{}
	for version := range r.history(old) {
		unedited := membersOf(version.Variables)
		maps.DeleteFunc(unedited, func(name string, value json.RawMessage) bool { return !isSameJSON(value, pending[name]) })
		maps.DeleteFunc(pending, func(name string, _ json.RawMessage) bool { return unedited[name] != nil })
		if len(unedited) > 0 && version.Input != it.Input {
			outdated := renew(renewed, unedited, r.readInput(template, version.Input), after)
			editsNone := digestOfContent(variables) == digestOfContent(version.Variables)
			if len(outdated) > 0 && editsNone && it.SourceResponseId != "" {
				r.ok(graph.Invalidf("variables", "repeat the old input in %.64q, and the new input does not show their values: "+
					"change them too, or clear them", outdated))
			}
		}
		if len(pending) == 0 {
			break
		}
	}
	if len(renewed) == 0 {
		return ""
	}
	all := membersOf(variables)
	maps.Copy(all, renewed)
	return r.encode(all)
}

// A matchedInput is the input of an item, with the values that it gives the variables of a template.
type matchedInput struct {
	messages []chatMessage
	values   members
}

func (r *reader) readInput(template *pb.Node, input string) (in matchedInput) {
	messages := membersOf(input)["messages"]
	if messages == nil {
		messages = membersOf(r.chatRequest(&pb.StoredDatasetItem{Input: input}, false).Json)["messages"]
	}
	var list []json.RawMessage
	_ = json.Unmarshal(messages, &list)        // the input need not be a conversation
	_ = json.Unmarshal(messages, &in.messages) // a member of another type stays empty
	in.values = membersOf(r.matchTemplate(template, nil, list))
	return in
}

// question returns the user's last message as a JSON string, or nil.
func (in matchedInput) question() json.RawMessage {
	for _, m := range slices.Backward(in.messages) {
		if m.Role == "user" {
			text, _ := json.Marshal(m.Content) // it takes any string
			return text
		}
	}
	return nil
}

// renew adds the new values of variables to renewed. It returns the names of those that repeat an edited message, and whose
// new value is unknown.
func renew(renewed, variables members, before, after matchedInput) (outdated []string) {
	unknown := members{}
	var replaced []string // pairs that remove the old texts of the renewed variables
	for name, value := range variables {
		was, is := before.values[name], after.values[name]
		if is == nil && isSameJSON(value, before.question()) {
			was, is = value, after.question()
		}
		if is == nil {
			unknown[name] = value
		} else if !isSameJSON(was, is) {
			renewed[name] = is
			replaced = append(replaced, valueOf(string(was)).GetStringValue(), "")
		}
	}
	edited := slices.DeleteFunc(slices.Clone(before.messages), func(m chatMessage) bool { return slices.Contains(after.messages, m) })
	withoutRenewed := strings.NewReplacer(replaced...)
	for i, m := range edited {
		edited[i].Content = messageText(withoutRenewed.Replace(string(m.Content)))
	}
	for _, name := range slices.Sorted(maps.Keys(unknown)) {
		if slices.ContainsFunc(edited, func(m chatMessage) bool { return isOutdated(unknown[name], m, after) }) {
			outdated = append(outdated, name)
		}
	}
	return outdated
}

// isOutdated reports whether the edit of a message concerns a value, which is a text or a list of messages. A value in the
// instructions stays while the new input has it, or has no instructions.
func isOutdated(value json.RawMessage, edited chatMessage, after matchedInput) bool {
	var text string
	if json.Unmarshal(value, &text) != nil {
		var history []chatMessage
		_ = json.Unmarshal(value, &history) // any other value has no messages
		return slices.Contains(history, edited)
	}
	has := func(m chatMessage) bool { return strings.Contains(string(m.Content), text) }
	if text == "" || !has(edited) {
		return false
	}
	hasRole := slices.ContainsFunc(after.messages, func(m chatMessage) bool { return m.Role == edited.Role })
	return edited.Role == "user" || hasRole && !slices.ContainsFunc(after.messages, has)
}
