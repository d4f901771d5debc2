package piiredactor

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	maxLocal  = 64  // bytes before the @ (RFC 5321)
	maxDomain = 253 // bytes after it
)

// address matches the email address whose @, which may be escaped, is text[at:after]. The match starts at done or
// later.
func address(text string, at, after, done int) (hit, bool) {
	start := localStart(text, at, max(done, at-maxLocal))
	end := domainEnd(text, after)
	if start == at || end == 0 || isLogin(text, start, at, end) {
		return hit{}, false
	}
	return hit{start, end, mail}, true
}

// localStart scans backwards for the start of the local part. That uses either Latin letters and digits or another
// script, so a change of script ends it in languages that are written without spaces.
func localStart(text string, at, least int) int {
	start := at
	latin := true
	for start > least {
		r, size := utf8.DecodeLastRuneInString(text[least:start])
		switch {
		case r < 0x80 && isAlnum(byte(r)), r >= 0xC0 && isLatin(r):
			if !latin {
				return start
			}
		case strings.ContainsRune("._+-'", r), isAccent(r):
		case r >= 0x250 && unicode.IsLetter(r) || unicode.IsMark(r):
			if latin && start != at {
				return trimmed(text, start, at)
			}
			latin = false
		default:
			if r == '%' && at-start > 2 && isDigit(text[start]) { // user%3Dbob%40…
				start += 2
			}
			return trimmed(text, start, at)
		}
		start -= size
	}
	return trimmed(text, start, at)
}

// isLatin reports whether r is in the blocks of ASCII or of Latin letters, those of Vietnamese included.
func isLatin(r rune) bool { return r < 0x250 || 0x1E00 <= r && r <= 0x1EFF }

// isAccent reports whether r is a combining accent, as in a decomposed ë. It belongs to the script of its letter.
func isAccent(r rune) bool { return 0x300 <= r && r <= 0x36F }

// trimmed advances start past the letter of an escape such as \n, and past leading punctuation.
func trimmed(text string, start, at int) int {
	if start > 0 && start < at && text[start-1] == '\\' {
		start++
	}
	for start < at && strings.IndexByte(".+-'", text[start]) >= 0 {
		start++
	}
	return start
}

// domainEnd returns the end of the domain that begins at i, or 0 if there is none. A domain is dot-separated labels
// that end in a top-level domain.
func domainEnd(text string, i int) int {
	end, label := 0, i
	latin := true
	for at := i; ; {
		r, size := utf8.DecodeRuneInString(text[at:])
		inLabel := size > 0 && at-i < maxDomain && isLabelRune(r)
		if inLabel && at == label {
			latin = isLatin(r)
		}
		if inLabel && (latin == isLatin(r) || isAccent(r)) {
			at += size
			continue
		}
		if at == label {
			return end
		}
		if label > i && isTopLevel(text[label:at]) {
			end = at
		}
		if r != '.' || size == 0 {
			return end
		}
		at++
		label = at
	}
}

// isLabelRune reports whether r can be part of a domain label.
func isLabelRune(r rune) bool {
	if r < 0x80 {
		return isAlnum(byte(r)) || r == '-'
	}
	return r >= 0xC0 && unicode.In(r, unicode.Letter, unicode.Mark)
}

// isTopLevel reports whether a label can be a public top-level domain. It excludes file extensions, as in logo@2x.png.
func isTopLevel(label string) bool {
	if len(label) < 2 || len(label) > 24 {
		return false
	}
	for i := range len(label) {
		if c := label[i]; c < 0x80 && !isLetter(c) && !strings.HasPrefix(label, "xn--") {
			return false
		}
	}
	switch strings.ToLower(label) {
	case "png", "jpg", "jpeg", "gif", "svg", "webp", "js", "ts", "json", "css", "html", "go", "local", "internal", "localdomain", "service":
		return false
	}
	return true
}

// isLogin reports whether the @ belongs to a login, such as git@github.com:a/b or https://a:b@host.
func isLogin(text string, start, at, end int) bool {
	if text[start:at] == "git" || strings.HasPrefix(text[end:], ":~") {
		return true
	}
	if start == 0 || text[start-1] != '/' && text[start-1] != ':' {
		return false
	}
	before := text[max(0, start-maxLocal):start]
	i := strings.LastIndex(before, "://")
	return i >= 0 && !strings.ContainsAny(before[i+len("://"):], "/?# \t\r\n\"'")
}
