package message

import "testing"

func TestPDFIsAFileAndKeepsTheKindOfItsDigest(t *testing.T) {
	const want = `{"file":{"file_data":"data:application/pdf;base64,JVBE"},"type":"file"}`
	for _, kind := range []Kind{Image, Audio, File} {
		p, _ := readMedia(object{"type": "blob", "modality": string(kind), "mime_type": "application/pdf", "content": "JVBE"})
		if got := JSONText(p.chat()); got != want || p.Kind != kind {
			t.Errorf("%s: got %s of the kind %s", kind, got, p.Kind)
		}
	}
}
