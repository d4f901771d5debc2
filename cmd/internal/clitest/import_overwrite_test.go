package clitest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
)

// A fileAnswer is what a file states about the answer to a test case.
type fileAnswer struct {
	text, model, id string
	tokens, second  int
}

func (a fileAnswer) members() string {
	members := fmt.Sprintf(`"model":%q`, a.model)
	if a.tokens > 0 {
		members += fmt.Sprintf(`,"usage":{"prompt_tokens":%d}`, a.tokens)
	}
	if a.second > 0 {
		members += fmt.Sprintf(`,"timestamp":"2025-03-01T10:00:%02dZ"`, a.second)
	}
	if a.id != "" {
		members += fmt.Sprintf(`,"id":%q`, a.id)
	}
	return members
}

// answerLayouts take the members of a conversation, the text of its answer, and the other members of that.
var answerLayouts = map[string]string{
	"list":  `{%s,"messages":[{"role":"user","content":"Sum?"},{"role":"assistant","content":%q,%s}]}` + "\n",
	"pairs": `{%s,"prompt":"Sum?","response":%q,%s}` + "\n",
	"rows":  `{%s,"role":"user","content":"Sum?"}` + "\n" + `{%[1]s,"role":"assistant","content":%q,%s}` + "\n",
}

func (a fileAnswer) file(layout, user string) string {
	return fmt.Sprintf(answerLayouts[layout], fmt.Sprintf(`"conversation_id":"case-%s","user_id":%[1]q`, user), a.text, a.members())
}

// wantAnswers compares the text, model and tokens of a user's stored answers.
func wantAnswers(t *testing.T, address, user string, want ...string) {
	t.Helper()
	var got []string
	for text := range strings.Lines(mustAt(t, address, "export", "--user", user)) {
		line, err := jsonl.Decode([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if r := line.Node.GetResponse(); r != nil {
			got = append(got, fmt.Sprintf("%s %s %d", r.Content, r.Metadata.Model, r.TokenUsage.GetTotalTokens()))
		}
	}
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("answers of %s (-want +got):\n%s", user, diff)
	}
}

func TestImportReplacesAnAnswerOnlyOnEvidence(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	layouts := slices.Sorted(maps.Keys(answerLayouts))
	for name, c := range map[string]struct {
		files []fileAnswer
		want  []string
	}{
		"models":        {[]fileAnswer{{text: "4"}, {text: "4", model: "a"}, {text: "4", model: "b"}}, []string{"4 a 0", "4 b 0"}},
		"models-one-id": {[]fileAnswer{{text: "4", model: "a", id: "m"}, {text: "42", model: "b", id: "m"}}, []string{"4 a 0", "42 b 0"}},
		"texts":         {[]fileAnswer{{text: "4", model: "a"}, {text: "5", model: "b"}}, []string{"4 a 0", "5 b 0"}},
		"times":         {[]fileAnswer{{text: "4", second: 1}, {text: "4", second: 2}}, []string{"4 unknown 0", "4 unknown 0"}},
		"ids":           {[]fileAnswer{{text: "4", id: "m"}, {text: "4", id: "n"}}, []string{"4 unknown 0", "4 unknown 0"}},
		"tokens":        {[]fileAnswer{{text: "4", id: "2", tokens: 5}, {text: "4", id: "2", tokens: 6}}, []string{"4 unknown 5", "4 unknown 6"}},
		"prefix":        {[]fileAnswer{{text: "4"}, {text: "42"}}, []string{"4 unknown 0", "42 unknown 0"}},
		"same-id":       {[]fileAnswer{{text: "4", id: "m", tokens: 5}, {text: "42", id: "m", tokens: 6}}, []string{"42 unknown 6"}},
		"same-time":     {[]fileAnswer{{text: "4", second: 1}, {text: "42", second: 1, tokens: 6}}, []string{"42 unknown 6"}},
		"completed":     {[]fileAnswer{{text: "4", model: "a"}, {text: "4", tokens: 6}}, []string{"4 a 6"}},
	} {
		for _, order := range []string{"-one-", "-other-"} {
			slices.Reverse(c.files)
			for _, a := range slices.Repeat(c.files, 2) {
				var file string
				for _, layout := range layouts {
					file += a.file(layout, name+order+layout)
				}
				importText(t, s.api, file, "--strict")
			}
			for _, layout := range layouts {
				wantAnswers(t, s.api, name+order+layout, c.want...)
			}
		}
	}
}

func TestImportContinuesEachOfTwoRunsWithOneFirstRow(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, turns := range []int{1, 2, 1, 2} {
		for _, model := range []string{"a", "b"} {
			importText(t, s.api, strings.Repeat(fileAnswer{text: "4", model: model}.file("rows", "ada"), turns), "--strict")
		}
	}
	wantOfUser(t, s.api, "ada", 2, 4)
}

func TestImportIgnoresTimesThatAreNotTheAnswers(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	for _, zone := range []string{"UTC", "Europe/Berlin"} {
		importText(t, s.api, `{"timestamp":"2025-03-01T10:00:00Z",`+chatLine("saved", "a", "b")[1:], "--strict")
		importText(t, s.api, `{"timestamp":"2025-03-01T11:00:00Z",`+chatLine("saved", "a", "b", "c", "d")[1:], "--strict")
		importText(t, s.api, strings.ReplaceAll(chatRows("zone", 0, 4), "Z", ""), "--strict", "--timezone", zone, "--column", "ts_utc=time")
	}
	wantOfUser(t, s.api, "saved", 1, 2)
	wantOfUser(t, s.api, "zone", 1, 2)
}

func TestImportKeepsDifferentResultsOfOneToolCall(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	const file = `{"thread_id":"t","user_id":"ada","messages":[{"role":"user","content":"Weather?"},
		{"role":"assistant","tool_calls":[{"id":"c","function":{"name":"look","arguments":"{}"}}]},{"role":"tool","tool_call_id":"c","content":%q}]}`
	for _, result := range []string{"rain", "sun", "snow", "rain", "sun", "snow"} {
		importText(t, s.api, fmt.Sprintf(file, result), "--strict")
	}
	wantOfUser(t, s.api, "ada", 3, 3)
}
