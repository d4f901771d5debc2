package datasets

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Taskmaster reads dialogs with the annotations of Taskmaster-4:
//
//	{"conversation_id": "dlg-…", "utterances": [
//		{"speaker": …, "text": …, "annotations": [{"name", "value", "context"}, …]}, …]}
//
// The annotations of a user's utterance are the calls that the assistant made before it answered. Annotations whose
// contexts end in the same number, such as api_call_3 and api_response_3, form one call. The calls belong to the next
// response or, if there is none, to a response without text.
type Taskmaster struct{}

// Claims reports whether the head begins an item of this format.
func (Taskmaster) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	_, named := f.Text("conversation_id")
	return input.ClaimIf(named && f["utterances"] != nil)
}

// Read writes the records of the item to the builder.
func (Taskmaster) Read(it *input.Item, out *records.Builder) error {
	id, _ := it.Fields.Text("conversation_id")
	where := fmt.Sprintf("%s, dialog %s", it.Where, records.CutLong(id))
	spec := records.SessionSpec{Where: where, Metadata: records.Flatten(it.Fields.Without("utterances", "instructions"))}
	spec.ExportID = it.Fields.FirstText("conversation_id")
	if instructions, ok := it.Fields.Text("instructions"); ok {
		spec.Metadata = append(spec.Metadata, longEntry("instructions", instructions)...)
	}
	if given, ok := records.UUIDText(strings.TrimPrefix(id, "dlg-")); ok && !out.Given[given] {
		spec.ID = given
	}
	d := &dialog{Session: out.NewSession(spec), where: where}
	if jsonvalue.Elements(it.Fields["utterances"]) == nil {
		out.Problem(where, "has no utterances")
	}
	for i, raw := range jsonvalue.Elements(it.Fields["utterances"]) {
		f, err := jsonvalue.ParseFields(raw)
		if err != nil {
			out.Problem(d.at(i), "%v", err)
			continue
		}
		d.utterance(i, f)
	}
	if len(d.made) > 0 {
		d.answer(records.ResponseSpec{FinishReason: "tool_calls", Custom: []records.Pair{records.Entry("synthetic", "true")}})
	}
	return nil
}

// longEntry splits a text into metadata entries that are short enough not to be truncated: key, key.2, key.3, ….
func longEntry(key, text string) []records.Pair {
	pairs := []records.Pair{records.Entry(key, truncate.Bytes(text, records.MaxValueBytes))}
	for text = text[len(pairs[0].Value):]; text != "" && utf8.ValidString(text); text = text[len(pairs[len(pairs)-1].Value):] {
		pairs = append(pairs, records.Entry(fmt.Sprintf("%s.%d", key, len(pairs)+1),
			truncate.Bytes(text, records.MaxValueBytes)))
	}
	return pairs
}

// A dialog is a conversation of Taskmaster that is being read.
type dialog struct {
	*records.Session
	where string
	made  []*apiCall // calls that wait for the response that made them
}

// An apiCall collects the annotations that share one number.
type apiCall struct {
	number, name, request string
	response              *string
	other                 []records.Pair
}

func (d *dialog) at(place int) string { return fmt.Sprintf("%s, utterance %d", d.where, place+1) }

func (d *dialog) utterance(place int, f jsonvalue.Fields) {
	d.annotations(place, f["annotations"])
	text, ok := f.Text("text")
	if !ok {
		d.Problem(d.at(place), "has no text")
		return
	}
	custom := records.Flatten(f.Without("index", "speaker", "text", "annotations", "segments"))
	if len(jsonvalue.Elements(f["segments"])) > 0 {
		custom = append(custom, records.Entry("segments", jsonvalue.Compact(f["segments"])))
	}
	switch speaker := f.FirstText("speaker"); strings.ToLower(speaker) { // earlier sets shout
	case "user":
		d.Prompt(records.PromptSpec{Where: d.at(place), Text: text, Custom: custom})
	case "assistant":
		d.answer(records.ResponseSpec{Where: d.at(place), Text: text, Custom: custom})
	default:
		d.Problem(d.at(place), "speaker %q is unknown", records.CutLong(speaker))
	}
}

// annotations gathers the calls, in the order in which their numbers appear.
func (d *dialog) annotations(place int, raw json.RawMessage) {
	if list := jsonvalue.Elements(raw); list == nil && len(raw) > 0 && string(raw) != "null" {
		d.Problem(d.at(place), "annotations is no list")
	}
	calls := make(map[string]*apiCall)
	for i, raw := range jsonvalue.Elements(raw) {
		f, err := jsonvalue.ParseFields(raw)
		context, _ := f.Text("context")
		number := context[len(strings.TrimRight(context, "0123456789")):]
		if err != nil || number == "" {
			d.Problem(fmt.Sprintf("%s, annotation %d", d.at(place), i+1), "has no context that ends in a number")
			continue
		}
		if calls[number] == nil {
			calls[number] = &apiCall{number: number}
			d.made = append(d.made, calls[number])
		}
		calls[number].note(f)
	}
}

func (c *apiCall) note(f jsonvalue.Fields) {
	value, ok := f.Text("value")
	if !ok {
		value = jsonvalue.Compact(f["value"])
	}
	switch name := f.FirstText("name"); {
	case name == "api_call", name == "api_response" && c.name == "":
		c.name = value
	case name == "api_response" && c.name == value:
	case name == "request" && c.request == "":
		c.request = value
	case name == "response" && c.response == nil:
		c.response = &value
	default:
		c.other = append(c.other, records.Entry(name, value))
	}
}

// answer writes a response and the calls that were made for it.
func (d *dialog) answer(spec records.ResponseSpec) {
	r := d.Response(d.LastOrOpening(), spec)
	for _, made := range d.made {
		where := fmt.Sprintf("%s, call %s", d.where, made.number)
		c := d.Call(r, records.CallSpec{
			Where: where, CallID: "api_call_" + made.number, Name: made.name, Parameters: made.request, Metadata: made.other,
		})
		if c.OK && made.response != nil {
			d.Result(c, records.ResultSpec{Where: where, Text: *made.response})
		}
	}
	d.made = nil
}
