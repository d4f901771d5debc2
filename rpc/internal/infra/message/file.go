package message

// This file reads the bytes of a recorded file. A part keeps its file as it was sent, because digests cover that text.
// So one photo may be stored in three forms, and every reader needs the same bytes from each:
//
//	iVBORw0KGgo+/w==                                        standard base64
//	iVBORw0KGgo-_w                                          URL-safe base64, from Google's Python SDK
//	@@@langfuseMedia:type=image/png|id=…|source=bytes@@@    an upload of Langfuse's SDKs
//
// A URL or a provider's file id is never fetched.

import (
	"cmp"
	"encoding/base64"
	"errors"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// ErrNoFile means that the record lacks the bytes of a part: it has only a URL or a provider's file id, or it refers to an
// upload that never arrived or has been deleted.
var ErrNoFile = errors.New("the file is not stored")

// Uploads returns the file that Langfuse's SDKs uploaded under an id, or [ErrNoFile].
type Uploads func(id string) (mediaType string, data []byte, err error)

var uploadReference = regexp.MustCompile(`^` + langfuseMedia + `[^@]*\bid=([\w-]{22})[^@]*@@@$`)

// UploadID returns the id of an upload if the whole text is a reference to it, and otherwise "".
func UploadID(text string) string {
	if match := uploadReference.FindStringSubmatch(text); match != nil {
		return match[1]
	}
	return ""
}

// IsFile reports whether the part has or refers to an image, audio or another file.
func (p Part) IsFile() bool { return p.Kind == Image || p.Kind == Audio || p.Kind == File }

// UploadID returns the id of the upload that the part refers to, or "". It is the stored.MediaID of the file's SHA-256.
func (p Part) UploadID() string { return UploadID(cmp.Or(p.Data, p.URL)) }

// Reference returns the URL, the provider's file id or the upload that the part names, cut to 2 KiB, or "".
func (p Part) Reference() string {
	const maxBytes = 2 << 10
	if p.UploadID() != "" {
		return truncate.Bytes(cmp.Or(p.Data, p.URL), maxBytes)
	}
	return truncate.Bytes(cmp.Or(p.URL, p.FileID), maxBytes)
}

// Bytes returns the file that the part itself holds. ok is false if it only refers to one.
func (p Part) Bytes() (data []byte, ok bool) {
	if p.Data == "" {
		return dataURLBytes(p.URL)
	}
	if strings.HasPrefix(p.Data, langfuseMedia) {
		return nil, false
	}
	// Producers put base64 or plain text into Data, without saying which. Words and spaces alone may decode as base64.
	isProse := strings.Contains(p.Data, " ") && !isBinaryType(p.MediaType)
	if decoded, form := decodeBase64(p.Data); form != nil && !isProse {
		return decoded, true
	}
	isUntypedMedia := p.MediaType == "" && p.Kind != File
	if isBinaryType(p.MediaType) || isUntypedMedia { // a placeholder, or base64 that the sender cut
		return nil, false
	}
	return []byte(p.Data), true
}

func dataURLBytes(url string) (data []byte, ok bool) {
	header, escaped, found := strings.Cut(url, ",")
	switch {
	case !found || !isDataURL(header):
		return nil, false
	case strings.HasSuffix(strings.ToLower(header), ";base64"):
		return Part{Data: escaped}.Bytes()
	}
	return []byte(unescape(escaped)), true
}

// Read returns the file of a part, inline or uploaded, or [ErrNoFile]. The media type is empty if no sender stated it.
func (p Part) Read(uploads Uploads) (mediaType string, data []byte, err error) {
	if id := p.UploadID(); id != "" {
		mediaType, data, err = uploads(id)
		return cmp.Or(mediaType, p.MediaType), data, err
	}
	data, ok := p.Bytes()
	if !ok {
		return "", nil, ErrNoFile
	}
	if p.Data == "" {
		header, _, _ := strings.Cut(p.URL[len("data:"):], ",")
		return cmp.Or(p.MediaType, header), data, nil
	}
	return p.MediaType, data, nil
}

// Inline returns the part as a model takes it: an upload is replaced with its content, and data is in standard base64.
// Any other part is returned as it is. The error is that of uploads.
func (p Part) Inline(uploads Uploads) (Part, error) {
	if p.UploadID() == "" {
		return p.Standard(), nil
	}
	mediaType, data, err := p.Read(uploads)
	if err != nil {
		return p, err
	}
	p.MediaType = cmp.Or(p.MediaType, mediaType)
	p.Data = base64.StdEncoding.EncodeToString(data)
	p.URL = ""
	return p, nil
}

// Standard returns the part with its data in padded standard base64, which a data URL requires.
func (p Part) Standard() Part {
	isStandard := len(p.Data)%4 == 0 && !strings.ContainsAny(p.Data, "-_% \t\r\n")
	if isStandard {
		return p
	}
	if data, ok := p.Bytes(); ok {
		p.Data = base64.StdEncoding.EncodeToString(data)
	}
	return p
}
