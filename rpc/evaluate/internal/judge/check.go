package judge

// This file has the checks: judges that test an answer without a model.

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/santhosh-tekuri/jsonschema/v6"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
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
	schema              *jsonschema.Schema

	mu sync.Mutex
	// meter is guarded by mu. The compiled schema points to it, so each test resets it in place.
	meter meter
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
	compiled := &check{Conditions: c, required: required, forbidden: forbidden}
	compiled.schema, err = compileSchema(c.JSONSchema, &compiled.meter)
	if err != nil {
		return nil, fmt.Errorf("json_schema: %w", err)
	}
	return compiled, nil
}

// test returns the first condition that an answer fails, or "". The error says why there is no verdict.
func (c *check) test(ctx context.Context, answer string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeoutCause(ctx, maxTestDuration, errTooCostly)
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	c.meter = meter{ctx: ctx, stop: stop}
	fault, err := c.faultLocked(answer)
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	return fault, err
}

// faultLocked quotes nothing of the answer, because a score's comment outlives the masking of that text.
func (c *check) faultLocked(answer string) (string, error) {
	if length := utf8.RuneCountInString(answer); c.MaxLength != nil && length > *c.MaxLength {
		return fmt.Sprintf("The answer has %d characters, at most %d are allowed.", length, *c.MaxLength), nil
	}
	if !c.meter.matches(c.required, answer) {
		return fmt.Sprintf("The answer does not match %.*s", maxQuotedCharacters, c.Matches), nil
	}
	if c.NotMatches != "" && c.meter.matches(c.forbidden, answer) {
		return fmt.Sprintf("The answer matches %.*s", maxQuotedCharacters, c.NotMatches), nil
	}
	if c.schema == nil {
		return "", nil
	}
	if answer == "" {
		return "The answer is not JSON: it is empty.", nil
	}
	value, err := decodeJSON([]byte(answer))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Sprintf("The answer is not JSON: it has a syntax error near byte %d.", syntax.Offset), nil
	}
	if errors.Is(err, errTooDeep) {
		return "", errTooDeep
	}
	if err != nil {
		return "The answer is not JSON: a number is out of range.", nil
	}
	failure, isInvalid := errors.AsType[*jsonschema.ValidationError](c.schema.Validate(value))
	if !isInvalid {
		return "", nil
	}
	reason, err := violation(failure)
	return fmt.Sprintf("The answer does not satisfy the schema: %.*s", maxQuotedCharacters, reason), err
}

// IsCheck reports whether the judge needs no model. [Judge.Test] then takes the place of Call and Verdict.
func (j *Judge) IsCheck() bool { return j.check != nil }

// Test returns the verdict of a check. Only a bad one has a reason. Unless ctx has ended, an error is the reason to skip the answer.
func (j *Judge) Test(ctx context.Context, answer string) (Verdict, error) {
	fault, err := j.check.test(ctx, answer)
	if err != nil {
		return Verdict{}, fmt.Errorf("the check %s has no verdict: %w", j.Name, err)
	}
	return Verdict{Value: j.value(fault == ""), Reason: fault, Bad: fault != ""}, nil
}

// ValidateCheck returns an error if a prompt is a check that cannot run. An application's own prompt may use the variable
// {{check}} too. So a prompt counts as a check only if it also has that member in its config, or has no other text.
func ValidateCheck(ctx context.Context, name, text, config string) error {
	isUsed := false
	otherText := compose.Substitute(text, func(variable string) string {
		if variable != CheckVariable {
			return variable
		}
		isUsed = true
		return ""
	})
	hasMember := len(compose.Members(string(compose.Members(config)[CheckVariable]))) > 0
	isCheck := isUsed && (hasMember || strings.TrimSpace(otherText) == "")
	if !isCheck {
		return nil
	}
	j, err := newJudge(&pb.Prompt{Name: name, Text: text, ConfigJson: config}, nil)
	if err != nil {
		return err
	}
	_, err = j.Test(ctx, "null") // finds the references that never end
	return err
}
