package record

import (
	"cmp"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A validator keeps the first fault that it finds.
type validator struct {
	now time.Time
	err error
}

func (v *validator) fail(field, format string, args ...any) {
	if v.err == nil {
		v.err = graph.Invalidf(field, format, args...)
	}
}

// text also checks for UTF-8, without which a command could not be encoded.
func (v *validator) text(field, s string, most int) {
	if len(s) > most {
		v.fail(field, "is %d bytes, at most %d", len(s), most)
	} else if !utf8.ValidString(s) {
		v.fail(field, "is not valid UTF-8")
	}
}

func (v *validator) name(field, s string) { v.text(field, s, graph.MaxNameBytes) }

func (v *validator) count(field string, n, most int) {
	if n > most {
		v.fail(field, "has %d entries, at most %d", n, most)
	}
}

func (v *validator) metadata(field string, m map[string]string) {
	v.count(field, len(m), recorded.MaxMetadataEntries)
	size := 0
	for key, value := range m {
		v.text(field, key+value, recorded.MaxMetadataBytes)
		size += len(key) + len(value)
	}
	if size > recorded.MaxMetadataBytes {
		v.fail(field, "is %d bytes, at most %d", size, recorded.MaxMetadataBytes)
	}
	v.err = cmp.Or(v.err, graph.CheckMetadata(field, m))
}

func (v *validator) times(path string, start, end time.Time) {
	for i, t := range []time.Time{start, end} {
		field := path + [...]string{"start_time", "end_time"}[i]
		if !t.IsZero() && t.Unix() < 0 {
			v.fail(field, "is before 1970")
		} else if t.After(v.now.Add(graph.MaxAhead)) {
			v.fail(field, "is more than %v ahead of the server", graph.MaxAhead)
		}
	}
}

func (v *validator) messages(field string, list []message.Message, most int) {
	v.count(field, len(list), most)
	for _, m := range list {
		one := validator{}
		one.message(m)
		if one.err != nil {
			v.err = cmp.Or(v.err, graph.Moved(one.err, ".", place(field, m)+"."))
			return
		}
	}
}

func (v *validator) message(m message.Message) {
	if role, known := message.ParseRole(string(m.Role)); known && role != m.Role || m.Role == "" {
		v.fail(".role", "%.40q is not a role", m.Role)
	}
	v.name(".role", string(m.Role))
	v.name(".name", m.Name)
	v.name(".tool_call_id", m.ToolCallID)
	v.name(".finish_reason", m.FinishReason)
	for _, p := range m.Parts {
		if p.Size() > recorded.MaxPartBytes {
			v.fail(".content", "has a part of %d bytes, at most %d", p.Size(), recorded.MaxPartBytes)
		}
		v.text(".content", p.Text, recorded.MaxPartBytes)
	}
	v.count(".tool_calls", len(m.ToolCalls), recorded.MaxToolCalls)
	for _, c := range m.ToolCalls {
		if c.Name == "" || m.Role != message.Assistant {
			v.fail(".tool_calls", "must have a name, and be in an assistant message")
		}
		v.name(".tool_calls.id", c.ID)
		v.name(".tool_calls.name", c.Name)
		v.name(".tool_calls.handoff", c.Handoff)
		v.text(".tool_calls.arguments", c.Arguments, recorded.MaxPartBytes)
	}
}

// place returns the path of a message in a request.
func place(field string, m message.Message) string { return fmt.Sprintf("%s[%d]", field, m.Index) }

func (c *Call) validate(now time.Time) error {
	v := validator{now: now}
	if len(c.Input)+len(c.Output) == 0 && c.Error+c.CallID+c.SpanID == "" {
		v.fail("input", "is required in a call without output, error and call_id")
	}
	v.text("session_key", c.SessionKey, recorded.MaxSessionKeyBytes)
	if c.SessionID != "" {
		if c.SessionKey != "" {
			v.fail("session_id", "must be empty with a session_key")
		}
		_, err := graph.CheckSessionID("session_id", c.SessionID)
		v.err = cmp.Or(v.err, err)
	}
	for _, f := range [][2]string{
		{"call_id", c.CallID}, {"previous_call_id", c.PreviousCallID}, {"service", c.Service}, {"trace_id", c.TraceID}, {"span_id", c.SpanID},
		{"model", c.Model}, {"finish_reason", c.FinishReason}, {"agent", c.Agent},
	} {
		v.name(f[0], f[1])
	}
	v.count("input", c.inputLength(), recorded.MaxMessages)
	v.messages("input", c.Input, recorded.MaxMessages)
	v.messages("output", c.Output, recorded.MaxOutputs)
	for _, m := range c.Output {
		if m.Role != message.Assistant && m.Role != message.Tool {
			v.fail(place("output", m)+".role", "is %s, must be assistant", m.Role)
		}
	}
	if u := c.Usage; u != nil {
		counts := [...]int64{u.Completion, u.Cached, u.CacheCreation, u.Reasoning, u.Prompt}
		for _, n := range counts {
			if n < 0 || n > math.MaxInt64/2 {
				v.fail("usage", "has the count %d", n)
			}
		}
	}
	v.times("", c.Start, c.End)
	v.metadata("session_metadata", c.SessionMetadata)
	v.metadata("metadata", c.Metadata)
	v.count("memory_ids", len(c.MemoryIDs), recorded.MaxMemoryIDs)
	for _, id := range c.MemoryIDs {
		v.text("memory_ids", id, graph.MaxIDBytes)
	}
	v.template(c.Template)
	v.labels(c.Labels)
	v.documents(c.Documents)
	v.count("tool_executions", len(c.Executions), recorded.MaxToolCalls)
	for i, e := range c.Executions {
		v.execution(fmt.Sprintf("tool_executions[%d].", i), e)
	}
	return v.err
}

func (v *validator) template(t *Template) {
	if t == nil {
		return
	}
	if (t.ID == "") == (t.Text == "") && !t.namesPrompt() {
		v.fail("template", "needs either an id or a text, or the name and the version of a prompt")
	}
	v.text("template.id", t.ID, graph.MaxIDBytes)
	v.name("template.name", t.Name)
	v.name("template.version", t.Version)
	v.text("template.text", t.Text, graph.MaxContentBytes)
	v.count("template.variables", len(t.Variables), graph.MaxTemplateVariables)
}

func (v *validator) execution(path string, e *Execution) {
	if e.ToolCallID+e.Name == "" || e.Create && e.Name == "" {
		v.fail(path+"name", "or tool_call_id is required")
	}
	for _, f := range [][2]string{{"tool_call_id", e.ToolCallID}, {"name", e.Name}, {"trace_id", e.TraceID}, {"span_id", e.SpanID}} {
		v.name(path+f[0], f[1])
	}
	v.text(path+"arguments", e.Arguments, recorded.MaxPartBytes)
	v.text(path+"error", e.Error, recorded.MaxPartBytes)
	if e.Result != nil {
		v.text(path+"result", *e.Result, recorded.MaxPartBytes)
	}
	v.times(path, e.Start, e.End)
}
