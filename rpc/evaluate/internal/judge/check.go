package judge

// This file has the checks: judges that test an answer without a model.

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
)

// CheckVariable marks the prompt of a check. A release without checks refuses this variable, and so never sends such a prompt
// to a model.
const CheckVariable = "check"

// maxQuotedCharacters bounds what a check's reason quotes of its conditions.
const maxQuotedCharacters = 300

// Conditions are the member "check" of a prompt's config. An answer must meet all of them.
type Conditions struct {
	Matches    string          `json:"matches,omitempty"`
	NotMatches string          `json:"not_matches,omitempty"`
	JSONSchema json.RawMessage `json:"json_schema,omitempty"`
	// MaxLength counts Unicode code points.
	MaxLength *int `json:"max_length,omitempty"`
}

type check struct {
	Conditions
	required, forbidden *regexp.Regexp
	schema              *jsonschema.Resolved
}

var errNoConditions = errors.New(`give at least one of matches, not_matches, json_schema and max_length, ` +
	`as in the config {"check": {"max_length": 500}}`)

// Validate returns an error if the conditions cannot be tested.
func (c Conditions) Validate() error {
	_, err := c.compile()
	return err
}

// readCheck compiles the conditions of a config. It refuses an unknown one, which would let every answer pass.
func readCheck(config string) (*check, error) {
	decoder := json.NewDecoder(strings.NewReader(cmp.Or(string(compose.Members(config)[CheckVariable]), "{}")))
	decoder.DisallowUnknownFields()
	var conditions Conditions
	if err := decoder.Decode(&conditions); err != nil {
		return nil, fmt.Errorf("%w (%w)", errNoConditions, err)
	}
	return conditions.compile()
}

// hasConditions reports whether a config is meant for a check.
func hasConditions(config string) bool {
	members := compose.Members(string(compose.Members(config)[CheckVariable]))
	return slices.ContainsFunc([]string{"matches", "not_matches", "json_schema", "max_length"},
		func(name string) bool { return members[name] != nil })
}

func (c Conditions) compile() (*check, error) {
	if c.Matches+c.NotMatches+string(c.JSONSchema) == "" && c.MaxLength == nil {
		return nil, errNoConditions
	}
	if c.MaxLength != nil && *c.MaxLength < 1 {
		return nil, fmt.Errorf("max_length is %d, must be positive", *c.MaxLength)
	}
	required, err := regexp.Compile(c.Matches)
	if err != nil {
		return nil, fmt.Errorf("matches: %w", err)
	}
	forbidden, err := regexp.Compile(c.NotMatches)
	if err != nil {
		return nil, fmt.Errorf("not_matches: %w", err)
	}
	schema, err := compileSchema(c.JSONSchema)
	if err != nil {
		return nil, fmt.Errorf("json_schema: %w", err)
	}
	return &check{Conditions: c, required: required, forbidden: forbidden, schema: schema}, nil
}

// fault returns the first condition that an answer fails, or "". It quotes nothing of the answer, because a score's
// comment outlives the masking of that text.
func (c *check) fault(answer string) string {
	if length := utf8.RuneCountInString(answer); c.MaxLength != nil && length > *c.MaxLength {
		return fmt.Sprintf("The answer has %d characters, at most %d are allowed.", length, *c.MaxLength)
	}
	if !c.required.MatchString(answer) {
		return fmt.Sprintf("The answer does not match %.*s", maxQuotedCharacters, c.Matches)
	}
	if c.NotMatches != "" && c.forbidden.MatchString(answer) {
		return fmt.Sprintf("The answer matches %.*s", maxQuotedCharacters, c.NotMatches)
	}
	if c.schema == nil {
		return ""
	}
	var value any
	if err := json.Unmarshal([]byte(answer), &value); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			return fmt.Sprintf("The answer is not JSON: it has a syntax error near byte %d.", syntax.Offset)
		}
		return "The answer is not JSON: a number is out of range."
	}
	if err := c.schema.Validate(value); err != nil {
		return fmt.Sprintf("The answer does not satisfy the schema: %.*s", maxQuotedCharacters, violation(err))
	}
	return ""
}

// IsCheck reports whether the judge needs no model. [Judge.Test] then takes the place of Call and Verdict.
func (j *Judge) IsCheck() bool { return j.check != nil }

// Test returns the verdict of a check. Only a bad one has a reason.
func (j *Judge) Test(answer string) Verdict {
	fault := j.check.fault(answer)
	return Verdict{Value: j.value(fault == ""), Reason: fault, Bad: fault != ""}
}
