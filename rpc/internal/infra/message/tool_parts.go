package message

// This file recognizes tool calls and results in the parts of frameworks, which each spell them in their own way.

import "regexp"

var (
	callName   = regexp.MustCompile(`(?i)^(tool|function)[_-]?(call|use|request)[_-]?(content|part|block)?$`)
	resultName = regexp.MustCompile(`(?i)^(tool|function)[_-]?(call|execution)?[_-]?(result|response|return|output)[_-]?(content|part|block)?$`)
)

// The members of a tool call or result.
var (
	toolNameMembers = []string{"name", "toolName", "tool_name"}
	argumentMembers = []string{"arguments", "input", "args"}
	valueMembers    = []string{"content", "output", "response", "result"}
)

// partNamed returns a part whose type matches a name, or else its only member if that matches, or nil.
func partNamed(o object, name *regexp.Regexp) object {
	if o["text"] != nil {
		return nil
	}
	if name.MatchString(o.text("type", "kind", "part_kind")) {
		return o
	}
	hasOneMember := len(o) == 1 || len(o) == 2 && o["metadata"] != nil
	for key := range o {
		if hasOneMember && name.MatchString(key) {
			return o.object(key)
		}
	}
	return nil
}

// frameworkCall returns the tool call that a part is or wraps, or nil.
func frameworkCall(o object) object {
	if call := partNamed(o, callName); call.text(toolNameMembers...) != "" && call.value(argumentMembers...) != nil {
		return call
	}
	return nil
}

// frameworkResult returns the tool result that a part is or wraps, or nil.
func frameworkResult(o object) object {
	if result := partNamed(o, resultName); result.value(valueMembers...) != nil {
		return result
	}
	return nil
}
