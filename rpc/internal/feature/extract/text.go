package extract

// This file decides which words of a prompt are the user's own.

import (
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// tag matches an opening or, with a slash in the name, a closing tag, also with its brackets escaped for JSON or HTML.
func tag(name string) string { return `(?:<|\\u003c|&lt;)` + name + `(?:\s[^>]*)?(?:>|\\u003e|&gt;)` }

const toolTags = `(?:tool[_-](?:result|response|output)s?|function[_-](?:result|response)s?|observation|system-reminder)`

// blocks match what applications put into a user's turn, in the order of removal. A block without its closing tag
// reaches to the end of the text, and a block without its opening tag begins at the start. A tool's output can contain
// the closing tag, so a tool block ends at the last closing tag.
var blocks = []*regexp.Regexp{
	regexp.MustCompile(`(?is)` + tag("recalled-context") + `.*?(?:` + tag("/recalled-context") + `|$)`),
	regexp.MustCompile(`(?is)` + tag(toolTags) + `(?:.*` + tag("/"+toolTags) + `|.*)`),
	regexp.MustCompile(`(?is)^.*` + tag("/(?:recalled-context|"+toolTags+")")),
}

// hasBlockName is a pre-filter that every text with a block passes. It is much faster than the patterns.
func hasBlockName(text []byte) bool {
	lower := strings.ToLower(string(text))
	return slices.ContainsFunc([]string{"recalled-", "tool_", "tool-", "function_", "function-", "observation", "-reminder"},
		func(name string) bool { return strings.Contains(lower, name) })
}

// wholeMessages match the messages that have no word of the user.
var wholeMessages = []*regexp.Regexp{
	// A tool result of a ReAct agent, and one whose parts were flattened into JSON text.
	regexp.MustCompile(`(?s)^\s*(?:Call id: \S+\s+)?Observation:.*`),
	regexp.MustCompile(`(?s)^\s*[\[{].*["'](?:tool_result|toolResult|function_response|functionResponse|function_call_output)["'].*`),
	// What stands for a message without text, such as [image].
	regexp.MustCompile(`^\[[a-z, ]+\]$`),
}

// ownWords returns what the user wrote in a prompt, without recalled text and tool results.
func ownWords(st *txn.Snapshot, prompt stored.Node) (string, error) {
	whole, err := stored.In(st.Graph).Text(prompt.Node, "content")
	if err != nil || strings.HasPrefix(whole, inputPrefix) {
		return "", err
	}
	text := []byte(whole)
	for _, p := range prompt.GetRecording().GetRecalled() {
		isValidRange := int(p.TextBytes) == len(text) && p.Start < p.End && p.End <= p.TextBytes
		if !p.InBlock && isValidRange {
			copy(text[p.Start:], strings.Repeat(" ", int(p.End-p.Start)))
		}
	}
	patterns := wholeMessages
	if hasBlockName(text) {
		patterns = slices.Concat(blocks, wholeMessages)
	}
	for _, pattern := range patterns {
		text = pattern.ReplaceAll(text, []byte("\n"))
	}
	n := proto.CloneOf(prompt.Node)
	n.GetPrompt().Content = strings.ToValidUTF8(string(text), "")
	return memory.OwnText(st, n)
}

// cutAt returns the offset at which to cut a text to at most limit bytes. It cuts after a line, a sentence or a word,
// if one ends in the second half of those bytes.
func cutAt(text string, limit int) int {
	if len(text) <= limit {
		return len(text)
	}
	for _, separator := range []string{"\n", ". ", "。", " "} {
		if i := strings.LastIndex(text[:limit], separator); i >= limit/2 {
			return i + len(separator)
		}
	}
	return len(truncate.Bytes(text, limit))
}

var plainQuotes = strings.NewReplacer("‘", "'", "’", "'", "“", `"`, "”", `"`)

// normalize removes the differences between two wordings of one fact: case, white space and the style of quotation marks.
func normalize(text string) string {
	return strings.Join(strings.Fields(plainQuotes.Replace(strings.ToLower(text))), " ")
}
