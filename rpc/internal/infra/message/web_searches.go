package message

// This file counts the web searches that a provider runs for a call, and bills beside its tokens.

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
)

// searchCounts are the members of a usage object that count searches: at Anthropic and LiteLLM, Perplexity, and xAI.
var searchCounts = []string{"web_search_requests", "num_search_queries", "web_search_calls"}

// countsSearches reports whether a member of a usage object, at any depth, counts searches.
func countsSearches(name string) bool {
	return slices.Contains(searchCounts, name[strings.LastIndex(name, ".")+1:])
}

// WebSearchesIn returns the searches that a response body states outside its usage, or nil. OpenAI counts them, and Gemini
// lists its queries, of which it bills each distinct one.
func WebSearchesIn(body map[string]any) *int64 {
	o := object(body)
	if n, ok := number(o.object("tool_usage").object("web_search")["num_requests"]); ok && n >= 0 && n <= MaxTokens {
		return new(int64(n))
	}
	queries := map[string]bool{}
	for _, candidate := range o.objects("candidates") {
		list, _ := asList(candidate.object("groundingMetadata", "grounding_metadata").value("webSearchQueries", "web_search_queries"))
		for _, query := range list {
			if text, _ := query.(string); text != "" {
				queries[text] = true
			}
		}
	}
	if len(queries) == 0 {
		return nil
	}
	return new(int64(len(queries)))
}

// isWebSearch reports whether the call of a hosted tool searches the web, and does not only read a page.
func isWebSearch(o object, run HostedRun) bool {
	if run.Name != "web_search" || strings.HasPrefix(o.text("type"), "mcp_") {
		return false
	}
	arguments, _ := asObject(json.RawMessage(run.Arguments))
	action := cmp.Or(arguments.object("action").text("type"), arguments.text("type"))
	return action != "open_page" && !strings.HasPrefix(action, "find")
}

// billsByPrompt matches the models that bill one search for a call, however many queries it has.
var billsByPrompt = regexp.MustCompile(`(?i)gemini-[12]\.`)

// alwaysSearches matches OpenAI's search models, whose replies do not mention the search.
var alwaysSearches = regexp.MustCompile(`(?i)gpt-[\w.-]+-search\b`)

// BilledSearches returns the web searches that a call of a model pays for: those that it states, or else those in its reply
// that did not fail. stated, reply and u may be nil.
func BilledSearches(model string, stated *int64, reply *Message, u *Usage) (n int64) {
	hasAnswered := (reply != nil && reply.Size() > 0) || (u != nil && u.Completion > 0)
	if stated != nil {
		n = *stated
	} else if hasAnswered && alwaysSearches.MatchString(model) {
		n = 1
	} else if reply != nil && reply.Has(Other) {
		for _, run := range reply.HostedRuns() {
			if run.IsWebSearch && !run.Failed {
				n++
			}
		}
	}
	if n > 1 && billsByPrompt.MatchString(model) {
		return 1
	}
	return n
}

// billedInputTools are Gemini's tools whose results are billed as input.
var billedInputTools = []string{"url_context", "code_execution", "file_search"}

// SearchInput returns the input tokens that Gemini's search retrieved, which Google does not bill. toolInput is that of
// [Counts]. It is one count for all tools, so the result is 0 if the request offers a tool whose results are billed.
func SearchInput(toolInput int64, searches *int64, tools []any) int64 {
	if toolInput == 0 || searches == nil || *searches == 0 {
		return 0
	}
	for _, v := range tools {
		tool, _ := asObject(v)
		for key, value := range tool {
			if key == "type" { // the Interactions API
				key = tool.text(key)
			}
			if value != nil && slices.Contains(billedInputTools, snakeCase(key)) {
				return 0
			}
		}
	}
	return toolInput
}
