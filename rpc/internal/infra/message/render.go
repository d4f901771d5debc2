package message

import (
	"encoding/json"
	"strings"
)

// Chat renders the message in OpenAI chat form, as decoded JSON. Content that is one text is a string. Reasoning is
// `reasoning_content`, as compatible servers have it, and a failed tool result has `is_error`.
func (m Message) Chat() map[string]any { return m.chat(false) }

// AnnotatedChat is Chat with the `title` and the `transcript` of each part, which OpenAI does not accept.
func (m Message) AnnotatedChat() map[string]any { return m.chat(true) }

func (m Message) chat(annotated bool) map[string]any {
	o := map[string]any{"role": string(m.Role), "content": m.chatContent(annotated)}
	setText(o, "name", m.Name)
	setText(o, "tool_call_id", m.ToolCallID)
	setText(o, "reasoning_content", m.join(Reasoning))
	setText(o, "refusal", m.join(Refusal))
	if m.IsError {
		o["is_error"] = true
	}
	if len(m.ToolCalls) > 0 {
		calls := make([]any, len(m.ToolCalls))
		for i, c := range m.ToolCalls {
			call := map[string]any{"type": "function", "function": map[string]any{"name": c.Name, "arguments": c.Arguments}}
			setText(call, "id", c.ID)
			calls[i] = call
		}
		o["tool_calls"] = calls
	}
	return o
}

func setText(o map[string]any, key, text string) {
	if text != "" {
		o[key] = text
	}
}

func (m Message) chatContent(annotated bool) any {
	var parts []any
	var last Part
	for _, p := range m.Parts {
		if p.Kind == Reasoning || p.Kind == Refusal {
			continue
		}
		part := p.chat()
		if annotated {
			setText(part, "title", p.Title)
			setText(part, "transcript", p.Transcript)
		}
		parts = append(parts, part)
		last = p
	}
	showsTitle := annotated && last.Title != ""
	switch {
	case len(parts) == 0 && (len(m.ToolCalls) > 0 || m.Has(Refusal)):
		return nil
	case len(parts) == 0:
		return ""
	case len(parts) == 1 && last.Kind == Text && !showsTitle:
		return last.Text
	}
	return parts
}

// Location returns the URL of a file, which may be a data URL.
func (p Part) Location() string {
	switch {
	case strings.HasPrefix(p.Data, langfuseMedia): // Langfuse's SDKs resolve it to a data URL
		return p.Data
	case p.Data != "":
		return "data:" + p.MediaType + ";base64," + p.Data
	}
	return p.URL
}

func (p Part) chat() map[string]any {
	url := p.Location()
	inner := map[string]any{}
	switch {
	case p.Kind == Other:
		var o map[string]any
		if json.Unmarshal([]byte(p.Text), &o) == nil && o != nil { // a plugin may have masked it into something else
			return o
		}
		fallthrough
	case p.Kind == Text:
		return map[string]any{"type": "text", "text": p.Text}
	case p.ShownKind() == Image && url != "":
		inner["url"] = url
		setText(inner, "detail", p.Detail)
		return map[string]any{"type": "image_url", "image_url": inner}
	case p.ShownKind() == Audio && p.Data != "":
		inner["data"] = p.Data
		setText(inner, "format", strings.TrimPrefix(p.MediaType, "audio/"))
		return map[string]any{"type": "input_audio", "input_audio": inner}
	case p.Data != "":
		inner["file_data"] = url
	default:
		setText(inner, "file_url", url)
	}
	setText(inner, "file_id", p.FileID)
	setText(inner, "filename", p.Filename)
	return map[string]any{"type": "file", "file": inner}
}
