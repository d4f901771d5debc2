package message

// This file reads the parts that hold or refer to an image, audio, a video or another file.

import (
	"cmp"
	"slices"
	"strings"
)

var (
	// mediaTypes are the types of such parts. Those with a hyphen are Pydantic AI's and the Vercel AI SDK's.
	mediaTypes = strings.Fields(`image image_url input_image audio audio_url input_audio video video_url file input_file document
		blob uri binary media image-url audio-url video-url document-url file-url image-data file-data`)
	// Parts of Gemini and of Bedrock have no type; these members say what they are.
	geminiMedia  = []string{"inlineData", "inline_data", "fileData", "file_data"}
	bedrockMedia = []string{"image", "audio", "video", "document"}
)

// langfuseMedia begins the reference that Langfuse's SDKs put in place of a file which they have uploaded.
const langfuseMedia = "@@@langfuseMedia:"

// IsMedia reports whether a part of a message has or refers to a file.
func IsMedia(part map[string]any) bool {
	_, ok := readMedia(part)
	return ok
}

// isAudio reports whether a part is audio in a form of the Realtime API. It may have a transcript and no data.
func isAudio(o object) bool {
	kind := o.text("type")
	return kind == "input_audio" || kind == "output_audio" || kind == "audio"
}

// IsShownAsFile reports whether a part stands for an image, audio or another file, even if it has no data.
func (p Part) IsShownAsFile() bool { return Part{Kind: p.ShownKind()}.IsFile() }

// AudioID returns the provider's id of a spoken reply, or "". A history may have only that id in place of the reply.
func (m Message) AudioID() string {
	for _, p := range m.Parts {
		if p.Kind == Audio && p.FileID != "" {
			return p.FileID
		}
	}
	return ""
}

// AudioReference returns the reply that has only the id of its audio.
func AudioReference(id string) Message {
	return Message{Role: Assistant, Parts: []Part{{Kind: Audio, FileID: id}}}
}

// readMedia returns false if a part is of another kind, or has neither data nor a reference.
func readMedia(o object) (Part, bool) {
	kind := o.text("type")
	if slices.Contains(mediaTypes, kind) {
		return mediaPart(o, kind)
	}
	if kind != "" && kind != "unknown" { // Gemini CLI gives that type to a part of Gemini
		return Part{}, false
	}
	for _, name := range bedrockMedia {
		if block := o.object(name); block.object("source") != nil {
			return bedrockPart(block, name)
		}
	}
	return mediaPart(o.object(geminiMedia...), "")
}

// bedrockPart reads a block of the Converse API, which has a format in place of a media type.
func bedrockPart(block object, kind string) (Part, bool) {
	source := block.object("source")
	format := block.text("format")
	plain := object{"data": source["bytes"], "url": source.object("s3Location")["uri"], "filename": block["name"]}
	switch {
	case strings.HasPrefix(source.text("bytes"), "b'"), strings.HasPrefix(source.text("bytes"), `b"`): // printed by Python
		return Part{}, false
	case format == "pdf":
		plain["media_type"] = "application/pdf"
	case format != "" && kind != "document":
		plain["media_type"] = kind + "/" + format
	}
	return mediaPart(plain, kind)
}

func mediaPart(o object, kind string) (Part, bool) {
	source := o
	if inner := o.object("source", "image_url", "audio_url", "video_url", "input_audio", "file", "data"); inner != nil {
		source = inner
	}
	if source["type"] == "text" { // a document of plain text
		return Part{Kind: Text, Text: source.text("data", "text"), Title: o.text("title")}, true
	}
	typeMembers := []string{"media_type", "mime_type", "mimeType", "mediaType"}
	p := Part{
		MediaType: cmp.Or(source.text(typeMembers...), o.text(typeMembers...)), FileID: source.text("file_id"),
		Filename: cmp.Or(source.text("filename"), o.text("filename")), Detail: source.text("detail"),
		URL:  source.text("url", "image_url", "file_url", "uri", "fileUri", "file_uri"),
		Data: source.text("data", "file_data", "image", "content", "base64"),

		Title: o.text("title"), Transcript: cmp.Or(o.text("transcript"), source.text("transcript")),
	}
	if source["source_type"] == "id" { // LangChain
		p.FileID = source.text("id")
	}
	if source["type"] == "content" && p.MediaType == "" { // an Anthropic document whose content is a string
		p.MediaType = "text/plain"
	}
	if strings.Contains(p.Data[:min(len(p.Data), 16)], ":") { // a URL, since base64 has no colon
		p.URL = p.Data
		p.Data = ""
	}
	if rest, ok := strings.CutPrefix(p.URL, "data:"); ok {
		if mediaType, data, ok := strings.Cut(rest, ";base64,"); ok {
			p.MediaType = mediaType
			p.Data = data
			p.URL = ""
		}
	}
	if format := source.text("format"); format != "" && strings.Contains(kind, "audio") {
		p.MediaType = "audio/" + format
	}
	if rest, ok := strings.CutPrefix(cmp.Or(p.Data, p.URL), langfuseMedia+"type="); ok && p.MediaType == "" {
		p.MediaType, _, _ = strings.Cut(rest, "|")
	}
	switch hint := kind + " " + o.text("modality") + " " + p.MediaType; {
	case strings.Contains(hint, "image"):
		p.Kind = Image
	case strings.Contains(hint, "audio"):
		p.Kind = Audio
	default:
		p.Kind = File
	}
	return p, p.Data != "" || p.URL != "" || p.FileID != ""
}

// addImages adds the images that are outside the content of a message: parts from gateways, and base64 from Ollama.
func (m *Message) addImages(images any) {
	list, _ := asList(images)
	for _, image := range list {
		o, isPart := asObject(image)
		if !isPart {
			o = object{"type": "image", "data": image}
		}
		if p, ok := readMedia(o); ok {
			m.add(p)
		}
	}
}
