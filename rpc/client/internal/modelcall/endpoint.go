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
	switch {
	case name == "count-tokens":
		return Other, ""
	case method == "generateContent", method == "streamGenerateContent", method == "rawPredict", method == "streamRawPredict":
		return Chat, name
	case method == "embedContent", method == "batchEmbedContents", method == "predict" && strings.Contains(name, "embedding"):
		return Embedding, name
	case name == "responses", name == "interactions",
		strings.HasSuffix(urlPath, "/chat/completions"), strings.HasSuffix(urlPath, "/v1/messages"):
		return Chat, ""
	case strings.HasSuffix(urlPath, "/responses/compact"):
		return Compaction, ""
	case name == "embeddings":
		return Embedding, ""
	case strings.HasSuffix(urlPath, "/audio/transcriptions"), strings.HasSuffix(urlPath, "/audio/translations"):
		return Transcription, ""
	case strings.HasSuffix(urlPath, "/audio/speech"):
		return Speech, ""
	case path.Base(path.Dir(urlPath)) == "images" && (name == "generations" || name == "edits" || name == "variations"):
		return Image, ""
	case method == "predict" && strings.HasPrefix(name, "imagen"):
		return Image, name
	case unsupported.MatchString(urlPath):
		return Unsupported, ""
	}
	return Other, ""
}
