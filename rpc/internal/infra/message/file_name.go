package message

// This file names a file on a reader's disk. The sender's name may be a path, or hide its extension behind a control
// character: "../report\u202efdp.exe" becomes "report_fdp.exe".

import (
	"cmp"
	"mime"
	"net/http"
	"path"
	"regexp"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const maxFileStemBytes = 160

var fileExtension = regexp.MustCompile(`^\.\d?[[:alpha:]][[:alnum:]]{0,5}$`)

// extensions has the media types whose usual extension is not their subtype.
var extensions = map[string]string{
	"image/jpeg": ".jpg", "image/svg+xml": ".svg", "audio/mpeg": ".mp3", "audio/mp4": ".m4a", "audio/x-m4a": ".m4a",
	"audio/l16": ".pcm", "audio/pcm16": ".pcm",
	"audio/wave": ".wav", "audio/x-wav": ".wav", "video/quicktime": ".mov", "text/plain": ".txt", "text/markdown": ".md",
	"application/vnd.openxmlformats-officedocument.wordprocessingml.document":   ".docx",
	"application/vnd.openxmlformats-officedocument.spreadsheetml.sheet":         ".xlsx",
	"application/vnd.openxmlformats-officedocument.presentationml.presentation": ".pptx",
}

// ContentType returns the stated media type of a file or, if that is missing or generic, the one that its bytes show.
func ContentType(stated string, data []byte) string {
	name := BareType(stated)
	if name == "" || name == "application/octet-stream" {
		return http.DetectContentType(data)
	}
	return stated
}

// BareType returns a media type in lower case and without its parameters, or "" if it is not valid.
func BareType(mediaType string) string {
	bare, _, _ := strings.Cut(mediaType, ";")
	name, _, err := mime.ParseMediaType(bare)
	if err != nil || !strings.Contains(name, "/") {
		return ""
	}
	return name
}

// SafeName returns a name without a directory under which the part's file can be saved. It always has an extension.
func (p Part) SafeName(mediaType string) string {
	base := p.Filename[strings.LastIndexAny(p.Filename, `/\`)+1:]
	name := strings.Map(safeNameRune, cmp.Or(base, p.Title))
	extension := path.Ext(strings.Map(safeNameRune, base))
	if !fileExtension.MatchString(extension) {
		extension = extensionOf(BareType(mediaType))
	}
	stem := truncate.Bytes(strings.TrimSuffix(name, extension), maxFileStemBytes)
	return cmp.Or(strings.Trim(stem, ". -"), string(p.ShownKind())) + extension
}

func safeNameRune(r rune) rune {
	isVisible := unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r)
	if !isVisible || strings.ContainsRune(`<>:"|?*/\`, r) {
		return '_'
	}
	return r
}

func extensionOf(mediaType string) string {
	_, subtype, _ := strings.Cut(mediaType, "/")
	extension := cmp.Or(extensions[mediaType], "."+subtype)
	if !fileExtension.MatchString(extension) {
		return ".bin"
	}
	return extension
}
