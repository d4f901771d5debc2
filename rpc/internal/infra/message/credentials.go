package message

// This file masks credentials. It replaces strings and keeps every other byte, so a stored Order still fits.

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// MaskedCredential is the placeholder that replaces a credential.
const MaskedCredential = "[credential]" // #nosec G101 -- the placeholder of a credential

// maxEmbedding bounds how deeply JSON that is embedded in JSON strings is searched.
const maxEmbedding = 4

var (
	// urlCredential matches the user of a URL, or a query parameter with a credential.
	urlCredential = regexp.MustCompile(
		`(?i)(://)[^/?#@]+(@)|((?:^|[?&])(?:[\w-]*(?:key|token|secret|password|signature|credential)|sig|auth|authorization)=)[^&#]+`)
	// functionKey matches the key of an Azure function. A shorter code is an ordinary value, such as that of a country.
	functionKey = regexp.MustCompile(`((?:^|[?&])code=)[^&#]{20,}`)
	// quotedURL matches a URL in a text, from its host or from its query: some libraries quote only the path and the query.
	// A backslash ends it, except in JSON's escapes of a slash and an ampersand.
	quotedURL = regexp.MustCompile(`(?:://|\?)(?:[^\s"'<>\\\x60]|\\/|\\u0026)+`)
	// queryPiece matches a part of such a URL up to an escaped ampersand, or up to the punctuation after the URL.
	queryPiece  = regexp.MustCompile(`(.*?)(&amp;|\\u0026|[.,;:)]*$)`)
	hiddenValue = regexp.MustCompile(`(?i)^(none|\*+|\W*_*redacted_*\W*|\[scrubbed due to .*)?$`)
)

// IsHidden reports whether a value is empty, or a library's placeholder for a credential.
func IsHidden(value string) bool { return hiddenValue.MatchString(value) }

// WithoutURLCredentials removes the user of a URL, and the values of the credentials in its query.
func WithoutURLCredentials(url string) string {
	return urlCredential.ReplaceAllString(functionKey.ReplaceAllString(url, "$1"), "$1$3")
}

// MaskError returns the text of an error with the keys that it quotes masked, and the credentials in its URLs.
func MaskError(text string) string { return maskKeys(maskQuotedURLs(text)) }

func maskQuotedURLs(text string) string {
	if !strings.ContainsAny(text, "?@") {
		return text
	}
	return quotedURL.ReplaceAllStringFunc(text, func(url string) string {
		var masked strings.Builder
		for _, piece := range queryPiece.FindAllStringSubmatch(url, -1) {
			masked.WriteString(maskURL(piece[1]) + piece[2])
		}
		return masked.String()
	})
}

func maskURL(url string) string {
	url = functionKey.ReplaceAllString(url, "${1}"+MaskedCredential)
	return urlCredential.ReplaceAllString(url, "${1}${3}"+MaskedCredential+"${2}")
}

// MaskCredentials returns the value at a place with its credentials masked. The value is plain text, JSON, which may be
// cut off, or Python's form of a dictionary or a list.
func MaskCredentials(value string, at Place) string { return maskValue(value, at, 0) }

func maskValue(value string, at Place, embedding int) string {
	if at == inError {
		value = MaskError(value)
	}
	start := strings.TrimLeft(value, " \t\r\n")
	hasMembers := strings.HasPrefix(start, "{") || strings.HasPrefix(start, "[")
	switch {
	case at == InContent && (embedding > 0 || !mayHaveToolItem(value)):
	case at == inCredential && (embedding > 0 || !hasMembers || !json.Valid([]byte(value))):
		if !IsHidden(value) {
			return MaskedCredential
		}
	case hasMembers && embedding <= maxEmbedding:
		return (&masker{text: value, next: at, open: []container{{place: at}}, embedding: embedding}).run()
	case at == inURL && strings.ContainsAny(value, "?@"):
		return maskURL(value)
	}
	return value
}

func mayHaveToolItem(text string) bool {
	return slices.ContainsFunc(toolItems, func(kind string) bool { return strings.Contains(text, kind) })
}

// A masker reads a text once, and does not decode it.
type masker struct {
	text      string
	embedding int
	// open has the containers around the position. The first represents the whole text.
	open []container
	// name is that of the last member, and next the place of the next value.
	name  string
	next  Place
	edits []edit
}

// A container is an object or a list.
type container struct {
	place Place
	// An object in content may have its tools before its type. The edits from firstEdit on count only if it is a tool item.
	hasTools, isToolItem bool
	firstEdit            int
}

type edit struct {
	start, end int
	text       string
}

func (m *masker) run() string {
	for i := 0; i < len(m.text); i++ {
		switch m.text[i] {
		case '{', '[':
			m.open = append(m.open, container{place: m.next})
		case '}', ']':
			m.closeContainer()
		case ',':
			m.next = m.open[len(m.open)-1].place
		case '"', '\'':
			end := closingQuote(m.text, i)
			m.readString(i+1, end)
			i = end
		}
	}
	if len(m.edits) == 0 {
		return m.text
	}
	var masked strings.Builder
	copied := 0
	for _, e := range m.edits {
		masked.WriteString(m.text[copied:e.start] + e.text)
		copied = e.end
	}
	return masked.String() + m.text[copied:]
}

func (m *masker) closeContainer() {
	last := len(m.open) - 1
	if c := m.open[last]; c.hasTools && !c.isToolItem {
		m.edits = m.edits[:min(c.firstEdit, len(m.edits))]
	}
	m.open = m.open[:max(last, 1)]
}

// closingQuote returns the index of the quote that ends a string, or the length of a text that is cut off before it.
func closingQuote(text string, opening int) int {
	for i := opening + 1; i < len(text); i++ {
		if text[i] == text[opening] {
			return i
		} else if text[i] == '\\' {
			i++
		}
	}
	return len(text)
}

// readString reads the name or the value between two quotes.
func (m *masker) readString(start, end int) {
	text := m.text[start:end]
	within := &m.open[len(m.open)-1]
	isName := strings.HasPrefix(strings.TrimLeft(m.text[min(end+1, len(m.text)):], " \t\r\n"), ":")
	switch {
	case isName && within.place == InContent && text == "tools":
		within.hasTools = true
		within.firstEdit = len(m.edits)
		m.name = text
		m.next = InTools
	case isName:
		m.name = text
		m.next = within.place.Below(text)
	case m.next == InContent:
		within.isToolItem = within.isToolItem || m.name == "type" && slices.Contains(toolItems, text)
	default:
		m.maskString(start, end)
	}
}

func (m *masker) maskString(start, end int) {
	value := m.text[start:end]
	isEscaped := false
	if strings.Contains(value, `\`) {
		if plain, ok := rawjson.String([]byte(`"` + strings.TrimRight(value, `\`) + `"`)); ok {
			value = plain
			isEscaped = true
		}
	}
	masked := maskValue(value, m.next, m.embedding+1)
	if masked == value {
		return
	}
	if isEscaped {
		quoted := rawjson.TextJSON(masked)
		masked = string(quoted[1 : len(quoted)-1])
	}
	m.edits = append(m.edits, edit{start, end, masked})
}

// WithoutCredentials returns a part with the credentials of the tools that it defines masked.
func (p Part) WithoutCredentials() Part {
	if p.Kind == Other {
		p.Text = MaskCredentials(p.Text, InContent)
	}
	return p
}

// HasMaskedCredential reports whether a message has a tool item that is stored with a masked credential, so that its
// digest is not that of its parts.
func (m Message) HasMaskedCredential() bool {
	return slices.ContainsFunc(m.Parts, func(p Part) bool { return p.Kind == Other && strings.Contains(p.Text, MaskedCredential) })
}
