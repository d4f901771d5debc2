package conversation

// This file finds the labels, the parameters and the tool definitions of an answer in a chat.

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// value returns a member of an answer, or else of its prompt or its chat. It may also be in their "metadata".
func (c *callChain) value(t *records.Turn, key string) string {
	for _, m := range [...]map[string]string{t.Response.Metadata.Custom, t.Prompt.Metadata.Custom, c.Session.Metadata} {
		found := cmp.Or(m[key], m["metadata."+key])
		if found == "" && m["metadata"] != "" {
			found = jsonvalue.FieldsIn(m["metadata"]).Value(key)
		}
		if found != "" {
			return found
		}
	}
	return ""
}

// label gives a call its environment, release, service, agent and tags.
func (c *callChain) label(call *pb.RecordCallRequest, t *records.Turn) {
	name := func(text string) string { return truncate.Bytes(strings.TrimSpace(text), graph.MaxNameBytes) }
	call.Environment = name(c.value(t, "environment"))
	call.Release = name(c.value(t, "release"))
	call.Service = name(c.value(t, "service"))
	call.Agent = cmp.Or(t.Agent, name(c.value(t, "agent")))
	text := c.value(t, "tags")
	if text == "" {
		return
	}
	var tags []string
	if json.Unmarshal([]byte(text), &tags) != nil && !strings.ContainsAny(text, "[{") {
		tags = strings.Split(text, ",")
	}
	for _, tag := range tags[:min(len(tags), recorded.MaxTags)] {
		if name(tag) != "" {
			call.Tags = append(call.Tags, name(tag))
		}
	}
}

// setSettings gives a call the tools and the parameters of its chat, and those of its own. A file that has only the names of
// its tools gives definitions with only a name.
func (c *callChain) setSettings(call *pb.RecordCallRequest, t *records.Turn) {
	call.Tools = c.settings.Tools
	call.OrderJson = c.settings.OrderJson
	if len(call.Tools.GetValues()) == 0 && len(t.Sampling.Tools) > 0 {
		var tools []any
		for _, name := range t.Sampling.Tools {
			tools = append(tools, map[string]any{"type": "function", "function": map[string]any{"name": strings.ToValidUTF8(name, "\uFFFD")}})
		}
		call.Tools, _ = structpb.NewList(tools) // valid strings always convert
	}
	parameters := map[string]*structpb.Value{}
	maps.Copy(parameters, c.settings.Parameters.GetFields())
	if len(parameters) == 0 && t.Sampling.Temperature != nil {
		parameters["temperature"] = structpb.NewNumberValue(*t.Sampling.Temperature)
	}
	if len(c.settings.Parameters.GetFields()) == 0 && t.Sampling.MaxTokens > 0 {
		parameters["max_tokens"] = structpb.NewNumberValue(float64(t.Sampling.MaxTokens))
	}
	for _, key := range []string{"temperature", "top_p", "max_tokens"} {
		var number float64
		if text := c.value(t, key); text != "" && text != "null" && json.Unmarshal([]byte(text), &number) == nil {
			parameters[key] = structpb.NewNumberValue(number)
		}
	}
	if len(parameters) > 0 {
		call.Parameters = &structpb.Struct{Fields: parameters}
	}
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
