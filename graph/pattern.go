package graph

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"unicode"
)

// compilePattern compiles a validation pattern: unanchored RE2, in which \w, \d, \s and their negations mean Unicode's
// letters, digits and white space, as in the engines that template authors know. RE2 matches in linear time.
func compilePattern(pattern string) (*regexp.Regexp, error) {
	if err := checkPattern(pattern); err != nil {
		return nil, err
	}
	wide, _ := widen(pattern)
	return regexp.Compile(wide)
}

// checkPattern validates a pattern more cheaply than compilePattern: a Unicode class takes about 0.1 ms to compile, and
// a request may hold thousands of patterns. A fuzz test checks that every accepted pattern compiles.
func checkPattern(pattern string) error {
	if len(pattern) > MaxPatternBytes {
		return fmt.Errorf("is %d bytes, at most %d", len(pattern), MaxPatternBytes)
	}
	if n := strings.Count(strings.ToLower(pattern), `\p`); n > MaxPatternClasses {
		return fmt.Errorf(`has %d classes \p, at most %d`, n, MaxPatternClasses)
	}
	size, err := programSize(pattern)
	if err != nil {
		return err // quotes the original pattern, not the widened one
	}
	if size > MaxPatternProgram {
		return fmt.Errorf("repeats too much: it compiles to %d instructions, at most %d", size, MaxPatternProgram)
	}
	if _, n := widen(pattern); n > MaxPatternClasses {
		return fmt.Errorf(`has %d classes \w, \d, \s, at most %d`, n, MaxPatternClasses)
	}
	return nil
}

// maxFolding limits the total number of characters in the case-insensitive ranges of a template's patterns. That many
// take about 5 ms to parse.
const maxFolding = 1 << 18

var (
	// caseless matches a flag group that enables case-insensitive matching.
	caseless = regexp.MustCompile(`\(\?[a-zA-Z]*i`)
	// ranges matches any two characters joined by a hyphen, such as a-z.
	ranges = regexp.MustCompile(`(?s)(` + character + `)-(` + character + `)`)
)

const character = `\\x\{[0-9A-Fa-f]+\}|\\x[0-9A-Fa-f]{2}|\\[0-7]{1,3}|\\.|[^\\]`

// folding estimates how many characters the parser must case-fold: the total size of the pattern's ranges, or 0 if it
// has no case-insensitive flag.
func folding(pattern string) (sum int) {
	if !caseless.MatchString(pattern) {
		return 0
	}
	for _, ends := range ranges.FindAllStringSubmatch(pattern, -1) {
		if from, to := runeOf(ends[1]), runeOf(ends[2]); from >= 0 && to > from {
			sum += int(to - from)
		}
	}
	return sum
}

// runeOf returns the character that a literal or escape denotes, or -1 if it is not exactly one character.
func runeOf(text string) rune {
	how := syntax.Perl
	if !strings.HasPrefix(text, `\`) {
		how |= syntax.Literal
	}
	re, err := syntax.Parse(text, how)
	if err != nil || re.Op != syntax.OpLiteral || len(re.Rune) != 1 {
		return -1
	}
	return re.Rune[0]
}

// programSize returns the number of instructions that a pattern compiles to, or a lower bound if that already exceeds
// the limit. In the worst case, matching takes that many steps per input byte.
func programSize(pattern string) (int, error) {
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return 0, err
	}
	if least := leastProgram(parsed); least > MaxPatternProgram {
		return least, nil // do not compile it: a 1 KB pattern can expand to a million instructions
	}
	program, err := syntax.Compile(parsed.Simplify())
	if err != nil {
		return 0, err
	}
	return len(program.Inst), nil
}

// leastProgram returns a lower bound on the number of instructions that a pattern compiles to.
func leastProgram(re *syntax.Regexp) int {
	size := 0
	for _, part := range re.Sub {
		size += leastProgram(part)
	}
	switch re.Op {
	case syntax.OpLiteral:
		return len(re.Rune)
	case syntax.OpCapture:
		return size + 2
	case syntax.OpRepeat:
		if re.Max < 0 { // unbounded
			return size * max(re.Min, 1)
		}
		return size * re.Max
	case syntax.OpConcat, syntax.OpAlternate, syntax.OpStar, syntax.OpPlus, syntax.OpQuest:
		return size
	}
	return 1 // a character class or a zero-width assertion
}

// The Unicode classes, written as the contents of a bracket expression. None starts or ends with a character that an
// adjacent hyphen could turn into a range endpoint. noWordClass omits the format characters (Cf), because two of them
// are word characters; formatClass supplies the rest.
const (
	wordClass    = `\x{200c}\x{200d}\p{L}\p{M}\p{Nd}\p{Nl}\p{Pc}`
	digitClass   = `\p{Nd}`
	spaceClass   = `\t-\r\x{85}\p{Z}`
	noDigitClass = `\P{Nd}`
	noSpaceClass = `\x00-\x08\x0e-\x1f\x7f-\x{84}\x{86}-\x{9f}\p{Cf}\p{Cn}\p{Co}\p{Cs}\p{L}\p{M}\p{N}\p{P}\p{S}`
	noWordClass  = `\p{Cc}\p{Cn}\p{Co}\p{Cs}\p{No}\p{Pd}\p{Pe}\p{Pf}\p{Pi}\p{Po}\p{Ps}\p{S}\p{Z}`
)

// widen replaces the Perl classes of a valid pattern with Unicode classes and counts the replacements.
func widen(pattern string) (wide string, classes int) {
	var out strings.Builder
	count := func(escape, class string) string {
		if escape != class {
			classes++
		}
		return class
	}
	for pattern != "" {
		n := 1
		switch {
		case strings.HasPrefix(pattern, `\Q`):
			n = strings.Index(pattern, `\E`) + 2
			if n < 2 {
				n = len(pattern)
			}
			out.WriteString(pattern[:n])
		case pattern[0] == '\\' && len(pattern) > 1:
			n = 2
			out.WriteString(count(pattern[:2], outside(pattern[:2])))
		case pattern[0] == '[':
			n = widenBrackets(&out, pattern, count)
		default:
			out.WriteByte(pattern[0])
		}
		pattern = pattern[n:]
	}
	return out.String(), classes
}

// widenBrackets rewrites the bracket expression that a pattern begins with and returns its length.
func widenBrackets(out *strings.Builder, pattern string, count func(escape, class string) string) int {
	i := 1
	if strings.HasPrefix(pattern[i:], "^") {
		i++
	}
	if strings.HasPrefix(pattern[i:], "]") {
		i++ // ] is a literal right after [ or [^
	}
	out.WriteString(pattern[:i])
	for i < len(pattern) {
		n := 1
		switch rest := pattern[i:]; {
		case rest[0] == ']':
			out.WriteByte(']')
			return i + 1
		case rest[0] == '\\' && len(rest) > 1:
			n = 2
			out.WriteString(count(rest[:2], inside(rest[:2])))
		case strings.HasPrefix(rest, "[:"):
			if end := strings.Index(rest[2:], ":]"); end >= 0 {
				n = end + 4
			}
			out.WriteString(rest[:n])
		default:
			out.WriteByte(rest[0])
		}
		i += n
	}
	return i
}

// outside returns the expansion of an escape outside a bracket expression.
func outside(escape string) string {
	switch escape[1] {
	case 'w', 'd', 's':
		return "[" + inside(escape) + "]"
	case 'W':
		return "[^" + wordClass + "]"
	case 'D':
		return "[^" + digitClass + "]"
	case 'S':
		return "[^" + spaceClass + "]"
	default:
		return escape
	}
}

// inside returns the expansion of an escape inside a bracket expression, where a class cannot be negated.
func inside(escape string) string {
	switch escape[1] {
	case 'w':
		return wordClass
	case 'd':
		return digitClass
	case 's':
		return spaceClass
	case 'W':
		return formatClass() + noWordClass
	case 'D':
		return noDigitClass
	case 'S':
		return noSpaceClass
	default:
		return escape
	}
}

// formatClass returns the format characters (Cf) except U+200C and U+200D, which are word characters.
func formatClass() string {
	var out strings.Builder
	add := func(from, to, stride rune) {
		for r := from; r <= to; r += stride {
			if r != 0x200c && r != 0x200d {
				fmt.Fprintf(&out, `\x{%x}`, r)
			}
		}
	}
	for _, r := range unicode.Cf.R16 {
		add(rune(r.Lo), rune(r.Hi), rune(r.Stride))
	}
	for _, r := range unicode.Cf.R32 {
		add(rune(r.Lo), rune(r.Hi), rune(r.Stride))
	}
	return out.String()
}
