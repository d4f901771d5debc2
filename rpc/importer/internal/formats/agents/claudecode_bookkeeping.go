package agents

// This file recognizes the lines that Claude Code writes for itself. Most of its releases add a type.

import (
	"slices"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// requestCopy is the type of the lines that repeat the messages of a request, with Claude Code's reminders added.
const requestCopy = "api-request-blob"

// bookkeepingTypes are known to be no messages, whatever text they have: notices, titles, the state for resuming, and
// copies of requests and tool calls.
var bookkeepingTypes = []string{
	"system", "file-history-snapshot", "progress", "queue-operation", "attachment", "last-prompt", "permission-mode", "mode",
	"custom-title", "ai-title", "agent-name", "agent-color", "agent-setting", "tag", "pr-link", "worktree-state",
	"api-request", "api-request-shape", requestCopy, "call-started",
}

// IsClaudeBookkeeping reports whether a line of Claude Code's log is no part of the conversation. A line of an unknown
// type qualifies if it has no place in the tree of messages, no member for content, and no text beyond single ASCII words.
func IsClaudeBookkeeping(line *input.Item) bool {
	f := line.Fields
	if slices.Contains(bookkeepingTypes, f.FirstText("type")) {
		return true
	}
	if f.Present("uuid") || slices.ContainsFunc(contentKeys, f.Filled) {
		return false
	}
	isOfProse := func(r rune) bool { return unicode.IsSpace(r) || r > unicode.MaxASCII }
	for text := range rawjson.Strings(line.Raw) {
		if strings.ContainsFunc(text, isOfProse) {
			return false
		}
	}
	return true
}

// contentKeys are the members that may hold a message of a single word.
var contentKeys = slices.Concat(conversation.ContentKeys, conversation.AnswerKeys, conversation.PromptKeys, conversation.ListKeys)
