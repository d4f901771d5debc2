package console

import (
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sendField returns the visit in which a browser sends a field back, with the word "old" replaced.
func sendField(f itemField, word string) *visit {
	typed := strings.NewReplacer("\r\n", "\r\n", "\r", "\r\n", "\n", "\r\n", "\x00", "\uFFFD", "old", word).Replace
	form := url.Values{}
	for _, m := range newEditedMessages(f.Messages) {
		form.Add("role", m.Role)
		form.Add("content", typed(m.Content))
		form.Add("members", m.Members)
	}
	if f.Messages == "" {
		form.Set(f.Name, typed(f.Text))
	}
	if f.IsJSON {
		form.Set(f.Name+"_is_json", "on")
	}
	return &visit{r: &http.Request{PostForm: form}}
}

func TestEditingAnItemChangesOnlyWhatWasTyped(t *testing.T) {
	const question = `{"role":"user","content":"old <b>"}`
	for _, stored := range []string{
		`"\n old\n"`,
		`"{\"old\": 1}"`,
		`{"z":12345678901234567890,"a":[1.0,"old"]}`,
		`{"content":"old","role":"assistant"}`,
		`{"role":"assistant","tool_calls":[{"id":"old"}]}`,
		`{"messages":["old"]}`,
		`{"tools":[{"z":1,"a":2}],"messages":[` + question + `],"parameters":{"seed":12345678901234567890}}`,
		`[{"role":"system","content":"a\r\nb\rc\u0000"},` + question + `]`,
		`[{"role":"assistant","content":""},{"role":"user","content":null},{"role":"tool","content":" ","name":"f"},` + question + `]`,
		`[{"role":"assistant","content":"old","tool_calls":[{"z":1,"a":2}]},{"role":"JSON","content":"x"}]`,
		`[{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:,"}}]},` + question + `]`,
		`[` + strings.Repeat(question+",", maxEditedMessages) + question + `]`,
	} {
		f := newInputField("input", "Input", stored)
		for word, want := range map[string]string{"old": "", "new": strings.ReplaceAll(stored, "old", "new")} {
			if got, err := f.submitted(sendField(f, word)); got != want || err != nil {
				t.Errorf("%.200s with %q: got %.200s, %v", stored, word, got, err)
			}
		}
	}
}

func TestClearingATextKeepsTheToolCallsOfItsMessage(t *testing.T) {
	f := newInputField("input", "Input", `[{"role":"user","content":"old"},{"role":"assistant","content":"old","tool_calls":[{}]}]`)
	if got, err := f.submitted(sendField(f, "")); got != `[{"role":"assistant","content":"","tool_calls":[{}]}]` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestSpoolRefusesWhatItCannotHold(t *testing.T) {
	if _, err := io.CopyN(newSpool(1<<20), rand.NewChaCha8([32]byte{}), 2<<20); !hasStatus(err, http.StatusBadRequest) {
		t.Errorf("got %v, want a refusal", err)
	}
}

func TestTypedScoreFollowsItsDefinition(t *testing.T) {
	stars := &pb.ScoreDefinition{Min: new(1.0), Max: new(5.0)}
	grades := &pb.ScoreDefinition{Labels: []*pb.ScoreLabel{{Label: "1"}, {Label: "yes"}}}
	boolean := &pb.ScoreDefinition{DataType: "boolean"}
	for _, tt := range []struct {
		definition *pb.ScoreDefinition
		text       string
		want       any // nil for a refusal
	}{
		{nil, "yes", 1.0}, {nil, "False", false}, {nil, "0.5", 0.5}, {nil, "rude", "rude"}, {nil, "", nil},
		{stars, "4.5", 4.5}, {stars, "6", nil}, {stars, "yes", nil},
		{grades, "1", "1"}, {grades, "yes", "yes"}, {grades, "2", nil},
		{boolean, "true", true}, {boolean, "No", false}, {boolean, "2", nil},
	} {
		got, err := typedScore(tt.text, tt.definition)
		if got.AsInterface() != tt.want || (err != nil) != (tt.want == nil) {
			t.Errorf("%q for %v: got %v, %v", tt.text, tt.definition, got, err)
		}
	}
}
