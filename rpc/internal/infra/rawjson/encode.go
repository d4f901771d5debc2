package rawjson

import (
	"bytes"
	"encoding/json"
)

// ListOf encodes values as a JSON array.
func ListOf(values []json.RawMessage) json.RawMessage {
	list := []byte{'['}
	for _, v := range values {
		list = append(append(list, v...), ',')
	}
	return append(bytes.TrimSuffix(list, []byte{','}), ']')
}

// TextJSON is a text as JSON, with no character escaped that need not be.
func TextJSON(text string) json.RawMessage {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(text); err != nil {
		panic(err) // texts always marshal
	}
	return bytes.TrimSpace(b.Bytes())
}
