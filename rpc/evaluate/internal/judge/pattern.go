package judge

// This file reads the patterns of a schema as the library that wrote it does. `^\w+$` matches "José" for Pydantic, but not
// for Zod, which follows ECMAScript and writes $schema.
//
// Go's engine runs each pattern that it can, because it takes linear time, as Pydantic's does. The others, such as those with a
// lookahead, get an engine that backtracks.

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/dlclark/regexp2/v2"
	"github.com/santhosh-tekuri/jsonschema/v6"
)

// These are the contents of character classes. Each begins and ends with a category, so that a hyphen beside it makes no range.
const (
	wordClass     = `\p{L}\x{200C}\x{200D}\p{M}\p{Nd}\p{Nl}\p{Pc}`
	nonWordClass  = `\p{Pd}\p{Ps}\p{Pe}\p{Pi}\p{Pf}\p{Po}\p{S}\p{Z}\p{C}\p{No}`
	nonSpaceClass = `\p{L}\x00-\x08\x0E-\x1F\x7F-\x84\x86-\x9F\p{M}\p{N}\p{P}\p{S}\p{Cf}\p{Co}\p{Cn}`
)

// Go limits these escapes to ASCII. Each map has the contents of their classes in one dialect.
var (
	ecmaClasses    = map[string]string{`\s`: `\p{Zs}\t-\r\x{FEFF}\p{Z}`, `\S`: nonSpaceClass}
	unicodeClasses = map[string]string{
		`\s`: `\p{Zs}\t-\r\x85\p{Z}`, `\S`: nonSpaceClass, `\w`: wordClass, `\W`: nonWordClass, `\d`: `\p{Nd}`, `\D`: `\P{Nd}`,
	}
)

// unicodeBoundaries replace the word boundaries. They are conditionals, which only the backtracking engine has.
var unicodeBoundaries = map[string]string{
	`\b`: `(?(?<=[` + wordClass + `])(?![` + wordClass + `])|(?=[` + wordClass + `]))`,
	`\B`: `(?(?<=[` + wordClass + `])(?=[` + wordClass + `])|(?![` + wordClass + `]))`,
}

var (
	// patternToken matches a quotation, an escape or a character class.
	patternToken = regexp.MustCompile(`(?s)\\Q.*?(\\E|$)|` + escapeToken.String() + `|\[\^?\]?(\[:\^?\w+:\]|\\.|[^\]])*\]`)
	escapeToken  = regexp.MustCompile(`\\u[[:xdigit:]]{4}|\\u\{[[:xdigit:]]+\}|\\U[[:xdigit:]]{8}|\\.`)
	// A surrogate stays as it is. Go's engine then refuses it, and the other one joins the pair.
	surrogate = regexp.MustCompile(`^\\u[dD][89a-fA-F]`)
)

// translate rewrites the escapes of a pattern that Go's syntax lacks, or reads otherwise.
func translate(source string, classes, boundaries map[string]string) string {
	translateEscape := func(escape string) string {
		isCodePoint := len(escape) > len(`\uX`)
		if isCodePoint && !surrogate.MatchString(escape) {
			return `\x{` + strings.Trim(escape[2:], "{}") + `}`
		}
		return cmp.Or(classes[escape], escape)
	}
	return patternToken.ReplaceAllStringFunc(source, func(token string) string {
		switch {
		case strings.HasPrefix(token, `\Q`):
			return token
		case classes[token] != "":
			return "[" + classes[token] + "]"
		}
		return cmp.Or(boundaries[token], escapeToken.ReplaceAllStringFunc(token, translateEscape))
	})
}

// A pattern is a compiled regular expression of a schema.
type pattern struct {
	source string
	match  func(string) bool
}

func (p *pattern) String() string               { return p.source }
func (p *pattern) MatchString(text string) bool { return p.match(text) }

func compilePattern(source string, isECMAScript bool, m *meter) (jsonschema.Regexp, error) {
	translated := translate(source, unicodeClasses, unicodeBoundaries)
	if isECMAScript {
		translated = translate(source, ecmaClasses, nil)
	}
	hasEmptyClass := isECMAScript && strings.Contains(source, "[^]") // Go reads on to the next bracket
	if linear, err := regexp.Compile(translated); err == nil && !hasEmptyClass {
		return &pattern{source, func(text string) bool { return m.matches(linear, text) }}, nil
	}
	backtracking, err := compileBacktracking(source, translated, isECMAScript)
	if err != nil {
		return nil, err
	}
	backtracking.MatchTimeout = maxTestDuration
	return &pattern{source, func(text string) bool {
		if m.ctx.Err() != nil {
			return false
		}
		isMatch, err := backtracking.MatchString(text)
		if err != nil {
			m.stop(errTooCostly)
		}
		return isMatch
	}}, nil
}

func compileBacktracking(source, translated string, isECMAScript bool) (*regexp2.Regexp, error) {
	if !isECMAScript {
		return regexp2.Compile(translated, regexp2.RE2)
	}
	// A schema does not say whether the pattern had the flag u, which refuses escapes such as \_.
	if compiled, err := regexp2.Compile(source, regexp2.ECMAScript|regexp2.Unicode); err == nil {
		return compiled, nil
	}
	return regexp2.Compile(source, regexp2.ECMAScript)
}
