package registryserver

import (
	"cmp"
	"net/http"
	"strconv"
	"unicode"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

// Limits on stored data.
const (
	maxIDBytes     = 256
	maxStatusBytes = 64
	maxMetadata    = 64 // entries; what they hold is bounded by the body
	// maxTokens bounds one report, so that no sum overflows.
	maxTokens    = 1 << 40
	defaultLimit = 100
	maxLimit     = 1000
)

// statusActive is the initial status of a session.
const statusActive = "active"

// The stored and returned types extend those of the client.
type (
	// Model is a model.
	Model = registry.Model
	// Session is a session.
	Session struct {
		registry.Session
		Status    string `json:"status"`
		CreatedAt string `json:"created_at"`
	}
	// Usage is the sum of a session's usage reports.
	Usage struct {
		registry.Usage
		// Reports is how many reports are in it.
		Reports int64 `json:"reports"`
	}
)

// Server is a registry.
type Server struct {
	*inbound.Site
	store *store
}

// Open opens or creates the registry in a directory. The caller must close it.
func Open(folder string, keys inbound.Keys, logger hclog.Logger) (*Server, error) {
	kept, err := openStore(folder)
	if err != nil {
		return nil, err
	}
	s := &Server{Site: inbound.NewSite("registry", keys, logger), store: kept}
	s.HandleJSON("POST /api/v1/models", s.putModel)
	s.HandleJSON("PUT /api/v1/models/{id}", s.putModel)
	s.HandleJSON("GET /api/v1/models/{id}", s.getModel)
	s.HandleJSON("GET /api/v1/models", s.list(models, "models"))
	s.HandleJSON("POST /api/v1/sessions", s.addSession)
	s.HandleJSON("GET /api/v1/sessions/{id}", s.getSession)
	s.HandleJSON("DELETE /api/v1/sessions/{id}", s.deleteSession)
	s.HandleJSON("PUT /api/v1/sessions/{id}/status", s.setStatus)
	s.HandleJSON("GET /api/v1/sessions/{id}/usage", s.getUsage)
	s.HandleJSON("GET /api/v1/sessions", s.list(sessions, "sessions"))
	s.HandleJSON("POST /api/v1/usage", s.addUsage)
	s.HandleJSON("GET /api/v1/usage/{id}", s.getUsage)
	s.HandleJSON("GET /api/v1/usage", s.list(totals, "usage"))
	return s, nil
}

// Close closes the store. No request may be in flight.
func (s *Server) Close() error { return s.store.close() }

func refuse(field, format string, args ...any) error {
	return inbound.Refusef(http.StatusBadRequest, field+" "+format, args...)
}

// checkText validates an id or another short string.
func checkText(field, text string, most int) error {
	switch {
	case text == "":
		return refuse(field, "is required")
	case len(text) > most:
		return refuse(field, "has %d bytes, at most %d", len(text), most)
	}
	for _, c := range text {
		if unicode.IsControl(c) {
			return refuse(field, "has a control character")
		}
	}
	return nil
}

func (s *Server) putModel(r *http.Request) (int, any, error) {
	var m Model
	if err := inbound.Read(r, &m); err != nil {
		return 0, nil, err
	}
	if id := r.PathValue("id"); id != "" {
		if m.ModelID != "" && m.ModelID != id {
			return 0, nil, refuse("model_id", "is %q, but the path names %q", m.ModelID, id)
		}
		m.ModelID = id
	}
	if err := checkText("model_id", m.ModelID, maxIDBytes); err != nil {
		return 0, nil, err
	}
	created, err := s.store.putModel(m)
	if err != nil {
		return 0, nil, err
	}
	_, err = s.store.read(models, m.ModelID, &m)
	return made(created), m, err
}

// made returns the status for a resource that was created, or already existed.
func made(created bool) int {
	if created {
		return http.StatusCreated
	}
	return http.StatusOK
}

func (s *Server) getModel(r *http.Request) (int, any, error) {
	var m Model
	return s.find(models, "model", r.PathValue("id"), &m)
}

func (s *Server) getSession(r *http.Request) (int, any, error) {
	var kept Session
	return s.find(sessions, "session", r.PathValue("id"), &kept)
}

// find responds with one row.
func (s *Server) find(bucket []byte, what, id string, into any) (int, any, error) {
	there, err := s.store.read(bucket, id, into)
	if err == nil && !there {
		err = inbound.Refusef(http.StatusNotFound, "%s %q is not known", what, id)
	}
	return http.StatusOK, into, err
}

func (s *Server) addSession(r *http.Request) (int, any, error) {
	var told registry.Session
	if err := inbound.Read(r, &told); err != nil {
		return 0, nil, err
	}
	if err := checkText("session_id", told.SessionID, maxIDBytes); err != nil {
		return 0, nil, err
	}
	if err := checkText("model_id", told.ModelID, maxIDBytes); err != nil {
		return 0, nil, err
	}
	if n := len(told.Metadata); n > maxMetadata {
		return 0, nil, refuse("metadata", "has %d entries, at most %d", n, maxMetadata)
	}
	kept, created, err := s.store.addSession(Session{Session: told})
	return made(created), kept, err
}

// deleteSession also succeeds for an unknown session.
func (s *Server) deleteSession(r *http.Request) (int, any, error) {
	id := r.PathValue("id")
	return http.StatusOK, map[string]string{"deleted": id}, s.store.deleteSession(id)
}

func (s *Server) setStatus(r *http.Request) (int, any, error) {
	var wanted struct {
		Status string `json:"status"`
	}
	if err := inbound.Read(r, &wanted); err != nil {
		return 0, nil, err
	}
	if err := checkText("status", wanted.Status, maxStatusBytes); err != nil {
		return 0, nil, err
	}
	id := r.PathValue("id")
	kept, there, err := s.store.setStatus(id, wanted.Status)
	if err == nil && !there {
		err = inbound.Refusef(http.StatusNotFound, "session %q is not known", id)
	}
	return http.StatusOK, kept, err
}

func (s *Server) addUsage(r *http.Request) (int, any, error) {
	var u Usage
	if err := inbound.Read(r, &u.Usage); err != nil {
		return 0, nil, err
	}
	if err := checkText("session_id", u.SessionID, maxIDBytes); err != nil {
		return 0, nil, err
	}
	for _, count := range []struct {
		field string
		n     int64
	}{{"prompt_tokens", u.PromptTokens}, {"completion_tokens", u.CompletionTokens}, {"total_tokens", u.TotalTokens}} {
		if count.n < 0 || count.n > maxTokens {
			return 0, nil, refuse(count.field, "is %d, want 0 to %d", count.n, int64(maxTokens))
		}
	}
	u.TotalTokens = cmp.Or(u.TotalTokens, u.PromptTokens+u.CompletionTokens)
	key := r.Header.Get("Idempotency-Key")
	if len(key) > maxIDBytes {
		return 0, nil, refuse("Idempotency-Key", "has %d bytes, at most %d", len(key), maxIDBytes)
	}
	sum, counted, err := s.store.addUsage(key, u)
	return made(counted), sum, err
}

// getUsage returns zeros for a session without usage.
func (s *Server) getUsage(r *http.Request) (int, any, error) {
	id := r.PathValue("id")
	var sum Usage
	there, err := s.store.read(totals, id, &sum)
	if err == nil && !there {
		sum.SessionID = id
		_, _, err = s.find(sessions, "session", id, &Session{})
	}
	return http.StatusOK, sum, err
}

// list responds with a page of up to limit rows after an id.
func (s *Server) list(bucket []byte, name string) inbound.Call {
	return func(r *http.Request) (int, any, error) {
		limit := defaultLimit
		if text := r.URL.Query().Get("limit"); text != "" {
			n, err := strconv.Atoi(text)
			if err != nil || n < 1 || n > maxLimit {
				return 0, nil, refuse("limit", "is %.32q, want 1 to %d", text, maxLimit)
			}
			limit = n
		}
		rows, next, err := s.store.list(bucket, r.URL.Query().Get("after"), limit)
		page := map[string]any{name: rows}
		if next != "" {
			page["next"] = next
		}
		return http.StatusOK, page, err
	}
}
