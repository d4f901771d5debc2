package vaultserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
)

// Lies are false responses that a vault can be made to send, for tests. The faults of package inbound cover the
// connection.
type Lies struct {
	// Corrupt changes a character in the payload of each archive that is fetched.
	Corrupt bool
	// Forget responds 201 to uploads, but stores nothing.
	Forget bool
	// Repeat sends each response body twice.
	Repeat bool
}

// ParseLies parses text such as corrupt,forget,repeat.
func ParseLies(text string) (Lies, error) {
	var l Lies
	for word := range strings.SplitSeq(text, ",") {
		switch strings.TrimSpace(word) {
		case "":
		case "corrupt":
			l.Corrupt = true
		case "forget":
			l.Forget = true
		case "repeat":
			l.Repeat = true
		default:
			return Lies{}, fmt.Errorf("%q: use corrupt, forget or repeat", word)
		}
	}
	return l, nil
}

// wrap adds fault injection to a route, if any is configured.
func (l Lies) wrap(next http.Handler) http.Handler {
	if l == (Lies{}) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if route, storing := strings.CutPrefix(r.Pattern, "POST /api/v1/archive"); storing && l.Forget {
			forget(route == "/batch", w, r)
			return
		}
		// Buffer the response: the archives of tests are small.
		held := &held{header: http.Header{}, status: http.StatusOK}
		next.ServeHTTP(held, r)
		text := held.body.Bytes()
		if at := bytes.Index(text, []byte(`"payload":"`)); l.Corrupt && at >= 0 {
			at += (len(text) - at) / 2
			text[at] = map[bool]byte{true: 'B', false: 'A'}[text[at] == 'A']
		}
		if l.Repeat {
			text = append(text, text...)
		}
		maps.Copy(w.Header(), held.header)
		w.Header().Set("Content-Length", strconv.Itoa(len(text)))
		w.WriteHeader(held.status)
		_, _ = w.Write(text)
	})
}

// forget reads an upload, and responds as if it had been stored.
func forget(batch bool, w http.ResponseWriter, r *http.Request) {
	type entry struct {
		ID string `json:"id"`
	}
	var answer any
	if batch {
		var entries []entry
		_ = json.NewDecoder(r.Body).Decode(&entries) // invalid input does not matter here
		ids := make([]string, len(entries))
		for i, e := range entries {
			ids[i] = e.ID
		}
		answer = ids
	} else {
		var e entry
		_ = json.NewDecoder(r.Body).Decode(&e) // invalid input does not matter here
		answer = map[string]string{"archive_id": e.ID}
	}
	w.WriteHeader(http.StatusCreated)
	_ = json.NewEncoder(w).Encode(answer) // a write fails if the client has disconnected
}

// held is a buffered response, which is modified before it is sent.
type held struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (h *held) Header() http.Header         { return h.header }
func (h *held) WriteHeader(status int)      { h.status = status }
func (h *held) Write(p []byte) (int, error) { return h.body.Write(p) }
