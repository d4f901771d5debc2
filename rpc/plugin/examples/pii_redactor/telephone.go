package piiredactor

import "strings"

// telephone matches a phone number at the start of g; end is 0 if there is none. A match needs a leading plus, the
// North American format or a label such as "phone".
func telephone(l *name, text string, g groups) (start, end int) {
	if g.n == 0 {
		return 0, 0
	}
	start = g.from[0]
	afterWord := start > 1 && isAlnum(text[start-2]) // one byte separates the digits from a word or number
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
		end = dialled(text, g, 7)
		if end == 0 || !hasPhoneLabel(l, text[:start]) {
			return 0, 0
		}
	}
	if start > 0 && text[start-1] == '(' && strings.IndexByte(text[start:end], ')') >= 0 {
		start--
	}
	return start, end
}

// dialled returns the end of a number that has between least and 15 digits (ITU-T E.164), or 0.
func dialled(text string, g groups, least int) int {
	const most, usual = 15, 10
	digits, end := 0, 0
	for i := range g.n {
		size := g.to[i] - g.from[i]
		unrelatedGroup := digits >= usual && (size < 3 || g.between[i] != g.between[i-1])
		if digits+size > most || unrelatedGroup {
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
	if i+2 >= g.n || g.threeSizes(i) != [3]int{4, 2, 2} {
		return false
	}
	year := text[g.from[i]:]
	return strings.HasPrefix(year, "19") || strings.HasPrefix(year, "20")
}

// threeSizes returns the lengths of the three groups that start with group i.
func (g *groups) threeSizes(i int) [3]int {
	return [3]int{g.to[i] - g.from[i], g.to[i+1] - g.from[i+1], g.to[i+2] - g.from[i+2]}
}

// american returns the end of a number such as 212-555-0123, (212) 555-0123 or 1-212-555-0123, or 0.
func american(text string, g groups) int {
	i := 0
	if g.n > 3 && g.to[0]-g.from[0] == 1 && text[g.from[0]] == '1' {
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

// A name is a text's label. It caches whether the label denotes a phone number.
type name struct {
	text         string
	known, phone bool
}

func (l *name) isPhone() bool {
	if !l.known {
		l.known = true
		l.phone = isPhoneWord(l.text)
	}
	return l.phone
}

// hasPhoneLabel reports whether the text's label, or the words just before a number, mark it as a phone number.
func hasPhoneLabel(l *name, before string) bool {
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
	isSeparator := func(r rune) bool { return r < 'a' || r > 'z' }
	for word := range strings.FieldsFuncSeq(s, isSeparator) {
		if word == "tel" || word == "fax" || word == "sms" {
			return true
		}
	}
	return false
}
