package secretguard

import (
	"strings"
	"unicode/utf8"
)

// longestPassword limits how far one value is read, so that a long line of names is not rescanned for each of them.
const longestPassword = 128

// password matches the value in PASSWORD=… or "password": "…". i is the offset after the = or colon. A password can
// contain any character, so it ends at a space or its closing quote.
func (p *pass) password(name string, i int) (hit, bool) {
	chosen := func(value string) bool {
		if !isRealPassword(value) {
			return false
		}
		return mixed(value) || p.isSet(name, i) && !strings.Contains(value, ".")
	}
	start := i
	for start < len(p.text) && start < i+4 && strings.IndexByte(" =:", p.text[start]) >= 0 {
		start++
	}
	if r, size := utf8.DecodeRuneInString(p.text[start:]); strings.ContainsRune("「『“„‘", r) { // any such quote ends the value
		start += size
	}
	if start < len(p.text) && isQuote(p.text[start]) {
		start++
		end := p.quotedEnd(start)
		return hit{start, end, "named"}, chosen(p.text[start:end]) && !followsClosingQuote(p.text[start])
	}
	end := p.bareEnd(start)
	return hit{start, end, "named"}, chosen(p.text[start:end]) && !p.isCode(name, start, end)
}

// isSetting reports whether a name is in upper case, like an environment variable.
func isSetting(name string) bool { return strings.ToUpper(name) == name }

// isSet reports whether the value at i is assigned to a setting, as in DB_PASSWORD=correct-horse. In other contexts, a
// plain word may be only a description.
func (p *pass) isSet(name string, i int) bool {
	hasValue := i < len(p.text) && p.text[i] != ' ' && p.text[i] != '='
	return isSetting(name) && p.text[i-1] == '=' && hasValue
}

func isQuote(c byte) bool { return c == '"' || c == '\'' || c == '`' }

// followsClosingQuote reports whether c suggests that the preceding quote closed a string, as in print("password:",x).
func followsClosingQuote(c byte) bool { return strings.IndexByte(",;).", c) >= 0 }

// endsPassword reports whether c is white space, starts an escape such as \n, or starts a character of three or more
// bytes, as in languages that are written without spaces.
func endsPassword(c byte) bool { return c <= ' ' || c == '\\' || c >= 0xE0 }

// quotedEnd returns the end of the value that begins at start, after a quote.
func (p *pass) quotedEnd(start int) int {
	most := min(len(p.text), start+longestPassword)
	for at := start; at < most; at++ {
		if c := p.text[at]; endsPassword(c) || c == p.text[start-1] {
			return at
		}
	}
	if most == len(p.text) {
		return most
	}
	return p.end(start, token)
}

// bareEnd returns the end of the unquoted value at start. It stops before the next parameter, as in password=…&user=….
func (p *pass) bareEnd(start int) int {
	next := -1 // offset of the last & ; or , that could precede a name
	at := start
	for ; at < len(p.text) && !endsPassword(p.text[at]); at++ {
		c := p.text[at]
		afterName := next >= 0 && at > next+1
		switch {
		case at == start+longestPassword:
			return p.end(start, token)
		case c == '&' || c == ';' || c == ',':
			next = at
		case afterName && (c == '=' || c == ':'):
			return start + len(withoutClosers(p.text[start:next]))
		case p.class[c]&word == 0:
			next = -1
		}
		if isQuote(c) && (at+1 == len(p.text) || p.class[p.text[at+1]]&alnum == 0) {
			break
		}
	}
	return start + len(withoutClosers(p.text[start:at]))
}

// withoutClosers trims trailing punctuation, and closing brackets that were opened before the value.
func withoutClosers(value string) string {
	if strings.ContainsAny(value, "([{<") {
		return strings.TrimRight(value, ".,;:")
	}
	return strings.TrimRight(value, ".,;:)]}>")
}

// isCode reports whether an unquoted value is source code: os.environ["PASSWORD1"], sha256(x), form.password1.
func (p *pass) isCode(name string, start, end int) bool {
	value := p.text[start:end]
	if value != "" && strings.IndexByte("&(*>@", value[0]) >= 0 { // password: &[u8], password=@given
		return true
	}
	at := 0
	for at < len(value) && (p.class[value[at]]&alnum != 0 || strings.IndexByte("_.-", value[at]) >= 0) {
		at++
	}
	if at == len(value) { // an upper-case name, as in DB_PASSWORD=mysecret1, is a setting
		startsLower := 'a' <= value[0] && value[0] <= 'z'
		return startsLower && isAboutSecrets(value) && !isSetting(name)
	}
	if strings.Contains(value, "=>") || strings.Contains(value, "||") {
		return true
	}
	called := at > 0 && strings.IndexByte("([{<", value[at]) >= 0
	lineContinues := end < len(p.text) && p.text[end] >= ' '
	return called && (strings.ContainsAny(value[at:], ")]}>") || lineContinues)
}

// isRealPassword reports whether a value looks like an actual password, unlike `string` or `<your password>`.
func isRealPassword(value string) bool {
	const least = 6
	if len(value) < least || strings.IndexByte("$<{%[+", value[0]) >= 0 {
		return false
	}
	if isPath(value) || isDescription(value) {
		return false
	}
	return len(value) > longestPassword || !isPlaceholder(value)
}

func isPath(value string) bool { return value[0] == '/' && strings.IndexByte(value[1:], '/') >= 0 }

// isDescription reports whether a value contains masking characters, a variable, a URL or a programming term.
func isDescription(value string) bool {
	value = strings.ToLower(value[:min(len(value), longestPassword)])
	for _, s := range [...]string{
		"xxxx", "****", "....", "${", "{{", "://", "example", "redacted", "placeholder", "required", "optional", "undefined", "environ", "getenv",
	} {
		if strings.Contains(value, s) {
			return true
		}
	}
	return false
}

// isPlaceholder reports whether a value is made of nothing but words that stand for a password: your_password_here, ChangeMe.
func isPlaceholder(value string) bool {
	for rest := strings.ToLower(value); rest != ""; {
		size := placeholderSize(rest)
		if size == 0 {
			return false
		}
		rest = rest[size:]
	}
	return true
}

// placeholderSize returns the length of the placeholder word or punctuation at the start of text, or 0.
func placeholderSize(text string) int {
	if strings.IndexByte("_-. *?!:()[]", text[0]) >= 0 {
		return 1
	}
	for _, word := range [...]string{
		"password", "passwd", "secret", "your", "here", "change", "reset", "forgot", "confirm", "enter", "insert", "replace", "current", "new", "old",
		"the", "my", "me", "user", "admin", "database", "db", "hidden", "string", "null", "none", "true", "false", "env", "config", "value", "test",
	} {
		if strings.HasPrefix(text, word) {
			return len(word)
		}
	}
	return 0
}
