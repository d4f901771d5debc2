// Package modelcall translates an HTTP exchange with a model provider into a RecordCall request. It does no I/O.
package modelcall

import (
	"path"
	"regexp"
	"strings"
)

// Kind is what an endpoint does.
type Kind int

// The kinds.
const (
	// Other is not a model call.
	Other Kind = iota
	// Unsupported is a model call that is not recorded.
	Unsupported
	Chat
	Compaction
	Embedding
	Transcription
	Speech
	Image
)

var unsupported = regexp.MustCompile(`(/(batches|batchPredictionJobs|completions|v1/complete|decisions|videos` +
	`|threads/([^/]+/)?runs|model/.+/(invoke|converse)[a-z-]*)` +
	`|:(batchGenerateContent|asyncBatchEmbedContent|predict\w*))$`)

// Endpoint returns what a POST to a path does, and the model if the path names it.
func Endpoint(urlPath string) (kind Kind, model string) {
	name, method, _ := strings.Cut(path.Base(urlPath), ":")
	if name == "count-tokens" {
		return Other, ""
	}
	if kind := kindOfMethod(name, method); kind != Other {
		return kind, name
	}
	switch name {
	case "responses", "interactions":
		return Chat, ""
	case "embeddings":
		return Embedding, ""
	}
	parent, last := path.Split(urlPath)
	switch path.Base(parent) + "/" + last {
	case "chat/completions", "v1/messages":
		return Chat, ""
	case "responses/compact":
		return Compaction, ""
	case "audio/transcriptions", "audio/translations":
		return Transcription, ""
	case "audio/speech":
		return Speech, ""
	case "images/generations", "images/edits", "images/variations":
		return Image, ""
	}
	if unsupported.MatchString(urlPath) {
		return Unsupported, ""
	}
	return Other, ""
}

// kindOfMethod reads Google's paths, which end in a model and a method: gemini-2.5-pro:generateContent.
func kindOfMethod(model, method string) Kind {
	switch method {
	case "generateContent", "streamGenerateContent", "rawPredict", "streamRawPredict":
		return Chat
	case "embedContent", "batchEmbedContents":
		return Embedding
	case "predict":
		if strings.Contains(model, "embedding") {
			return Embedding
		}
		if strings.HasPrefix(model, "imagen") {
			return Image
		}
	}
	return Other
}
