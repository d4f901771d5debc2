package message

import (
	"maps"
	"slices"
	"strings"
)

func isInteractionEvent(v any) bool {
	o, _ := asObject(v)
	subject, _, _ := strings.Cut(o.text("event_type"), ".")
	switch subject {
	case "interaction":
		return o.value("interaction", "interaction_id") != nil
	case "step":
		return o["index"] != nil
	}
	return false
}

// assembleInteraction joins the events of Gemini's Interactions API into the body that it returns without streaming.
func assembleInteraction(events []any) object {
	body := object{}
	steps := map[float64]*streamedStep{}
	var failure any
	for _, v := range events {
		o, _ := asObject(v)
		maps.Copy(body, o.object("interaction"))
		for _, from := range []object{o.object("metadata"), o} {
			if usage := from.value("usage", "total_usage"); usage != nil {
				body["usage"] = usage
			}
		}
		index, _ := number(o["index"])
		switch {
		case o["error"] != nil:
			failure = o["error"]
		case o["status"] != nil:
			body["status"] = o["status"]
		case o.object("step") != nil:
			steps[index] = &streamedStep{members: maps.Clone(o.object("step"))}
		case steps[index] != nil:
			steps[index].add(o.object("delta"))
		}
	}
	if failure != nil {
		body["status"] = "failed"
		body["error"] = failure
	}
	if len(steps) > 0 {
		var list []any
		for _, index := range slices.Sorted(maps.Keys(steps)) {
			list = append(list, steps[index].whole())
		}
		body["steps"] = list
	}
	return body
}

type streamedStep struct {
	members   object
	parts     []object
	arguments strings.Builder
}

func (s *streamedStep) add(delta object) {
	switch kind := delta.text("type"); {
	case slices.Contains(contentTypes, kind):
		s.parts = append(s.parts, delta)
	case kind == "thought_summary":
		s.parts = append(s.parts, delta.object("content"))
	case kind == "thought_signature":
		s.members["signature"] = delta["signature"]
	case kind == "arguments_delta":
		s.arguments.WriteString(delta.text("arguments"))
	case kind == s.members.text("type"):
		maps.Copy(s.members, delta)
	}
}

func (s *streamedStep) whole() map[string]any {
	key := "content"
	if s.members["type"] == "thought" {
		key = "summary"
	}
	if len(s.parts) > 0 {
		s.members[key] = joinTextParts(append(s.members.objects(key), s.parts...))
	}
	if s.arguments.Len() > 0 {
		s.members["arguments"] = s.arguments.String()
	}
	return s.members
}

// joinTextParts makes one part of adjacent fragments of text.
func joinTextParts(parts []object) (joined []any) {
	var text strings.Builder
	for i, part := range parts {
		if part["type"] != "text" {
			joined = append(joined, map[string]any(part))
			continue
		}
		text.WriteString(part.text("text"))
		if i == len(parts)-1 || parts[i+1]["type"] != "text" {
			joined = append(joined, map[string]any{"type": "text", "text": text.String()})
			text.Reset()
		}
	}
	return joined
}
