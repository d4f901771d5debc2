package extract

// This file reads the reply of a model.

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// An answer is the reply to a model call.
type answer struct {
	text, finishReason string
	// usage is nil if the endpoint reported none.
	usage *message.Usage
	// warnings say how the request was changed for the model.
	warnings []string
}

func (a answer) tokens() int64 {
	if a.usage == nil {
		return 0
	}
	return int64(a.usage.Prompt) + int64(a.usage.Completion)
}

const reasoningTag = `(?:think|thinking|thought|reasoning)[>\]]`

var (
	// The opening tag may be part of the prompt template, and the closing one cut off.
	leadingReasoning = regexp.MustCompile(`(?is)^.*?[<\[]/` + reasoningTag + `|^\s*[<\[]` + reasoningTag + `.*`)
	factsMember      = regexp.MustCompile(`"facts"\s*:\s*\[`)
)

// withoutReasoning returns the last list of facts after any reasoning, as JSON, or else the text that remains. Reasoning is
// not recorded, because it may quote the memories of other sessions.
func (a answer) withoutReasoning() string {
	if _, err := parseFacts(a.text); err == nil {
		return a.text
	}
	text := leadingReasoning.ReplaceAllString(a.text, "")
	found := factsMember.FindAllStringIndex(text, -1)
	if found == nil || a.finishReason == "length" { // then the last list may be a draft
		return text
	}
	var list json.RawMessage
	if json.NewDecoder(strings.NewReader(text[found[len(found)-1][1]-1:])).Decode(&list) != nil {
		return text
	}
	return `{"facts":` + string(list) + "}"
}

// A fact is what the model proposes.
type fact struct {
	Text, Quote, Supersedes string
	Pinned                  bool
}

var errInvalidOutput = errors.New("the model's output is not the JSON that was asked for")

// parseFacts reads an answer. Endpoints that ignore the schema often put the JSON into a code block.
func parseFacts(text string) ([]fact, error) {
	text = strings.TrimPrefix(strings.Trim(strings.TrimSpace(text), "`"), "json")
	var output struct{ Facts []fact }
	if json.Unmarshal([]byte(text), &output) != nil || output.Facts == nil {
		return nil, errInvalidOutput
	}
	if len(output.Facts) > maxFacts {
		return nil, fmt.Errorf("%w: it has %d facts, at most %d", errInvalidOutput, len(output.Facts), maxFacts)
	}
	return output.Facts, nil
}
