package otlp

// This file finds the members of input messages that no reader has taken. Like residue.go, it compares texts.

import (
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// bookkeeping has the endings of members that describe a message, and that a model does not read.
var bookkeeping = []string{
	"id", "role", "type", "kind", "status", "state", "signature", "encryptedcontent", "cachecontrol", "metadata", "provideroptions",
	"timestamp", "createdat", "finishreason", "annotations", "format", "index", "phase", "toolname",
}

// checkUnread marks an input whose messages have a text that the call lacks. rest has at least the attributes with such texts.
func (s *span) checkUnread(c *request.Call, rest object) {
	if len(c.Input) == 0 || c.Incomplete && s.unaligned {
		return
	}
	messages := map[string]any{}
	for key, v := range rest {
		if prefix, _, _ := flattenedKey(key); prefix != "" || slices.Contains(keysOf[messageList], key) {
			messages[key] = v
		}
	}
	if s.hasRawInput {
		body := decodedOnce(s.bodies, rest.value(keysOf[rawRequest]...))
		messages["the request"] = asList(firstValue(asObject(body).value("messages", "input", "contents"), body))
	}
	for _, e := range s.events {
		if eventRoles[e.name] != "" {
			messages[e.name] = append(asList(messages[e.name]), map[string]any(e.body))
		}
	}
	key := unreadMember(c, messages)
	s.unaligned = s.unaligned || key != ""
	if key != "" && !c.Incomplete {
		s.doubt("a message in " + truncate.Bytes(key, 100) + " has a member that was not read")
		c.Incomplete = true
	}
}

// unreadMember returns the first key under which an object has content that a call lacks, or "".
func unreadMember(c *request.Call, o map[string]any) string {
	if len(o) == 0 {
		return ""
	}
	held := &textSet{texts: map[string]bool{elided: true}}
	held.addCall(c)
	for _, key := range slices.Sorted(maps.Keys(o)) {
		if rest, hasText := held.prune(key, o[key], 0); hasText && isContent(key, rest) {
			return key
		}
	}
	return ""
}

// isContent reports whether a member has a text outside the bookkeeping.
func isContent(name string, v any) bool {
	isBookkeeping := func(member string) bool { return endsWith(member, bookkeeping...) }
	if slices.Contains(structural, name) || slices.ContainsFunc(strings.Split(name, "."), isBookkeeping) {
		return false
	}
	for key, member := range asObject(v) {
		if isContent(key, member) {
			return true
		}
	}
	if text, isText := v.(string); isText {
		return strings.TrimSpace(text) != "" && !isAbsent(text)
	}
	return slices.ContainsFunc(asList(v), func(item any) bool { return isContent("", item) })
}
