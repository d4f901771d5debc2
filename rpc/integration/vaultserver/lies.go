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

// Lies are what a vault may say that is not so. They are for tests, beside the faults of inbound, which are of the connection.
type Lies struct {
	// Corrupt changes a character in the payload of each archive that is fetched.
	Corrupt bool
	// Forget answers 201 to what is to be stored, and stores nothing.
	Forget bool
	// Repeat gives each answer twice.
	Repeat bool
}

// ParseLies reads a text as corrupt,forget,repeat.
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
		// Tests have small archives: the answer is held.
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

// forget reads what is to be stored and answers as if it were.
func forget(batch bool, w http.ResponseWriter, r *http.Request) {
	type entry struct {
		ID string `json:"id"`
	}
	var answer any
	if batch {
		var entries []entry
		_ = json.NewDecoder(r.Body).Decode(&entries) // its mistakes do not matter here
		ids := make([]string, len(entries))
		for i, e := range entries {
			ids[i] = e.ID
		}
		answer = ids
	} else {
		var e entry
		_ = json.NewDecoder(r.Body).Decode(&e) // its mistakes do not matter here
		answer = map[string]string{"archive_id": e.ID}
	}
	w.WriteHeader(http.StatusCreated)
	_ = json.NewEncoder(w).Encode(answer) // a caller that has gone hears nothing
}

// held is an answer that is changed before it is sent.
type held struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (h *held) Header() http.Header         { return h.header }
func (h *held) WriteHeader(status int)      { h.status = status }
func (h *held) Write(p []byte) (int, error) { return h.body.Write(p) }
