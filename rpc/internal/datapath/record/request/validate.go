package request

import (
	"cmp"
	"fmt"
	"math"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Validator keeps the first fault that it finds.
type Validator struct {
	Now time.Time
	Err error
}

func (v *Validator) fail(field, format string, args ...any) {
	if v.Err == nil {
		v.Err = graph.Invalidf(field, format, args...)
	}
}

// Text checks a length, and for UTF-8, without which a command could not be encoded.
func (v *Validator) Text(field, s string, most int) {
	if len(s) > most {
		v.fail(field, "is %d bytes, at most %d", len(s), most)
	} else if !utf8.ValidString(s) {
		v.fail(field, "is not valid UTF-8")
	}
}

// Name checks a text of at most graph.MaxNameBytes.
func (v *Validator) Name(field, s string) { v.Text(field, s, graph.MaxNameBytes) }

func (v *Validator) count(field string, n, most int) {
	if n > most {
		v.fail(field, "has %d entries, at most %d", n, most)
	}
}

// Metadata checks the number and the size of some entries.
func (v *Validator) Metadata(field string, m map[string]string) {
	v.count(field, len(m), recorded.MaxMetadataEntries)
	size := 0
	for key, value := range m {
		v.Text(field, key+value, recorded.MaxMetadataBytes)
		size += len(key) + len(value)
	}
	if size > recorded.MaxMetadataBytes {
		v.fail(field, "is %d bytes, at most %d", size, recorded.MaxMetadataBytes)
	}
	v.Err = cmp.Or(v.Err, graph.CheckMetadata(field, m))
}

func (v *Validator) times(path string, start, end time.Time) {
	for i, t := range []time.Time{start, end} {
		field := path + [...]string{"start_time", "end_time"}[i]
		if !t.IsZero() && t.Unix() < 0 {
			v.fail(field, "is before 1970")
		} else if t.After(v.Now.Add(graph.MaxAhead)) {
			v.fail(field, "is more than %v ahead of the server", graph.MaxAhead)
		}
	}
}

func (v *Validator) messages(field string, list []message.Message, most int) {
	v.count(field, len(list), most)
	for _, m := range list {
		one := Validator{}
		one.message(m)
		if one.Err != nil {
			v.Err = cmp.Or(v.Err, graph.Moved(one.Err, ".", Place(field, m)+"."))
			return
		}
	}
}

func (v *Validator) message(m message.Message) {
	role, known := message.ParseRole(string(m.Role))
	isAlias := known && role != m.Role
	if isAlias || m.Role == "" {
		v.fail(".role", "%.40q is not a role", m.Role)
	}
	v.Name(".role", string(m.Role))
	v.Name(".name", m.Name)
	v.Name(".tool_call_id", m.ToolCallID)
	v.Name(".finish_reason", m.FinishReason)
	for _, p := range m.Parts {
		if p.Size() > recorded.MaxPartBytes {
			v.fail(".content", "has a part of %d bytes, at most %d", p.Size(), recorded.MaxPartBytes)
		}
		v.Text(".content", p.Text, recorded.MaxPartBytes)
	}
	v.count(".tool_calls", len(m.ToolCalls), recorded.MaxToolCalls)
	for _, c := range m.ToolCalls {
		if c.Name == "" || m.Role != message.Assistant {
			v.fail(".tool_calls", "must have a name, and be in an assistant message")
		}
		v.Name(".tool_calls.id", c.ID)
		v.Name(".tool_calls.name", c.Name)
		v.Name(".tool_calls.handoff", c.Handoff)
		v.Text(".tool_calls.arguments", c.Arguments, recorded.MaxPartBytes)
	}
}

// Place returns the path of a message in a request.
func Place(field string, m message.Message) string { return fmt.Sprintf("%s[%d]", field, m.Index) }

// Validate returns the first fault of a call.
func (c *Call) Validate(now time.Time) error {
	v := Validator{Now: now}
	hasMessages := len(c.Input) > 0 || len(c.Output) > 0
	hasID := c.CallID != "" || c.SpanID != ""
	if !hasMessages && !hasID && c.Error == "" {
		v.fail("input", "is required in a call without output, error and call_id")
	}
	v.Text("session_key", c.SessionKey, recorded.MaxSessionKeyBytes)
	if c.SessionID != "" {
		if c.SessionKey != "" {
			v.fail("session_id", "must be empty with a session_key")
		}
		_, err := graph.CheckSessionID("session_id", c.SessionID)
		v.Err = cmp.Or(v.Err, err)
	}
	for _, f := range [][2]string{
		{"call_id", c.CallID}, {"previous_call_id", c.PreviousCallID}, {"service", c.Service}, {"trace_id", c.TraceID}, {"span_id", c.SpanID},
		{"model", c.Model}, {"finish_reason", c.FinishReason}, {"agent", c.Agent},
	} {
		v.Name(f[0], f[1])
	}
	v.count("input", c.InputLength(), recorded.MaxMessages)
	v.messages("input", c.Input, recorded.MaxMessages)
	v.messages("output", c.Output, recorded.MaxOutputs)
	for _, m := range c.Output {
		if m.Role != message.Assistant && m.Role != message.Tool {
			v.fail(Place("output", m)+".role", "is %s, must be assistant", m.Role)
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
	v.Metadata("session_metadata", c.SessionMetadata)
	v.Metadata("metadata", c.Metadata)
	v.count("memory_ids", len(c.MemoryIDs), recorded.MaxMemoryIDs)
	for _, id := range c.MemoryIDs {
		v.Text("memory_ids", id, graph.MaxIDBytes)
	}
	v.template(c.Template)
	v.labels(c.Labels)
	v.documents(c.Documents)
	v.count("tool_executions", len(c.Executions), recorded.MaxToolCalls)
	for i, e := range c.Executions {
		v.Execution(fmt.Sprintf("tool_executions[%d].", i), e)
	}
	return v.Err
}

func (v *Validator) template(t *Template) {
	if t == nil {
		return
	}
	if (t.ID == "") == (t.Text == "") && !t.NamesPrompt() {
		v.fail("template", "needs either an id or a text, or the name and the version of a prompt")
	}
	v.Text("template.id", t.ID, graph.MaxIDBytes)
	v.Name("template.name", t.Name)
	v.Name("template.version", t.Version)
	v.Text("template.text", t.Text, graph.MaxContentBytes)
	v.count("template.variables", len(t.Variables), graph.MaxTemplateVariables)
}

// Execution checks a run of a tool. path precedes the names of its fields.
func (v *Validator) Execution(path string, e *Execution) {
	needsName := e.ToolCallID == "" || e.Create
	if needsName && e.Name == "" {
		v.fail(path+"name", "or tool_call_id is required")
	}
	for _, f := range [][2]string{{"tool_call_id", e.ToolCallID}, {"name", e.Name}, {"trace_id", e.TraceID}, {"span_id", e.SpanID}} {
		v.Name(path+f[0], f[1])
	}
	v.Text(path+"arguments", e.Arguments, recorded.MaxPartBytes)
	v.Text(path+"error", e.Error, recorded.MaxPartBytes)
	if e.Result != nil {
		v.Text(path+"result", *e.Result, recorded.MaxPartBytes)
	}
	v.times(path, e.Start, e.End)
}

func (v *Validator) documents(all []*pb.Document) {
	v.count("documents", len(all), recorded.MaxDocuments)
	for i, d := range all {
		path := fmt.Sprintf("documents[%d].", i)
		if d.GetId() == "" && d.GetSource() == "" && d.GetText() == "" {
			v.fail(path+"text", "or an id or a source is required")
		}
		if score := d.GetScore(); math.IsNaN(score) || math.IsInf(score, 0) {
			v.fail(path+"score", "is not finite")
		}
		v.Text(path+"id", d.GetId(), recorded.MaxDocumentNameBytes)
		v.Text(path+"source", d.GetSource(), recorded.MaxDocumentNameBytes)
		v.Text(path+"text", d.GetText(), recorded.MaxPartBytes)
	}
}

func (v *Validator) labels(l recorded.Labels) {
	v.Name("environment", l.Environment)
	v.Name("release", l.Release)
	v.count("tags", len(l.Tags), recorded.MaxTags)
	for _, tag := range l.Tags {
		v.Name("tags", tag)
		if tag == "" {
			v.fail("tags", "has an empty tag")
		}
	}
}
