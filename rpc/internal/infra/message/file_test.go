package message

import (
	"errors"
	"testing"
)

func TestEveryFormOfAFileGivesTheSameBytes(t *testing.T) {
	const id, photo = "0123456789012345678901", "\x89PNG\xfb\xff\xbf\xfe"
	const reference = "@@@langfuseMedia:type=image/png|id=" + id + "|source=bytes@@@"
	uploads := func(asked string) (string, []byte, error) {
		if asked != id {
			return "", nil, ErrNoFile
		}
		return "image/png", []byte(photo), nil
	}
	for _, url := range []string{
		"data:image/png;base64,iVBOR/v/v/4=", "data:image/png;base64,iVBOR_v_v_4=", "data:image/png;base64,iVBOR_v_v_4",
		"data:image/png;base64,iVBO\nR/v/\nv/4=\n", reference,
	} {
		p, _ := readMedia(object{"type": "image_url", "image_url": map[string]any{"url": url}})
		if mediaType, data, err := p.Read(uploads); mediaType != "image/png" || string(data) != photo || err != nil {
			t.Errorf("%q: got %s %q, %v", url, mediaType, data, err)
		}
		if p, err := p.Inline(uploads); p.Location() != "data:image/png;base64,iVBOR/v/v/4=" || err != nil {
			t.Errorf("%q: inline as %q, %v", url, p.Location(), err)
		}
	}
	for want, p := range map[string]Part{
		"Grüße aus Köln": {Kind: File, MediaType: "text/plain", Data: "Grüße aus Köln"},
		"only four word": {Kind: File, MediaType: "text/plain", Data: "only four word"},
		"<svg> </svg>":   {Kind: Image, URL: "data:image/svg+xml,%3Csvg%3E%20</svg>"},
	} {
		if _, data, err := p.Read(uploads); string(data) != want || err != nil {
			t.Errorf("got %q, %v, want %q", data, err, want)
		}
	}
	for _, p := range []Part{
		{Kind: Image, URL: "https://example.com/a,b.png"},
		{Kind: File, FileID: "file-1"},
		{Kind: Image, MediaType: "image/png", Data: "iVBOR... (truncated)"},
		{Kind: Image, URL: "@@@langfuseMedia:type=image/png|id=XXXXXXXXXXXXXXXXXXXXXX|source=bytes@@@"},
	} {
		if _, data, err := p.Read(uploads); !errors.Is(err, ErrNoFile) {
			t.Errorf("%+v: got %q, %v, want ErrNoFile", p, data, err)
		}
	}
}

func TestFilesAreFoundInValuesButNotInDataThatLooksLikeThem(t *testing.T) {
	const upload = "@@@langfuseMedia:type=audio/wav|id=0123456789012345678901|source=bytes@@@"
	for text, want := range map[string]Kind{
		`{"args": [{"photo": "data:image/png;base64,AAAA"}]}`:                       Image,
		`{"content": [{"type": "image", "mimeType": "image/png", "data": "AAAA"}]}`: Image,
		`{"type": "image_generation_call", "result": "AAAA"}`:                       Image,
		`{"type": "input_audio", "audio": "AAAA"}`:                                  Audio,
		`{"voice": "` + upload + `", "cut off`:                                      Audio,
		`{"type": "file", "content": "import mimetypes"}`:                           "",
		`{"type": "image", "mimeType": "image/png", "url": "https://a.invalid"}`:    "",
		`write data:image/png;base64,AAAA in your page`:                             "",
	} {
		var got Kind
		for _, p := range FilesIn(text) {
			got += p.Kind
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestASavedFileHasAPlainName(t *testing.T) {
	for want, p := range map[string]Part{
		"passwd.pdf":         {Filename: "../../etc/passwd"},
		"report_fdp.exe":     {Filename: "C:\\tmp\\report\u202efdp.exe"},
		"bashrc.pdf":         {Filename: ".bashrc.pdf"},
		"فاتورة.PDF":         {Filename: "فاتورة.PDF"},
		"Q1_Q2 at a.com.pdf": {Title: "Q1/Q2 at a.com"},
		"file.pdf":           {Kind: File, Filename: ".."},
	} {
		if got := p.SafeName("application/pdf"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
