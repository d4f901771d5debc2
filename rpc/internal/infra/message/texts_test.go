package message_test

import (
	"encoding/base64"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestEditTextsDecodesFiles(t *testing.T) {
	const card, masked = "4111111111111111", "[card]"
	b64 := func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }
	wide := func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" }
	file := func(mediaType, data string) message.Part {
		return message.Part{Kind: message.File, MediaType: mediaType, Data: data}
	}
	link := func(url string) message.Part { return message.Part{Kind: message.File, URL: url} }
	other := func(json string) message.Part { return message.Part{Kind: message.Other, Text: json} }
	edit := func(text *string) { *text = strings.ReplaceAll(*text, card, masked) }
	for name, with := range map[string]func(string) message.Part{
		"plain":              func(s string) message.Part { return file("text/csv", "ann, "+s) },
		"plain, like base64": func(s string) message.Part { return file("", s) },
		"plain with spaces":  func(s string) message.Part { return file("", strings.Repeat("abcd ", 300)+s) },
		"plain lines":        func(s string) message.Part { return file("", strings.Repeat(s+"\n", 100)) },
		"base64":             func(s string) message.Part { return file("Text/Plain; charset=utf-8", b64("é "+s)) },
		"no media type":      func(s string) message.Part { return file("", b64(s)) },
		"vague media type":   func(s string) message.Part { return file("application/octet-stream", b64(s)) },
		"SVG":                func(s string) message.Part { return file("image/svg+xml", b64("<text>"+s+"</text>")) },
		"Latin-1":            func(s string) message.Part { return file("text/csv", b64("caf\xe9 "+s)) },
		"UTF-16":             func(s string) message.Part { return file("", b64(wide(s))) },
		"text with a NUL":    func(s string) message.Part { return file("text/plain", b64("\x00"+s)) },
		"URL alphabet":       func(s string) message.Part { return file("", base64.URLEncoding.EncodeToString([]byte("???"+s))) },
		"data URL":           func(s string) message.Part { return link("DATA:text/plain;BASE64," + b64(s)) },
		"Bedrock": func(s string) message.Part {
			return other(`{"document": {"source": {"bytes": "` + b64(s) + `"}}, "n": 1.0}`)
		},
		"nested data URL": func(s string) message.Part { return other(`[{"u":"data:,x"},{"u":"data:;base64,` + b64(s) + `"}]`) },
	} {
		if got, want := with(card), with(masked); got.EditTexts(edit) || got != want {
			t.Errorf("%s: got %+v, want %+v and not binary", name, got, want)
		}
	}
	for given, want := range map[message.Part]message.Part{
		link("data:text/plain,100%%20%34" + card[1:]):       link("data:text/plain,100%25%20%5Bcard%5D"),
		file("", b64(card)[:8]+"\r\n"+b64(card)[8:22]+"\n"): file("", b64(masked)),
		file("text/plain", "aGk\n"):                         file("text/plain", "aGk\n"),
	} {
		if given.EditTexts(edit) || given != want {
			t.Errorf("got %+v, want %+v and not binary", given, want)
		}
	}
	png := b64("\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR " + card + card)
	for _, want := range []message.Part{
		file("image/png", png), file("", png), file("", b64("%PDF-1.4 "+card)), {Kind: message.Audio, Data: b64(card)},
		other(`{"image":{"source":{"bytes":"` + png + `"}}}`),
	} {
		if got := want; !got.EditTexts(edit) || got != want {
			t.Errorf("got %+v, want %+v and binary", got, want)
		}
	}
}
