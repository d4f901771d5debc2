package console

// This file shows and serves recorded files. A page has only their addresses, so it stays small.
//
// The sender of a file also chose its media type, so a "photo" may be a page with a script. Only the types in
// shownTypes reach the browser under their own name. Any other file is a download, and every reply is sandboxed.

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"html/template"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxFileReads bounds the files that a node sends at once. They have their own slots, so that pages do not wait for them.
	maxFileReads = 8
	// filePolicy gives a file an origin of its own. The browser's viewer of images needs the inline style.
	filePolicy = "sandbox; default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
)

// shownTypes are the media types that every browser shows or plays, and that cannot hold a script.
var shownTypes = strings.Fields(`image/png image/jpeg image/jpg image/gif image/webp image/avif image/bmp
	audio/wav audio/wave audio/x-wav audio/mpeg audio/mp3 audio/mp4 audio/m4a audio/x-m4a audio/aac audio/ogg audio/opus
	audio/webm audio/flac`)

// isRawAudio reports whether a file is 16-bit samples without a header, as Google and OpenAI return speech.
func isRawAudio(mediaType string) bool {
	return slices.Contains([]string{"audio/pcm", "audio/pcm16", "audio/l16"}, message.BareType(mediaType))
}

// A media is a part of a message that is not text. URL is empty unless it is a file whose bytes were recorded.
type media struct {
	URL template.URL
	// Label describes the part. Name is that of the download, and Size is empty for an upload.
	Label, Name, Size string
	IsImage, IsAudio  bool
}

func mediaLabel(p message.Part) string {
	detail := cmp.Or(p.Filename, p.Title)
	if p.UploadID() == "" {
		detail = cmp.Or(detail, p.Reference())
	}
	if p.ShownKind() == message.Other {
		detail = cmp.Or(detail, p.Text)
	}
	detail = cmp.Or(detail, p.MediaType)
	return strings.TrimSpace(string(p.ShownKind()) + " " + excerpt(detail, 200))
}

// newMedia converts a part of a node. Without a node, an inline file has no address, and is embedded in the page.
func newMedia(p message.Part, nodeID string) media {
	m := media{Label: mediaLabel(p)}
	mediaType, data, err := p.Read(func(string) (string, []byte, error) { return p.MediaType, nil, nil })
	if err != nil || !p.IsFile() {
		return m
	}
	if p.UploadID() == "" {
		mediaType = message.ContentType(mediaType, data)
		m.Size = humanize.Bytes(uint64(len(data)))
	}
	m.Name = playableName(p.SafeName(mediaType), mediaType)
	served := servedType(mediaType)
	m.IsImage = strings.HasPrefix(served, "image/")
	m.IsAudio = strings.HasPrefix(served, "audio/")
	address := link("files", stored.FileID(p, data))
	switch {
	case nodeID != "":
		address += "?node=" + url.QueryEscape(nodeID)
	case p.UploadID() == "":
		address = "data:" + served + ";base64," + base64.StdEncoding.EncodeToString(playable(mediaType, data))
	}
	m.URL = template.URL(address) // #nosec G203 -- it is relative, or its type cannot hold a script
	return m
}

// IsEmbedded reports whether the URL holds the file. A browser downloads such a URL, but does not open it.
func (m media) IsEmbedded() bool { return strings.HasPrefix(string(m.URL), "data:") }

// appendMedia adds the parts that a list does not have yet. A part of an unknown kind is replaced with its files, if any.
func appendMedia(list []media, nodeID string, parts ...message.Part) []media {
	seen := map[template.URL]bool{}
	for _, m := range list {
		seen[m.URL] = true
	}
	for _, part := range parts {
		files := part.Files()
		if len(files) == 0 {
			files = []message.Part{part}
		}
		for _, p := range files {
			if m := newMedia(p, nodeID); m.URL == "" || !seen[m.URL] {
				seen[m.URL] = true
				list = append(list, m)
			}
		}
	}
	return list
}

// servedType returns the Content-Type under which a browser gets a file.
func servedType(mediaType string) string {
	switch name := message.BareType(mediaType); {
	case slices.Contains(shownTypes, name):
		return name
	case isRawAudio(name):
		return "audio/wav"
	}
	return "application/octet-stream"
}

func playableName(name, mediaType string) string {
	if isRawAudio(mediaType) {
		return strings.TrimSuffix(name, ".pcm") + ".wav"
	}
	return name
}

// playable gives raw samples the header of a WAV file, and returns any other file as it is.
func playable(mediaType string, data []byte) []byte {
	if !isRawAudio(mediaType) {
		return data
	}
	_, parameters, _ := mime.ParseMediaType(mediaType) // without valid parameters the rate is the default
	rate, err := strconv.ParseUint(parameters["rate"], 10, 20)
	if err != nil {
		rate = 24_000 // of both providers' speech
	}
	const formatBytes, isPCM, channels, sampleBytes = 16, 1, 1, 2
	size := uint32(len(data)) // #nosec G115 -- a recorded file is far below 4 GiB
	le := binary.LittleEndian
	wav := le.AppendUint32([]byte("RIFF"), 36+size)
	wav = le.AppendUint32(append(wav, "WAVEfmt "...), formatBytes)
	wav = le.AppendUint16(wav, isPCM)
	wav = le.AppendUint16(wav, channels)
	wav = le.AppendUint32(wav, uint32(rate))
	wav = le.AppendUint32(wav, uint32(rate)*sampleBytes)
	wav = le.AppendUint16(wav, sampleBytes)
	wav = le.AppendUint16(wav, 8*sampleBytes)
	wav = le.AppendUint32(append(wav, "data"...), size)
	return append(wav, data...)
}

// sendMedia answers with a recorded file, or with the range of it that a player asks for.
func (c *console) sendMedia(v *visit) error {
	m, err := c.traces.GetMedia(v.ctx, &pb.GetMediaRequest{MediaId: v.r.PathValue("id"), NodeId: v.Param("node")})
	if err != nil {
		return err
	}
	served := servedType(m.ContentType)
	disposition := "attachment"
	if strings.HasPrefix(served, "image/") {
		disposition = "inline"
	}
	name := playableName(m.Filename, m.ContentType)
	h := v.w.Header()
	h.Set("Content-Type", served)
	h.Set("Content-Disposition", mime.FormatMediaType(disposition, map[string]string{"filename": name}))
	h.Set("Content-Security-Policy", filePolicy)
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("X-Content-Type-Options", "nosniff")
	http.ServeContent(v.w, v.r, "", time.Time{}, bytes.NewReader(playable(m.ContentType, m.Data)))
	return nil
}
