package txn

import (
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
)

// Arguments are those of a tool call, in the form in which they are compared.
type Arguments struct {
	// Text is [keyed.CanonicalArguments] with every digit of large integers, which RecordCall stores as strings.
	Text    string
	members map[string]json.RawMessage
}

// Arguments parses the arguments of a tool call, once for each draft. Each run is compared with many calls.
func (d *Draft) Arguments(text string) *Arguments {
	a := d.arguments[text]
	if a == nil {
		a = &Arguments{Text: keyed.CanonicalArguments(string(textfile.QuoteLargeIntegers([]byte(text))))}
		d.arguments[text] = a
	}
	return a
}

// Members returns the arguments by name. It is empty unless they are an object.
func (a *Arguments) Members() map[string]json.RawMessage {
	if a.members == nil && json.Unmarshal([]byte(a.Text), &a.members) != nil {
		a.members = map[string]json.RawMessage{}
	}
	return a.members
}
