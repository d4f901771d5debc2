package message

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
)

// An Editor gets a text and may change it.
type Editor func(text *string)

// EditTexts passes every text of a part to edit, also those in its data and in data URLs, decoded. A changed text is
// encoded as it was; any other keeps its bytes. binary reports that the part has data that is not text.
func (p *Part) EditTexts(edit Editor) (binary bool) {
	if p.Kind == Other {
		binary = EditEmbedded(&p.Text, edit)
	}
	mediaType := p.MediaType
	if mediaType == "" && p.Kind != File {
		mediaType = string(p.Kind) + "/"
	}
	binary = editData(&p.Data, mediaType, edit) || binary
	binary = editDataURL(&p.URL, edit) || binary
	edit(&p.Text)
	edit(&p.URL)
	edit(&p.Filename)
	edit(&p.Title)
	edit(&p.Transcript)
	return binary
}

// maxWordBytes is the length up to which data without a media type may be a number or a key that only looks like base64.
const maxWordBytes = 1024

// editData edits the data of a part. Producers put base64 or plain text there, without saying which.
func editData(data *string, mediaType string, edit Editor) (binary bool) {
	decoded, form := decodeBase64(*data)
	if form == nil {
		edit(data)
		return false
	}
	spaced := strings.Contains(*data, " ")
	before := *data
	if *data == "" || isBinaryType(mediaType) && !spaced {
		return *data != ""
	}
	wasUTF8 := utf8.Valid(decoded)
	edited, isText := editBytes(decoded, mediaType, edit)
	if edited != nil {
		*data = form.EncodeToString(edited)
	}
	// "4111111111111111" is base64 too, of bytes that are not UTF-8.
	mayBePlainText := isText || spaced || len(*data) <= maxWordBytes
	if *data == before && !wasUTF8 && mayBePlainText {
		edit(data)
	}
	return !isText && *data == before
}

// decodeBase64 accepts both alphabets, with or without padding and white space. form is nil if text is not base64.
func decodeBase64(text string) (decoded []byte, form *base64.Encoding) {
	text = strings.ReplaceAll(strings.ReplaceAll(unescape(text), " ", ""), "\t", "") // the decoder skips line breaks
	text = strings.TrimRight(text, "=\r\n")
	form = base64.StdEncoding
	if strings.ContainsAny(text, "-_") {
		form = base64.URLEncoding
	}
	decoded, err := form.WithPadding(base64.NoPadding).DecodeString(text)
	if err != nil {
		return nil, nil
	}
	return decoded, form
}

// editBytes edits the content of a file if it is text. edited is nil unless that changes it.
func editBytes(content []byte, mediaType string, edit Editor) (edited []byte, isText bool) {
	charset := charsetOf(content, mediaType)
	decoded, err := charset.NewDecoder().Bytes(content)
	looksBinary := bytes.HasPrefix(content, []byte("%PDF-")) || bytes.ContainsFunc(decoded, isBinaryControl)
	if err != nil || looksBinary && !isTextType(mediaType) {
		return nil, false
	}
	text := string(decoded)
	edit(&text)
	if text == string(decoded) {
		return nil, true
	}
	edited, _ = encoding.ReplaceUnsupported(charset.NewEncoder()).Bytes([]byte(text)) // it replaces what would fail
	return append([]byte{}, edited...), true
}

// charsetOf returns UTF-8, UTF-16, or else Latin-1, which keeps the bytes of any charset that extends ASCII.
func charsetOf(content []byte, mediaType string) encoding.Encoding {
	named := strings.ToLower(mediaType)
	switch {
	case bytes.HasPrefix(content, []byte{0xfe, 0xff}), strings.Contains(named, "utf-16be"):
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	case bytes.HasPrefix(content, []byte{0xff, 0xfe}), strings.Contains(named, "utf-16"):
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case utf8.Valid(content):
		return encoding.Nop
	}
	return charmap.ISO8859_1
}

// isBinaryControl reports a control character that text files and terminal logs do not have.
func isBinaryControl(r rune) bool { return r < '\a' || r > '\r' && r < 0x1a }

var (
	textType   = regexp.MustCompile(`(?i)^\s*text/|[/+-](nd)?(json|xml|yaml|csv)\s*(;|$)|charset=`)
	binaryType = regexp.MustCompile(`(?i)^\s*(image/|audio/|video/|application/pdf)`)
	escapes    = regexp.MustCompile(`(%[0-9A-Fa-f]{2})+`)
)

func isTextType(mediaType string) bool { return textType.MatchString(mediaType) }

func isBinaryType(mediaType string) bool {
	return binaryType.MatchString(mediaType) && !isTextType(mediaType)
}

// unescape resolves the percent escapes of a text, and keeps a percent sign that begins none.
func unescape(text string) string {
	if !strings.Contains(text, "%") {
		return text
	}
	return escapes.ReplaceAllStringFunc(text, func(escaped string) string {
		plain, _ := url.PathUnescape(escaped) // the pattern matches only valid escapes
		return plain
	})
}

func isDataURL(text string) bool { return len(text) > 5 && strings.EqualFold(text[:5], "data:") }

// editDataURL edits the content of a data URL, if that is in base64 or has percent escapes.
func editDataURL(text *string, edit Editor) (binary bool) {
	header, data, ok := strings.Cut(*text, ",")
	if !ok || !isDataURL(header) {
		return false
	}
	if strings.HasSuffix(strings.ToLower(header), ";base64") {
		binary = editData(&data, header[5:], edit)
	} else if strings.Contains(data, "%") {
		edited, isText := editBytes([]byte(unescape(data)), header[5:], edit)
		binary = !isText
		if edited != nil {
			data = url.PathEscape(string(edited))
		}
	}
	*text = header + "," + data
	return binary
}

// dataMembers are the names under which providers and MCP put the base64 of a file.
var dataMembers = []string{"data", "bytes", "blob", "base64", "file_data", "audio"}

// EditEmbedded edits the encoded files in the JSON of a part of unknown kind or of a tool result. The rest keeps its
// bytes, and is not passed to edit. binary reports that a file is not text.
func EditEmbedded(text *string, edit Editor) (binary bool) {
	if !slices.ContainsFunc(dataMembers, func(name string) bool { return strings.Contains(*text, name) }) {
		return false
	}
	var edited strings.Builder
	tokens := json.NewDecoder(strings.NewReader(*text))
	name := ""
	var written int64
	tokens.UseNumber()
	for {
		start := tokens.InputOffset()
		token, err := tokens.Token()
		if err != nil { // the end, or a text that is not JSON
			break
		}
		value, _ := token.(string)
		now := value
		gap, _, _ := strings.Cut((*text)[start:tokens.InputOffset()], `"`)
		if isDataURL(value) {
			binary = editDataURL(&now, edit) || binary
		} else if strings.Contains(gap, ":") && slices.Contains(dataMembers, name) {
			binary = editMember(&now, edit) || binary
		}
		if now != value {
			quoted, _ := json.Marshal(now) // a string always encodes
			edited.WriteString((*text)[written:start] + gap + string(quoted))
			written = tokens.InputOffset()
		}
		name = value
	}
	*text = edited.String() + (*text)[written:]
	return binary
}

// editMember edits a JSON string if it is the base64 of a text. Many a word is base64 too, so it must decode to UTF-8
// or be long.
func editMember(value *string, edit Editor) (binary bool) {
	decoded, form := decodeBase64(*value)
	isBase64 := form != nil && !strings.Contains(*value, " ")
	if !isBase64 || !utf8.Valid(decoded) && len(*value) < minFileBytes {
		return false
	}
	edited, isText := editBytes(decoded, "", edit)
	if edited != nil {
		*value = form.EncodeToString(edited)
	}
	return !isText
}

// minFileBytes is the length of base64 from which a string is taken for a file, whatever it decodes to.
const minFileBytes = 48
