package piiredactor

import "strings"

// minPhoneDigits is the length of the shortest number that is taken for a phone number.
const minPhoneDigits = 7

// telephone matches a phone number at the start of g; end is 0 if there is none. A match needs a leading plus, the
// North American format, a label such as "phone", or the grouping of a national number. done is the end of the last hit.
func telephone(l *name, text string, g *groups, done int) (start, end int) {
	start = g.from[0]
	if isPrice(text, g) {
		return 0, 0
	}
	// afterWord is true if one byte separates the digits from a word or a number, as in "v2-0123".
	followsHit := start == done+1
	afterWord := start > 1 && isAlnum(text[start-2]) && !followsHit && !followsTel(text[:start-1])
	if start > 0 && text[start-1] == '+' && !afterWord {
		if text[start] == '0' {
			return 0, 0
		}
		return start - 1, dialled(text, g, 8)
	}
	if afterWord && strings.IndexByte(".-/#$", text[start-1]) >= 0 {
		return 0, 0
	}
	end = american(text, g)
	if end == 0 {
		end = domestic(l, text, g, done)
	}
	if end == 0 {
		return 0, 0
	}
	hasBracketedCode := start > 0 && text[start-1] == '(' && g.between[1] == ')'
	if hasBracketedCode && end > g.to[0] {
		start--
	}
	return start, end
}

// followsTel reports whether a text ends in the word "tel", which is often joined to its number: TEL03-1234-5678.
func followsTel(before string) bool {
	start := len(before) - len("tel")
	if start < 0 || before[start]|0x20 != 't' || !strings.EqualFold(before[start:], "tel") {
		return false
	}
	return start == 0 || !isWordByte(before[start-1])
}

// domestic returns the end of a number that has a label or the grouping of a national number, or 0.
func domestic(l *name, text string, g *groups, done int) int {
	start := g.from[0]
	end := national(text, g, done)
	longest := max(end, dialled(text, g, minPhoneDigits))
	if longest > 0 && hasPhoneLabel(l, text[:start], text[start:longest]) {
		return longest
	}
	if end == 0 || hasIDLabel(l, text[:start]) {
		return 0
	}
	return end
}

// dialled returns the end of a number that has between least and 15 digits (ITU-T E.164), or 0.
func dialled(text string, g *groups, least int) int {
	const most, usual = 15, 10
	digits, end := 0, 0
	for i := range g.n {
		size := g.size(i)
		isComplete := digits >= usual && !isLastGroup(text, g, i)
		if digits+size > most || isComplete {
			break
		}
		strayDigit := i > 1 && size < 2 && g.between[i] != ')' // unlike the 1 of +33 (0)1 23 45 67 89
		if strayDigit || isDate(text, g, i) {
			break
		}
		digits += size
		end = g.to[i]
	}
	if digits < least {
		return 0
	}
	return end
}

// isLastGroup reports whether group i belongs to a number that is long enough without it, as in +90 501 234 56 78.
func isLastGroup(text string, g *groups, i int) bool {
	const mostWithPair = 13
	isExtraPair := g.size(i) < 3 && g.digits(i+1) > mostWithPair
	if isHour(text, g, i) || isExtraPair {
		return false
	}
	return g.between[i] == g.between[i-1] || text[g.to[i-1]] == '-'
}

// isDate reports whether group i begins a date: 2024-05-17.
func isDate(text string, g *groups, i int) bool {
	return i+2 < g.n && g.threeSizes(i) == [3]int{4, 2, 2} && isYear(text, g, i)
}

// isHour reports whether group i begins a time: 10:30.
func isHour(text string, g *groups, i int) bool {
	rest := text[g.to[i]:]
	return g.size(i) <= 2 && len(rest) > 1 && rest[0] == ':' && isDigit(rest[1])
}

func isYear(text string, g *groups, i int) bool {
	year := text[g.from[i]:]
	return g.size(i) == 4 && (strings.HasPrefix(year, "19") || strings.HasPrefix(year, "20"))
}

// threeSizes returns the lengths of the three groups that start with group i.
func (g *groups) threeSizes(i int) [3]int {
	return [3]int{g.size(i), g.size(i + 1), g.size(i + 2)}
}

// american returns the end of a number such as 212-555-0123, (212) 555-0123 or 1-212-555-0123, or 0.
func american(text string, g *groups) int {
	i := 0
	if g.n > 3 && g.size(0) == 1 && text[g.from[0]] == '1' {
		i = 1
	}
	hasShape := i+2 < g.n && g.threeSizes(i) == [3]int{3, 3, 4}
	if !hasShape || text[g.from[i]] < '2' || text[g.from[i+1]] < '2' {
		return 0
	}
	first, second := g.between[i+1], g.between[i+2]
	samePunctuation := second != ' ' && second != '/' && first == second
	if first == ')' || samePunctuation {
		return g.to[i+2]
	}
	return 0
}
