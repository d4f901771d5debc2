package piiredactor

import "strings"

// telephone finds a number that the groups begin with, and returns an end of 0 when there is none. Three things make digits a telephone
// number: a plus before them, the shape that North America writes, or that they are called one.
func telephone(l *name, text string, g groups) (start, end int) {
	if g.n == 0 {
		return 0, 0
	}
	start = g.from[0]
	if start > 0 && text[start-1] == '+' && (start == 1 || !isLetter(text[start-2]) && !isDigit(text[start-2])) {
		if text[start] == '0' {
			return 0, 0
		}
		return start - 1, dialled(text, g, 8)
	}
	if start > 0 && strings.IndexByte(".-/:#$=", text[start-1]) >= 0 && start > 1 && (isDigit(text[start-2]) || isLetter(text[start-2])) && text[start-1] != ':' && text[start-1] != '=' {
		return 0, 0
	}
	end = american(text, g)
	if end == 0 {
		end = dialled(text, g, 7)
		if end == 0 || !isCalledPhone(l, text[:start]) {
			return 0, 0
		}
	}
	if start > 0 && text[start-1] == '(' && strings.IndexByte(text[start:end], ')') >= 0 {
		start--
	}
	return start, end
}

// dialled is where a number of least to 15 digits (ITU-T E.164) ends, or 0.
func dialled(text string, g groups, least int) int {
	const most, usual = 15, 10
	digits, end := 0, 0
	for i := range g.n {
		size := g.to[i] - g.from[i]
		if digits+size > most || digits >= usual && (size < 3 || g.between[i] != g.between[i-1]) {
			break
		}
		if i > 1 && size < 2 || isDate(text, g, i) {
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

// isDate reports whether group i begins a date or is a year: 2024-05-17.
func isDate(text string, g groups, i int) bool {
	return g.to[i]-g.from[i] == 4 && i+2 < g.n && g.to[i+1]-g.from[i+1] == 2 && g.to[i+2]-g.from[i+2] == 2 &&
		(strings.HasPrefix(text[g.from[i]:], "19") || strings.HasPrefix(text[g.from[i]:], "20"))
}

// american is where a number as 212-555-0123, (212) 555-0123 or 1-212-555-0123 ends, or 0.
func american(text string, g groups) int {
	i := 0
	if g.n > 3 && g.to[0]-g.from[0] == 1 && text[g.from[0]] == '1' {
		i = 1
	}
	if g.n < i+3 || g.to[i]-g.from[i] != 3 || g.to[i+1]-g.from[i+1] != 3 || g.to[i+2]-g.from[i+2] != 4 ||
		text[g.from[i]] < '2' || text[g.from[i+1]] < '2' {
		return 0
	}
	first, second := g.between[i+1], g.between[i+2]
	if first == ')' || second != ' ' && second != '/' && first == second {
		return g.to[i+2]
	}
	return 0
}

// A name is what a text is called. Whether that is a word for telephones is found out once, for all numbers of the text.
type name struct {
	text         string
	known, phone bool
}

func (l *name) isPhone() bool {
	if !l.known {
		l.known, l.phone = true, isPhoneWord(l.text)
	}
	return l.phone
}

// isCalledPhone reports whether a number is called one: by the name of its text, or by the words before it. Tables of numbers have none.
func isCalledPhone(l *name, before string) bool {
	const near = 28
	if l.isPhone() {
		return true
	}
	before = before[max(0, len(before)-near):]
	for i := range len(before) {
		if isLetter(before[i]) || before[i] >= 0x80 {
			return isPhoneWord(before)
		}
	}
	return false
}

func isPhoneWord(s string) bool {
	s = strings.ReplaceAll(strings.ToLower(s), "iphone", "")
	for _, word := range [...]string{
		"phone", "mobile", "whatsapp", "telefon", "teléfono", "móvil", "celular", "cellulare", "телефон", "电话", "手机", "電話", "手機", "携帯", "전화", "هاتف", "फ़ोन",
	} {
		if strings.Contains(s, word) {
			return true
		}
	}
	for _, word := range [...]string{"tel", "fax", "sms"} {
		if i := strings.Index(s, word); i >= 0 && (i == 0 || !isLetter(s[i-1])) && (i+3 == len(s) || !isLetter(s[i+3])) {
			return true
		}
	}
	return false
}
