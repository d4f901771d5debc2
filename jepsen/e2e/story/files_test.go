package story

// This file adds a call with two photos, in a tenant that is neither archived nor erased. One is inline, and one an upload.

import (
	"crypto/sha256"
	"encoding/base64"
	"strings"
)

const (
	photosTenant = "photos"
	photosCall   = "call-with-photos"
)

// photos are larger than one chunk and one piece, and have the characters in which the alphabets of base64 differ.
var photos = []string{strings.Repeat("\x00\xfb\xff", 270_000), strings.Repeat("\x01\xff\xfe", 180_000)}

func (w *world) sendPhotos() {
	sum := sha256.Sum256([]byte(photos[1]))
	trace := strings.Repeat("f0", 16)
	id := w.post("/v1/media", object{"sha256": sum[:], "data": []byte(photos[1]), "content_type": "image/png", "trace_id": trace}).text("media_id")
	w.post("/v1/calls", object{"call_id": photosCall, "trace_id": trace, "output": "Two photos.", "input": []object{{"role": "user", "content": []object{
		{"inlineData": object{"mimeType": "image/png", "data": base64.URLEncoding.EncodeToString([]byte(photos[0]))}},
		{"type": "image_url", "image_url": object{"url": "@@@langfuseMedia:type=image/png|id=" + id + "|source=bytes@@@"}},
	}}}})
}

// readPhotos checks that the API lists both photos, and that the console serves their bytes.
func readPhotos(w *world) {
	if !w.hasPhotos {
		w.post("/v1/tenants", object{"name": photosTenant})
	}
	w.tenant = photosTenant
	defer func() { w.tenant = "" }()
	if !w.hasPhotos {
		w.sendPhotos()
		w.hasPhotos = true
	}
	files := w.get("/v1/media?response_id=" + photosCall).list("media")
	w.fields(nil, "photos", photosCall, object{"files": len(files)}, object{"files": len(photos)})
	for i, file := range files[:min(len(files), len(photos))] {
		served := w.call("GET", "/ui/t/"+photosTenant+"/files/"+file.text("media_id")+"?node="+file.text("node_id"), "")
		w.fields(nil, "photos", photosCall, object{"equal": served == photos[i]}, object{"equal": true})
	}
}
