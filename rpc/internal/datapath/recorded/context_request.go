package recorded

// This file returns a context as a request that can be sent again.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// OrderedSettings is [Context.Settings] as JSON text in the order sent.
func (c *Context) OrderedSettings() (tools, parameters Setting) {
	call := stored.Call(c.Response)
	return c.setting(call.GetToolsEntryId(), call.GetToolsOrder()), c.setting(call.GetParametersEntryId(), call.GetParametersOrder())
}

// maxRepeatedBytes bounds the settings that a reply has a second time, so that it still fits a gRPC client.
const maxRepeatedBytes = 512 << 10

// A Setting is the tool definitions or the parameters of a call.
type Setting struct {
	// JSON is nil if the call had none, or if they are lost.
	JSON json.RawMessage
	// reordered is empty if JSON is the stored text, or too large.
	reordered     string
	changed, lost bool
}

func (c *Context) setting(entryID string, order message.Order) Setting {
	if entryID == "" {
		return Setting{}
	}
	e := stored.Entry(c.Node(entryID))
	it := shownItem(c.Cache, e)
	sorted := exactJSON(it.Text())
	if !json.Valid(sorted) {
		return Setting{lost: true}
	}
	if len(order) == 0 {
		order = e.GetOrder()
	}
	s := Setting{JSON: order.Apply(sorted), changed: it.Changed}
	if len(sorted) <= maxRepeatedBytes && !slices.Equal(s.JSON, sorted) {
		s.reordered = string(s.JSON)
	}
	return s
}

// missing returns the names of what may have shaped the answer and was not recorded.
func (c *Context) missing() []string {
	names := slices.Clone(stored.Call(c.Response).GetOmitted())
	for _, e := range c.entries {
		names = append(names, e.GetOmitted()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listWarning returns one warning that lists some names, or nil if there are no names.
func listWarning(reason, what string, names []string) []*pb.Warning {
	const maxListBytes = 2048
	if len(names) == 0 {
		return nil
	}
	return []*pb.Warning{{Reason: reason, Message: what + ": " + truncate.Bytes(strings.Join(names, ", "), maxListBytes)}}
}

func missingWarning(names []string) []*pb.Warning {
	return listWarning("missing", "the request had more than was recorded", names)
}

// ChatRequest translates a request. tools and parameters are JSON text or nil, and add to those of r.
func ChatRequest(r message.Request, tools, parameters []byte, complete bool) *pb.ChatRequest {
	for tool := range rawjson.Elements(tools) {
		r.Tools = append(r.Tools, rawjson.Value(tool))
	}
	if r.Parameters == nil {
		r.Parameters = map[string]any{}
	}
	for name, value := range rawjson.Members(parameters) {
		r.Parameters[name] = rawjson.Value(value)
	}
	body, dropped, err := r.Chat()
	if err != nil {
		return &pb.ChatRequest{Refusal: err.Error()}
	}
	warnings := append(missingWarning(r.Omitted), listWarning("dropped", "left out of the OpenAI chat request", dropped)...)
	if !complete {
		warnings = append(warnings, &pb.Warning{Reason: "incomplete", Message: "the whole input of the call was not recorded"})
	}
	return &pb.ChatRequest{Json: body, Warnings: warnings}
}

// InlineUploads replaces each reference to an upload with the file, because no model knows such a reference. It returns
// the reason if the messages then cannot be sent.
func InlineUploads(v graph.View, messages []message.Message) (refusal string, err error) {
	size := 0
	for i := range messages {
		m := &messages[i]
		m.Parts = slices.Clone(m.Parts)
		for j, p := range m.Parts {
			if p.UploadID() == "" || m.Role != message.User { // a chat request drops the files of other roles
				continue
			}
			m.Parts[j], err = p.Inline(Uploads(v))
			size += len(m.Parts[j].Data)
			switch {
			case errors.Is(err, message.ErrNoFile):
				return fmt.Sprintf("a file of message %d was never uploaded, or has been deleted", i+1), nil
			case err != nil:
				return "", err
			case size > graph.MaxContextBytes:
				return "its files exceed 64 MiB", nil
			}
		}
	}
	return "", nil
}

// input returns the items of the context, or its first ones if they exceed the size of a reply, and their messages.
func (c *Context) input() (items []Item, messages []message.Message) {
	for size := 0; len(items) < c.Len() && size <= graph.MaxContextBytes; {
		it, _ := c.Item(len(items)) // the context keeps the error
		items = append(items, it)
		messages = append(messages, it.Message)
		size += it.Size()
	}
	return items, messages
}

// addChatRequest adds the request and its sources to a reply that has the documents.
func (c *Context) addChatRequest(reply *pb.GetContextResponse, without []string) error {
	items, messages := c.input()
	if len(items) < c.Len() {
		reply.ChatRequest = &pb.ChatRequest{Refusal: "its input exceeds 64 MiB"}
		return c.Err
	}
	sources := c.sources(items, reply.Documents)
	reply.Sources = sources.list
	if err := sources.remove(messages, without); err != nil {
		return err
	}
	r := message.Request{Model: cmp.Or(reply.RequestedModel, reply.Model), Omitted: c.missing()}
	var masked, deleted []string
	note := func(name string, changed, lost bool) {
		if lost {
			deleted = append(deleted, name)
		} else if changed {
			masked = append(masked, name)
		}
	}
	called := map[string]bool{}
	for i, it := range items {
		lost := it.Deleted || it.Refused
		note(fmt.Sprint("message ", i+1), it.Changed, lost)
		for _, call := range it.ToolCalls {
			called[call.ID] = true
		}
		followsUser := i > 0 && items[i-1].Role == message.User && items[i-1].NodeID != ""
		joinsPrevious := it.appended && followsUser
		if joinsPrevious {
			last := len(r.Messages) - 1
			r.Messages[last] = withBlock(r.Messages[last], messages[i].Text())
		} else if !lost || it.Role == message.Tool && called[it.ToolCallID] { // every tool call needs a result
			r.Messages = append(r.Messages, messages[i])
		}
	}
	if refusal, err := InlineUploads(c.View, r.Messages); refusal != "" || err != nil {
		reply.ChatRequest = &pb.ChatRequest{Refusal: refusal}
		return cmp.Or(err, c.Err)
	}
	tools, parameters := c.OrderedSettings()
	output, _ := c.Output() // the context keeps the error
	hasTools := tools.JSON != nil || bytes.Contains(parameters.JSON, []byte(`"tools":`))
	usedTools := len(output.ToolCalls) > 0 || len(called) > 0 && reply.SpanId != ""
	if usedTools && !hasTools { // many instrumentations do not report them
		r.Omitted = append(r.Omitted, "tool definitions")
	}
	note("tools", tools.changed, tools.lost)
	note("parameters", parameters.changed, parameters.lost)
	reply.ChatRequest = ChatRequest(r, tools.JSON, parameters.JSON, c.Complete)
	reply.ChatRequest.Warnings = slices.Concat(reply.ChatRequest.Warnings,
		listWarning("masked", "masked or changed since the model saw it", masked), listWarning("deleted", "deleted or refused, and left out", deleted))
	return c.Err
}
