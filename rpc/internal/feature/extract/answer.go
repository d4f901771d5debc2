package extract

// This file reads the reply of a model.

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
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

// isCutOff reports whether an answer is invalid because it has reached the limit of the output or of the context.
func (a answer) isCutOff(err error) bool {
	return errors.Is(err, errInvalidOutput) && a.finishReason == "length"
}

var (
	factsMember = regexp.MustCompile(`"facts"\s*:\s*\[`)
	outputStart = regexp.MustCompile(`\{\s*"(?:facts|forget)"\s*:`)
)

// withoutReasoning returns the text of an answer without the model's reasoning. If the rest contains JSON outputs, it
// returns only the last. Reasoning is not recorded, because it may quote the memories of other sessions.
func (a answer) withoutReasoning() string {
	if _, err := parseOutput(a.text); err == nil {
		return a.text
	}
	text := chat.WithoutReasoning(a.text)
	found := factsMember.FindAllStringIndex(text, -1)
	if found == nil || a.finishReason == "length" { // then the last list may be a draft
		return text
	}
	listStart := found[len(found)-1][1] - 1 // the last match ends with the list's opening bracket
	var list json.RawMessage
	if json.NewDecoder(strings.NewReader(text[listStart:])).Decode(&list) != nil {
		return text
	}
	return `{"facts":` + string(list) + forgetMember(text) + "}"
}

// forgetMember returns the member "forget" of the last output in a text, after a comma, or "".
func forgetMember(text string) string {
	found := outputStart.FindAllStringIndex(text, -1)
	if found == nil {
		return ""
	}
	var last struct{ Forget json.RawMessage }
	err := json.NewDecoder(strings.NewReader(text[found[len(found)-1][0]:])).Decode(&last)
	if err != nil || last.Forget == nil {
		return ""
	}
	return `,"forget":` + string(last.Forget)
}

// A fact is what the model proposes.
type fact struct {
	Text, Quote string
	Supersedes  memoryID
	Pinned      bool
	// Cues is a string and Basic a boolean. A value of another type is ignored, so that the fact stays usable.
	Cues, Basic any
	// Until is the last day of a fact that is limited in time. It may have any type too.
	Until any
}

// A memoryID is the id of a memory in an answer. A value that is not a string becomes an unknown id, so that the other
// facts stay usable.
type memoryID string

func (id *memoryID) UnmarshalJSON(value []byte) error {
	if json.Unmarshal(value, (*string)(id)) != nil {
		*id = memoryID(value)
	}
	return nil
}

// A forgetRequest is a user's request to forget, as the model reports it.
type forgetRequest struct {
	Quote, Statement string
	MemoryID         string `json:"memory_id"`
	// partID is set if the model has named one part of a JSON memory.
	partID string
}

// An output is the content of a valid answer, whose facts are never nil.
type output struct {
	facts    []fact
	requests []forgetRequest
	// shown has the ids of the memories that the model saw.
	shown []string
}

var errInvalidOutput = errors.New("the model's output is not the JSON that was asked for")

// parseOutput reads an answer. Endpoints that ignore the schema often put the JSON into a code block.
func parseOutput(text string) (output, error) {
	text = strings.TrimPrefix(strings.Trim(strings.TrimSpace(text), "`"), "json")
	var lists struct {
		Facts  []fact
		Forget []forgetRequest
	}
	if json.Unmarshal([]byte(text), &lists) != nil || lists.Facts == nil {
		return output{}, errInvalidOutput
	}
	if len(lists.Facts) > maxFacts {
		return output{}, fmt.Errorf("%w: it has %d facts, at most %d", errInvalidOutput, len(lists.Facts), maxFacts)
	}
	if len(lists.Forget) > maxFacts {
		return output{}, fmt.Errorf("%w: it has %d requests to forget, at most %d", errInvalidOutput, len(lists.Forget), maxFacts)
	}
	for i := range lists.Forget {
		request := &lists.Forget[i]
		request.MemoryID, request.partID, _ = strings.Cut(request.MemoryID, partSeparator)
	}
	return output{facts: lists.Facts, requests: lists.Forget}, nil
}
