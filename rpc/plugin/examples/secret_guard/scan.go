package secretguard

import (
	"math"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
)

// A scanner finds secrets in texts. It is immutable.
type scanner struct {
	class *[256]class
	// by holds the formats by the first byte of their prefix.
	// second marks the bytes that may follow that byte: bit b&63 for byte b.
	by     [256][]format
	second [256]uint64
	roles  [256]byteRole
	named  bool
	// translations holds the names for a password in other languages, by their ending.
	translations [256][]string
	// logs are the binary logarithms of small numbers.
	logs [sample + 1]float64
}

// A byteRole determines how the scanner handles a byte.
type byteRole uint8

const (
	nothing byteRole = iota
	begins           // can start a prefix, at the start of a word
	sign             // can mark an assignment, a URL or a private key
	escape
)

func newScanner(all []format, named bool) *scanner {
	s := &scanner{class: classes(), named: named, translations: translations()}
	for i := range s.logs {
		s.logs[i] = math.Log2(float64(i))
	}
	for _, f := range all {
		s.begin(f.Prefix)
		s.by[f.Prefix[0]] = append(s.by[f.Prefix[0]], f)
	}
	s.begin(object)
	for _, c := range []byte("-:=") {
		s.roles[c] = sign
	}
	s.roles['\\'] = escape
	s.roles['%'] = escape
	return s
}

func (s *scanner) begin(prefix string) {
	s.roles[prefix[0]] = begins
	s.second[prefix[0]] |= 1 << (prefix[1] & 63)
}

// A hit is the position and kind of a secret.
type hit struct {
	start, end int
	kind       string
}

// A span is a run of characters of one class.
type span struct{ from, to int }

// A pass is one scan of one text. It caches the latest run of each class and the next END line of a private key, which
// keeps the scan linear.
type pass struct {
	*scanner
	text    string
	spans   [token + 1]span
	nextEnd int
}

// scan yields the secrets in a text, in order. label is the name of the field that holds the text.
func (s *scanner) scan(label, text string, yield func(hit)) {
	secretLabel := s.named && (isSecretName(label) || s.translatedName(label) != "")
	if secretLabel && !strings.ContainsAny(text, " \t\r\n") && s.isValue(label, text) {
		yield(hit{0, len(text), "named"})
		return
	}
	p := pass{scanner: s, text: text, nextEnd: -1}
	const step = 8
	done := 0
	for i := 0; i < len(text); i += step {
		from, to := i, min(i+step, len(text))
		if to-from == step {
			x := record.Eight(text, i)
			gaps := record.Below(x, ' '+1) | record.Foreign(x)
			if gaps != 0 && record.Equal(x, ':')|record.Equal(x, '=')|record.Equal(x, '-') == 0 {
				continue
			}
			if gaps == 0 {
				from, to = p.around(i, done)
			}
		}
		done = p.search(max(from, done), to, yield)
		i = max(i, done&^(step-1)-step)
	}
}

// shortest is the minimum length of a format, including its prefix. Any 15 bytes cover an aligned 8-byte word.
const shortest = 15

// around returns the bounds of the word that contains i, extended to cover a preceding `Bearer `. They start at done or
// later.
func (p *pass) around(i, done int) (from, to int) {
	const introduction = 7
	from, to = i, i
	for from > done && p.text[from-1] > ' ' && p.text[from-1] < 0x80 {
		from--
	}
	for to < len(p.text) && p.text[to] > ' ' && p.text[to] < 0x80 {
		to++
	}
	return max(done, from-introduction), to
}

// search yields the secrets that begin in [from, to), and returns the offset at which it stopped.
func (p *pass) search(from, to int, yield func(hit)) int {
	free := from // a word can begin here, after an escape such as \n, \u0022 or %3D
	if from > 0 {
		free = -1
	}
	i := from
	for ; i < to; i++ {
		c := p.text[i]
		switch p.roles[c] {
		case nothing:
			continue
		case escape:
			free = i + 2
			if c == '%' {
				free = i + 3
			} else if i+1 < len(p.text) && p.text[i+1] == 'u' {
				free = i + 6
			}
			continue
		case begins:
			insideWord := i != free && p.class[p.text[i-1]]&alnum != 0
			if insideWord || i+1 == len(p.text) || p.second[c]>>(p.text[i+1]&63)&1 == 0 {
				continue
			}
		}
		if h, ok := p.at(i); ok {
			yield(h)
			i = h.end - 1
		}
	}
	return i
}

// at matches the secret that begins at i, or that follows the = or colon at i.
func (p *pass) at(i int) (hit, bool) {
	switch p.text[i] {
	case '-':
		return p.privateKey(i)
	case ':', '=':
		if h, ok := p.address(i); ok {
			return h, true
		}
		return p.assigned(i)
	}
	for k := range p.by[p.text[i]] {
		f := &p.by[p.text[i]][k]
		if !strings.HasPrefix(p.text[i:], f.Prefix) {
			continue
		}
		start := i + len(f.Prefix)
		end := p.end(start, f.of)
		body := p.text[start:end]
		if len(body) < f.Min || len(body) > f.Max {
			continue
		}
		if (!f.needsMix || mixed(body)) && p.random(body) {
			return hit{i, end, f.Kind}, true
		}
	}
	return p.webToken(i)
}

// end returns the end of the run of a class that begins at i, without trailing periods.
func (p *pass) end(i int, of class) int {
	const dots = 3
	known := &p.spans[of]
	end := i
	for end < len(p.text) && p.class[p.text[end]]&of != 0 {
		if known.from <= end && end < known.to {
			end = known.to
			break
		}
		end++
	}
	if end > known.to {
		*known = span{i, end}
	}
	for range dots {
		if end > i && p.text[end-1] == '.' {
			end--
		}
	}
	return end
}

// object is how a JSON object begins in base64: {".
const object = "eyJ"

// webToken finds a JSON Web Token with a signature: three parts, two of them JSON.
func (p *pass) webToken(i int) (hit, bool) {
	at := i
	for range 2 {
		if !strings.HasPrefix(p.text[at:], object) {
			return hit{}, false
		}
		at = p.end(at, word)
		if at >= len(p.text) || p.text[at] != '.' {
			return hit{}, false
		}
		at++
	}
	end := p.end(at, word)
	return hit{i, end, "jwt"}, end-at >= 20 && p.random(p.text[at:end])
}

// privateKey matches a PEM private key. If the END line is missing, it matches all that looks like key data.
func (p *pass) privateKey(i int) (hit, bool) {
	const begin, end = "-----BEGIN ", "-----END "
	if !strings.HasPrefix(p.text[i:], begin) {
		return hit{}, false
	}
	head := p.text[i+len(begin) : min(len(p.text), i+80)]
	name, _, found := strings.Cut(head, "-----")
	if !found || !strings.Contains(name, "PRIVATE KEY") {
		return hit{}, false
	}
	from := i + len(begin) + len(name) + len("-----")
	if p.nextEnd < from {
		p.nextEnd = len(p.text)
		if at := strings.Index(p.text[from:], end); at >= 0 {
			p.nextEnd = from + at
		}
	}
	if !p.isKey(p.text[from:min(p.nextEnd, from+400)]) {
		return hit{}, false
	}
	if p.nextEnd == len(p.text) {
		at := from
		for at < len(p.text) && (p.class[p.text[at]]&token != 0 || strings.IndexByte(" \t\r\n\\:,", p.text[at]) >= 0) {
			at++
		}
		return hit{i, at, "private-key"}, true
	}
	line := p.nextEnd + len(end)
	if _, rest, ok := strings.Cut(p.text[line:min(len(p.text), line+80)], "-----"); ok {
		return hit{i, min(len(p.text), line+80) - len(rest), "private-key"}, true
	}
	return hit{i, line, "private-key"}, true
}

// isKey reports whether body is key data rather than a placeholder. Any part may be the random one, because all OpenSSH
// keys begin with the same header.
func (p *pass) isKey(body string) bool {
	letters := 0
	for i := range len(body) {
		if p.class[body[i]]&alnum != 0 {
			letters++
		}
	}
	if letters < 64 {
		return false
	}
	for ; len(body) >= sample; body = body[sample:] {
		if p.random(body) {
			return true
		}
	}
	return false
}

// address finds the password of scheme://user:password@host. It is called at the colon of the scheme.
func (p *pass) address(i int) (hit, bool) {
	const most = 256
	if !strings.HasPrefix(p.text[i:], "://") || i == 0 || p.class[p.text[i-1]]&alnum == 0 {
		return hit{}, false
	}
	start := i + len("://")
	colon := -1
	for at := start; at < len(p.text) && at < start+most; at++ {
		switch c := p.text[at]; {
		case c == ':' && colon < 0:
			colon = at
		case c == '@':
			if colon < 0 || !isRealPassword(p.text[colon+1:at]) {
				return hit{}, false
			}
			return hit{colon + 1, at, "named"}, true
		case c <= ' ' || strings.IndexByte(`/?#"'<>\{}()[]|`+"`", c) >= 0:
			return hit{}, false
		}
	}
	return hit{}, false
}

// assigned finds the value of API_KEY=… and "password": "…". It is called at the sign between name and value.
func (p *pass) assigned(i int) (hit, bool) {
	const longestName = 48
	if !p.named {
		return hit{}, false
	}
	to := i
	for to > 0 && to > i-3 && strings.IndexByte(" \"'`", p.text[to-1]) >= 0 {
		to--
	}
	if name := p.translatedName(p.text[:to]); name != "" {
		return p.password(name, i+1)
	}
	if to == 0 || !mayEndSecretName(p.text[to-1]) {
		return hit{}, false
	}
	from := to
	for from > 0 && from > to-longestName && p.class[p.text[from-1]]&word != 0 {
		from--
	}
	name := p.text[from:to]
	if !isSecretName(name) {
		return hit{}, false
	}
	if isPassword(name) {
		return p.password(name, i+1)
	}
	start := i + 1
	for start < len(p.text) && start < i+6 && strings.IndexByte(" =:\"'`", p.text[start]) >= 0 {
		start++
	}
	end := p.end(start, token)
	isExpression := end < len(p.text) && strings.IndexByte("([{$<%*", p.text[end]) >= 0
	if isExpression || !mixed(p.text[start:end]) || !p.isGenerated(p.text[start:end]) {
		return hit{}, false
	}
	return hit{start, end, "named"}, true
}

// isSecretName reports whether a name denotes a secret: DB_PASSWORD, apiKey, client-secret.
func isSecretName(name string) bool {
	if name == "" || !mayEndSecretName(name[len(name)-1]) {
		return false
	}
	if isPassword(name) {
		return true
	}
	for _, end := range [...]string{
		"secret", "apikey", "secretkey", "secretaccesskey", "privatekey", "accesskey", "accountkey", "accesstoken", "authtoken", "refreshtoken",
		"bearertoken", "apitoken",
	} {
		if endsIn(name, end) {
			return true
		}
	}
	return false
}

// mayEndSecretName is a quick test for the last letter of an English name: password, secret, key, token.
func mayEndSecretName(c byte) bool {
	switch c | 0x20 {
	case 'd', 't', 'y', 'n':
		return true
	}
	return false
}

func isPassword(name string) bool { return endsIn(name, "password") || endsIn(name, "passwd") }

// endsIn reports whether name ends in a lower-case word, ignoring case and separators: api_key, API-Key.
func endsIn(name, word string) bool {
	i := len(name) - 1
	for j := len(word) - 1; j >= 0; i-- {
		switch {
		case i < 0:
			return false
		case name[i]|0x20 == word[j]:
			j--
		case name[i] != '_' && name[i] != '-' && name[i] != '.', j == len(word)-1:
			return false
		}
	}
	return true
}

// isValue reports whether the value under a secret's name is an actual secret.
func (s *scanner) isValue(name, text string) bool {
	if isPassword(name) || s.translatedName(name) != "" {
		return isRealPassword(text)
	}
	return s.isGenerated(text)
}

// isGenerated reports whether a value looks like a random key or token, unlike `os.environ` or `<your key>`.
func (s *scanner) isGenerated(value string) bool {
	const least = 12
	candidate := len(value) >= least && strings.IndexByte("$<{%", value[0]) < 0
	return candidate && !isAboutSecrets(value) && s.random(value)
}

// isAboutSecrets reports whether a value contains a placeholder word, which is unlikely in random text.
func isAboutSecrets(value string) bool {
	value = strings.ToLower(value[:min(len(value), 64)])
	for _, s := range [...]string{
		"example", "your", "xxxx", "****", "....", "password", "passwd", "changeme", "secret", "redacted", "string", "null", "none", "true", "false", "undefined",
		"required", "optional", "environ", "getenv", "config", "placeholder", "[",
	} {
		if strings.Contains(value, s) {
			return true
		}
	}
	return false
}

// mixed reports whether a text has digits and letters: neither a word nor a number.
func mixed(s string) bool {
	digits, letters := false, false
	for i := range min(len(s), 128) {
		c := s[i]
		digits = digits || '0' <= c && c <= '9'
		letters = letters || 'a' <= c|0x20 && c|0x20 <= 'z'
	}
	return digits && letters
}

// sample is the number of bytes that the randomness test examines.
const sample = 64

// random reports whether text looks random: a sample has about 3 bits of entropy per character or more, and few
// sequences such as abc or 123, which are typical of examples.
func (s *scanner) random(text string) bool {
	text = text[:min(len(text), sample)]
	var counts [256]uint8
	steps := 0
	for i := range len(text) {
		counts[text[i]]++
		if i > 0 && text[i]-text[i-1] <= 1 {
			steps++
		}
	}
	if steps*3 > len(text) || strings.Contains(text, "EXAMPLE") {
		return false
	}
	known := 0.0
	for i := range len(text) {
		known += s.logs[counts[text[i]]]
	}
	most := s.logs[len(text)]
	return most-known/float64(len(text)) >= min(3, most-0.7)
}
