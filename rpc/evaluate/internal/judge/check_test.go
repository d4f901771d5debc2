package judge

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newCheck(conditions string, definition *pb.ScoreDefinition) (*Judge, error) {
	return newJudge(&pb.Prompt{Name: "c", Text: "{{check}}", ConfigJson: `{"check": ` + conditions + `}`}, definition)
}

func TestACheckPassesOnlyWhatMeetsAllConditions(t *testing.T) {
	const order = `{"json_schema": {"$id": "https://example.com/order", "required": ["id"], "$defs": {"a/b": {"anyOf": [{"type": "integer"}]}},
		"properties": {"id": {"$ref": "#/$defs/a~1b/anyOf/0"}, "$ref": {"type": "string"}}}}`
	for _, c := range []struct{ conditions, answer, reason string }{
		{`{"max_length": 3}`, "日本語", ""},
		{`{"max_length": 3}`, "four", "has 4 characters, at most 3"},
		{`{"matches": "(?i)order \\d+"}`, "Your Order 12.", ""},
		{`{"matches": "^a$"}`, "a\nb", "does not match ^a$"},
		{`{"not_matches": "sk-\\w+"}`, "No key.", ""},
		{`{"not_matches": "sk-\\w+", "max_length": 99}`, "It is sk-secret.", `matches sk-\w+`},
		{`{"json_schema": {}}`, " [1]\n", ""},
		{`{"json_schema": {}}`, "", "The answer is not JSON: it is empty."},
		{`{"json_schema": {}}`, "```json\n{}\n```", "is not JSON"},
		{`{"json_schema": {}}`, "{} {}", "is not JSON"},
		{`{"json_schema": {"x-owner": "qa", "title": "T", "additionalProperties": false, "default": {"typo": 1}}}`, "{}", ""},
		{order, `{"id": 7}`, ""},
		{order, `{"id": 7.5}`, `does not satisfy the schema: "type" fails at /properties/id -> /$defs/a~1b/anyOf/0`},
		{order, `{"id": "` + strings.Repeat("é", 5000) + `"}`, "does not satisfy the schema"},
		{order, `{"secret": 1}`, `"required" fails at the top level: missing properties: ["id"]`},
		{order, `{"id": {"secret": "validating /secret: "}}`, `"type" fails at /properties/id`},
		{`{"json_schema": {"items": {"properties": {"a": {"enum": [1]}}}}}`, `[{"a": "secret"}]`, `"enum" fails at /items/properties/a`},
		{`{"json_schema": {"additionalProperties": false}}`, `{"secret": 1}`, `"additionalProperties" fails at the top level`},
		{`{"json_schema": {"propertyNames": {"maxLength": 1}}}`, `{"secret": 1}`, `"maxLength" fails at /propertyNames`},
		{`{"json_schema": {"anyOf": [{"const": 1}, {"pattern": "x"}]}}`, `"secret"`, `"anyOf" fails at the top level`},
		{`{"json_schema": {}}`, `[1, secret]`, "is not JSON: it has a syntax error near byte "},
		{`{"json_schema": {}}`, `1e999`, "is not JSON: a number is out of range."},
		{`{"json_schema": {"minimum": 0}}`, `1e-99999999`, ""},
		{`{"json_schema": {}}`, ``, "is not JSON"},
		{`{"json_schema": {"not": {"type": "string"}}}`, `"secret"`, `"not" fails at the top level`},
		{`{"json_schema": {"properties": {"é": false}}}`, `{"é": "secret"}`, `"false" fails at /properties/é`},
		{`{"json_schema": {"items": {"$ref": "#"}, "type": "array"}}`, `[[["secret"]]]`, `"type" fails at /items`},
		{`{"json_schema": {"allOf": [{"properties": {"a": {"const": 1}}}], "unevaluatedProperties": false}}`, `{"a": 1}`, ""},
		{`{"json_schema": {"allOf": [{"properties": {"a": {}}}], "unevaluatedProperties": false}}`, `{"secret": 1}`, "/unevaluatedProperties"},
		{`{"json_schema": {"$schema": "https://json-schema.org/draft-07/schema#", "format": "date", "pattern": "(?i)^\\pL$"}}`, `"é"`, ""},
		{`{"json_schema": {"pattern": "^\\Q\\w[\\E\\w$"}}`, `"\\w[é"`, ""},
	} {
		j, err := newCheck(c.conditions, nil)
		if err != nil {
			t.Fatal(err)
		}
		v, err := j.Test(t.Context(), c.answer)
		if err != nil {
			t.Fatal(err)
		}
		isBad := c.reason != ""
		if v.Bad != isBad || (v.Value.GetNumberValue() == 0) != isBad || v.Value == nil {
			t.Errorf("%s on %.40q: got %v", c.conditions, c.answer, v)
		}
		if !strings.Contains(v.Reason, c.reason) || strings.Contains(v.Reason, "secret") || len(v.Reason) > 1000 {
			t.Errorf("%s on %.40q: the reason is %q, want %q", c.conditions, c.answer, v.Reason, c.reason)
		}
	}
}

func TestACheckThatCannotRunIsRefused(t *testing.T) {
	doubling := `"d0": {}`
	for i := range 40 {
		doubling += fmt.Sprintf(`, "d%d": {"allOf": [{"$ref": "#/$defs/d%[2]d"}, {"$ref": "#/$defs/d%[2]d"}]}`, i+1, i)
	}
	deep := strings.Repeat(`{"not": `, maxLevels+1) + "{}" + strings.Repeat("}", maxLevels+1)
	file, err := filepath.Abs("testdata/zod.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for conditions, want := range map[string]string{
		`{}`:                              "at least one",
		`{"max_length": 5, "match": "a"}`: "unknown field",
		`{"max_length": 0}`:               "positive",
		`{"matches": "("}`:                "matches: error parsing",
		`{"not_matches": "(?=a)"}`:        "not_matches: error parsing",
		`{"json_schema": {"anyOf": [` + strings.Repeat("{},true,", 5000) + `{}]}}`: "more than 10000",
		`{"json_schema": null}`:        "not a JSON object",
		`{"json_schema": {"type": 5}}`: "json_schema",
		`{"json_schema": {"properties": {"a": {"type": ["string", "objekt"]}}}}`: `at '/properties/a/type'`,
		`{"json_schema": {"anyOf": [{"items": {"requird": ["id"]}}]}}`:           `keyword "requird" is unknown`,
		`{"json_schema": {"$ref": "https://schemas.invalid/a.json"}}`:            "nothing is fetched",
		`{"json_schema": {"$ref": "other.json#/a"}}`:                             "nothing is fetched",
		`{"json_schema": {"$ref": "#"}}`:                                         "leads back to itself",
		`{"json_schema": {"$ref": "#/$defs/absent"}}`:                            "not found",
		`{"json_schema": {"$ref": "file://` + file + `"}}`:                       "nothing is fetched",
		`{"json_schema": {"pattern": "("}}`:                                      "missing closing",
		`{"json_schema": ` + deep + `}`:                                          "more than 200 levels",
		`{"json_schema": {"$ref": "#/$defs/d40", "$defs": {` + doubling + `}}}`:  "simplify the conditions",
		`{"json_schema": {"$schema": "https://schemas.invalid/draft"}}`:          "nothing is fetched",
	} {
		if err := ValidateCheck(t.Context(), "c", "{{check}}", `{"check": `+conditions+`}`); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.80s: got %v, want %q", conditions, err, want)
		}
	}
	if _, err := newCheck(`{"max_length": 5}`, &pb.ScoreDefinition{Direction: "lower"}); err == nil {
		t.Error("a check accepts a definition by which its passes are bad")
	}
	for _, text := range []string{"Is it short?", "{{check}} {{answer}}"} {
		if _, err := newJudge(&pb.Prompt{Text: text, ConfigJson: `{"check": {"max_length": 5}}`}, nil); err == nil {
			t.Errorf("a check accepts the text %q", text)
		}
	}
	if j, err := newJudge(&pb.Prompt{Text: "Rate.", ConfigJson: `{"check": {"owner": "qa"}}`}, nil); err != nil || j.IsCheck() {
		t.Errorf("an application's own member of the config makes a check: %v", err)
	}
}

func TestOnlyACheckIsValidated(t *testing.T) {
	for _, c := range []struct {
		text, config string
		isRefused    bool
	}{
		{"{{ check }}\n", "", true},
		{"Prüfung: {{check}}", `{"check": {"match": "a"}}`, true},
		{"{{check}} {{answer}}", `{"check": {"max_length": 5}}`, true},
		{"Prüfung: {{check}}", `{"check": {"matches": "a"}}`, false},
		{"Cash {{check}}.", `{"check": true}`, false},
		{"{{check}} {{amount}}", "", false},
		{"Be brief.", `{"check": {"max_length": 0}}`, false},
	} {
		if err := ValidateCheck(t.Context(), "c", c.text, c.config); (err != nil) != c.isRefused {
			t.Errorf("%v: got %v", c, err)
		}
	}
}

func TestACostlyAnswerGetsNoVerdict(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	numbers := "[" + strings.Repeat("1,", 100_000) + "1]"
	for _, c := range []struct {
		ctx                context.Context
		conditions, answer string
		want               error
	}{
		{t.Context(), `{"json_schema": {"items": {"anyOf": [` + strings.Repeat(`{"const": "a"},`, 250) + `{}]}}}`, numbers, errTooCostly},
		{t.Context(), `{"json_schema": {"not": {"pattern": "^(?=a)(a|ab)*$"}}}`, `"` + strings.Repeat("ab", 100_000) + `"`, errTooCostly},
		{t.Context(), `{"json_schema": {}}`, strings.Repeat("[", 300) + strings.Repeat("]", 300), errTooDeep},
		{stopped, `{"not_matches": "(.?){1000}x"}`, strings.Repeat("a", 1_000_000), context.Canceled},
	} {
		j, err := newCheck(c.conditions, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := j.Test(c.ctx, c.answer); !errors.Is(err, c.want) {
			t.Errorf("%.60s: got %v, want %v", c.conditions, err, c.want)
		}
		if v, err := j.Test(t.Context(), `"b"`); err != nil || v.Bad {
			t.Errorf("%.60s: the next answer gets %v, %v", c.conditions, v, err)
		}
	}
}

func TestALongConversationKeepsItsBeginningAndItsEnd(t *testing.T) {
	j := mustJudge(t, "resolved", builtIn["resolved"], nil)
	for _, c := range []struct {
		turns, bytes int
		note         string
	}{{50, 900, ""}, {1, 30_000, "longest messages"}, {3, 90_000, "2 of its 3 turns"}, {5000, 10, "of its 5000 turns"}} {
		var conversation Conversation
		for i := range c.turns {
			filler := strings.Repeat("é", c.bytes/2)
			conversation.Add(&pb.TraceTurn{Question: fmt.Sprintf("<%d>%s", i, filler), Answer: fmt.Sprintf("%s</%d>", filler, i)})
		}
		data := j.data(Case{Conversation: &conversation})
		hasEnds := strings.HasPrefix(data, `{"conversation":[{"user":"<0>`) && strings.HasSuffix(data, fmt.Sprintf(`</%d>"}]}`, c.turns-1))
		if !hasEnds || len(data) > maxConversationBytes+100 || strings.Contains(data, `\ufffd`) {
			t.Errorf("%v: got %d bytes: %.60s", c, len(data), data)
		}
		note := conversation.Shortening()
		isMarked := strings.Contains(data, "omitted_turns") == strings.Contains(c.note, "turns")
		if !strings.Contains(note, c.note) || (note == "") != (c.note == "") || !isMarked {
			t.Errorf("%v: the note is %q", c, note)
		}
	}
}
