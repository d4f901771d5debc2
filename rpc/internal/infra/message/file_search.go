package message

// This file finds the files in values that are not messages, such as a tool's result or a span's input:
//
//	{"args": [{"photo": "data:image/png;base64,iVBORw0K…"}]}

import (
	"cmp"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// maxFoundFiles bounds the files that are found in one text.
const maxFoundFiles = 100

// A text without any of the fileHints has no file, and is not parsed.
var fileHints = []string{";base64,", langfuseMedia, "mime", "media_type", "mediaType", `audio"`, "image_generation_call"}

var anyUploadReference = regexp.MustCompile(langfuseMedia + `[^@\s]*@@@`)

// Files returns the part if it is a file, and the files inside it if it is of an unknown kind.
func (p Part) Files() []Part {
	switch {
	case p.IsFile():
		return []Part{p}
	case p.Kind == Other:
		return FilesIn(p.Text)
	}
	return nil
}

// FilesIn returns the inline files and the uploads of a JSON text. In any other text it finds only uploads.
func FilesIn(text string) []Part {
	if !slices.ContainsFunc(fileHints, func(hint string) bool { return strings.Contains(text, hint) }) {
		return nil
	}
	var value any
	if json.Unmarshal([]byte(text), &value) != nil {
		return appendUploads(nil, text)
	}
	return appendFiles(nil, value)
}

func appendFiles(found []Part, value any) []Part {
	if len(found) >= maxFoundFiles {
		return found
	}
	switch v := value.(type) {
	case string:
		if p, _ := mediaPart(object{"url": v}, ""); p.Data != "" {
			return append(found, p)
		}
		return appendUploads(found, v)
	case []any:
		for _, element := range v {
			found = appendFiles(found, element)
		}
	case map[string]any:
		if p, ok := embeddedFile(v); ok {
			return append(found, p)
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			found = appendFiles(found, v[name])
		}
	}
	return found
}

func appendUploads(found []Part, text string) []Part {
	for _, reference := range anyUploadReference.FindAllString(text, maxFoundFiles-len(found)) {
		if p, _ := mediaPart(object{"url": reference}, ""); p.UploadID() != "" {
			found = append(found, p)
		}
	}
	return found
}

// embeddedFile requires a media type, because data such as {"type": "file", "content": "…"} only looks like a part.
func embeddedFile(o object) (Part, bool) {
	if data := o.text("result"); data != "" && o.text("type") == "image_generation_call" {
		return Part{Kind: Image, MediaType: "image/" + cmp.Or(o.text("output_format"), "png"), Data: data}, true
	}
	if data := o.text("audio"); data != "" && isAudio(o) { // the Realtime API states no format; PCM is its default
		return Part{Kind: Audio, MediaType: "audio/pcm", Data: data}, true
	}
	p, _ := readMedia(o)
	return p, p.IsFile() && p.MediaType != "" && (p.Data != "" || p.UploadID() != "")
}
