package piiredactor

import (
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
)

// A kind of personal data, as masks and the configuration name it.
type kind string

const (
	mail  kind = "mail"
	phone kind = "phone"
	card  kind = "card"
	iban  kind = "iban"
)

func kinds() []kind { return []kind{mail, phone, card, iban} }

// A hit is where a text holds personal data.
type hit struct {
	start, end int
	kind       kind
}

// scan yields the personal data in a text, in order. label is the field's name; one such as "phone" marks its numbers
// as phone numbers.
func scan(label, text string, yield func(hit)) {
	l := &name{text: label}
	next := cursor{text: text, digit: -1, at: -1, escaped: -1}
	done := 0 // end of the last hit
	for i := next.from(0); i < len(text); i = next.from(i + 1) {
		var h hit
		var ok bool
		switch text[i] {
		case '@':
			h, ok = address(text, i, i+1, done)
		case '%':
			h, ok = address(text, i, i+len(escapedAt), done)
		default:
			h, ok = number(l, text, i, done)
			if !ok {
				for i+1 < len(text) && isDigit(text[i+1]) {
					i++
				}
			}
		}
		if ok {
			yield(h)
			done, i = h.end, h.end-1
		}
	}
}

// escapedAt is a URL-encoded @.
const escapedAt = "%40"

// A cursor caches the offsets of the next digit, @ and escaped @, which are the candidates for a match.
type cursor struct {
	text               string
	digit, at, escaped int
}

// from returns the offset of the first candidate at or after i, or the length of the text.
func (c *cursor) from(i int) int {
	if i >= len(c.text) {
		return len(c.text)
	}
	if c.digit < i {
		c.digit = nextDigit(c.text, i)
	}
	if c.at < i {
		c.at = index(c.text, "@", i)
	}
	if c.escaped < i {
		c.escaped = index(c.text, escapedAt, i)
	}
	return min(c.digit, c.at, c.escaped)
}

// nextDigit returns the offset of the first digit at or after i, or the length of the text.
func nextDigit(text string, i int) int {
	digits := func(x uint64) uint64 { return record.Below(x^0x3030303030303030, 10) }
	for ; i+32 <= len(text); i += 32 {
		block := text[i : i+32]
		first := digits(record.Eight(block, 0)) | digits(record.Eight(block, 8))
		if first != 0 || digits(record.Eight(block, 16))|digits(record.Eight(block, 24)) != 0 {
			break
		}
	}
	return record.Next(text, i, digits, isDigit)
}

func index(text, part string, from int) int {
	if i := strings.Index(text[from:], part); i >= 0 {
		return from + i
	}
	return len(text)
}

func isDigit(c byte) bool    { return '0' <= c && c <= '9' }
func isLetter(c byte) bool   { return 'a' <= c|0x20 && c|0x20 <= 'z' }
func isAlnum(c byte) bool    { return isLetter(c) || isDigit(c) }
func isWordByte(c byte) bool { return isAlnum(c) || c == '_' }

// number finds an account, a card or a telephone number whose first digits begin at i.
func number(l *name, text string, i, done int) (hit, bool) {
	if h, ok := account(text, i); ok && h.start >= done {
		return h, true
	}
	inWord := i > 0 && (isLetter(text[i-1]) || text[i-1] == '_') // codes are ASCII, so other letters do not count
	if inWord && !followsTel(text[:i]) {
		return hit{}, false
	}
	var g groups
	if g.read(text, i) < minPhoneDigits {
		return hit{}, false
	}
	if end := cardEnd(text, &g); end > 0 {
		return hit{i, end, card}, true
	}
	if start, end := telephone(l, text, &g, done); end > 0 && start >= done {
		return hit{start, end, phone}, true
	}
	return hit{}, false
}

// groups holds the digit groups of a number and their separators: 4111 1111 1111 1111, (212) 555-0123.
type groups struct {
	n    int
	from [maxGroups]int
	to   [maxGroups]int
	// between is the separator before each group, or 0 for the first.
	between [maxGroups]byte
}

const (
	maxGroups = 8
	maxDigits = 19
)

// read fills g with the groups that begin at i, and returns the number of their digits.
func (g *groups) read(text string, i int) (digits int) {
	for {
		end := i
		for end < len(text) && isDigit(text[end]) && end-i <= maxDigits {
			end++
		}
		startsWord := end < len(text) && (isLetter(text[end]) || text[end] == '_' || text[end] == '@')
		if end == i || digits+end-i > maxDigits || startsWord {
			return digits
		}
		digits += end - i
		g.from[g.n], g.to[g.n] = i, end
		g.n++
		sign, next := separator(text, end)
		if next == end || g.n == maxGroups {
			return digits
		}
		g.between[g.n] = sign
		i = next
	}
}

func (g *groups) size(i int) int { return g.to[i] - g.from[i] }

// digits counts the digits of the first n groups.
func (g *groups) digits(n int) (sum int) {
	for i := range n {
		sum += g.size(i)
	}
	return sum
}

// hasShape reports whether the first n groups have exactly these sizes.
func (g *groups) hasShape(n int, sizes ...int) bool {
	if n != len(sizes) {
		return false
	}
	for i, size := range sizes {
		if g.size(i) != size {
			return false
		}
	}
	return true
}

// isUniform reports whether the first n groups have one size.
func (g *groups) isUniform(n int) bool {
	for i := range n {
		if g.size(i) != g.size(0) {
			return false
		}
	}
	return true
}

// separator reads the separator at i, if any, and returns the offset at which the next group would begin.
func separator(text string, i int) (sign byte, next int) {
	if i == len(text) {
		return 0, i
	}
	rest := text[i:]
	switch c := rest[0]; {
	case strings.HasPrefix(rest, ") "), strings.HasPrefix(rest, ")-"):
		return c, i + 2
	case strings.HasPrefix(rest, " ("):
		return '(', i + 2
	case strings.HasPrefix(rest, " - "):
		return '-', i + 3
	case strings.HasPrefix(rest, " / "):
		return '/', i + 3
	case strings.IndexByte("()- ./", c) >= 0:
		return c, i + 1
	case c >= 0x80:
		r, size := utf8.DecodeRuneInString(rest)
		if r == 0xA0 || r == 0x2009 || r == 0x202F {
			return ' ', i + size
		}
		if 0x2010 <= r && r <= 0x2013 {
			return '-', i + size
		}
	}
	return 0, i
}

// cardEnd returns the end of the payment card number at the start of g, or 0. The number must be unbroken or grouped as
// on a card, and have a known issuer and a valid check digit.
func cardEnd(text string, g *groups) int {
	var sizes [maxGroups]int
	var digits [maxDigits]byte
	n := 0
	for i := range g.n {
		mixedSeparators := i > 1 && g.between[i] != g.between[1]
		invalidSeparator := i == 1 && g.between[i] != ' ' && g.between[i] != '-'
		if mixedSeparators || invalidSeparator {
			return 0
		}
		sizes[i] = g.size(i)
		n += copy(digits[n:], text[g.from[i]:g.to[i]])
		plausible := n >= 14 && isCardShape(sizes[:i+1]) && isIssuer(digits[:n], i > 0)
		if plausible && luhn(digits[:n]) && !isFraction(text, g.from[0], g.to[i]) {
			return g.to[i]
		}
	}
	return 0
}

func isCardShape(sizes []int) bool {
	switch len(sizes) {
	case 1:
		return true
	case 3:
		return sizes[0] == 4 && sizes[1] == 6 && sizes[2] <= 5
	case 4, 5:
		return [4]int(sizes) == [4]int{4, 4, 4, 4}
	}
	return false
}

// isIssuer reports whether a card network uses the prefix and length of d. An unbroken number may be any id, so it needs
// the prefix of a large network. One that is grouped like a card needs only a range that ISO/IEC 7812 gives to banks or
// to national networks.
func isIssuer(d []byte, grouped bool) bool {
	first := 0
	for _, c := range d[:4] {
		first = first*10 + int(c-'0')
	}
	switch n := len(d); {
	case first/1000 == 4: // Visa
		return n == 16 || n == 19
	case first/100 >= 51 && first/100 <= 55, first >= 2221 && first <= 2720: // Mastercard
		return n == 16
	case first/100 == 34, first/100 == 37: // American Express
		return n == 15
	case first/10 >= 300 && first/10 <= 305, first/100 == 36, first/100 == 38, first/100 == 39: // Diners Club
		return n == 14 || n == 16
	case first == 6011, first/100 == 65, first/10 >= 644 && first/10 <= 649, first/100 == 62, first >= 3528 && first <= 3589: // Discover, UnionPay, JCB
		return n >= 16
	case first/10 == 508, first/100 == 60, first/100 == 81, first/100 == 82: // RuPay
		return n == 16
	case first >= 2200 && first <= 2205, first == 9792: // Mir, Troy
		return n == 16
	case first/10 == 506, first/100 == 63, first/100 == 67: // Verve, Elo, Maestro
		return n == 16
	case first/1000 == 5, first/1000 == 6, first/1000 >= 8:
		return n == 16 && grouped
	}
	return false
}

// luhn checks the last digit: ISO/IEC 7812-1, annex B.
func luhn(d []byte) bool {
	sum := 0
	for i := range d {
		v := int(d[len(d)-1-i] - '0')
		if i%2 == 1 {
			v = v*2 - v/5*9
		}
		sum += v
	}
	return sum%10 == 0
}

// isFraction reports whether the digits are a part of 0.4111111111111111.
func isFraction(text string, from, to int) bool {
	afterPoint := from >= 2 && text[from-1] == '.' && isDigit(text[from-2])
	beforePoint := to+1 < len(text) && text[to] == '.' && isDigit(text[to+1])
	return afterPoint || beforePoint
}
