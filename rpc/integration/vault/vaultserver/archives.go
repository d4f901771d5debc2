package vaultserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
)

// maxList is how many archives are listed at a time.
const maxList = 1000

var errCorruptRecord = errors.New("corrupt record")

// record reads the record of an archive. With errCorruptRecord, it returns one that has only the id.
func (s *Server) record(id string) (rec record, err error) {
	text, err := s.archives.Record(id)
	if err != nil {
		return rec, err
	}
	if json.Unmarshal(text, &rec) != nil || rec.ID == "" {
		return record{ID: id}, errCorruptRecord
	}
	return rec, nil
}

func (s *Server) setRecord(rec record) error {
	text, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return s.archives.SetRecord(rec.ID, text)
}

// known returns the record of an archive. Clients recognize this server's 404 and 422 by how their messages begin.
func (s *Server) known(id string) (record, error) {
	rec, err := s.record(id)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, shelf.ErrName) {
		return rec, inbound.Refusef(http.StatusNotFound, "there is no archive %.200s", id)
	}
	if errors.Is(err, errCorruptRecord) {
		return rec, inbound.Refusef(http.StatusUnprocessableEntity, "corrupt record of archive %.200s: it can only be deleted", id)
	}
	return rec, err
}

// get streams an archive. If it fails midway, it aborts the response so that the client cannot mistake it for complete.
func (s *Server) get(w http.ResponseWriter, r *http.Request) {
	rec, body, err := s.open(r.PathValue("id"))
	if err != nil {
		inbound.JSON(s.config.Logger, func(*http.Request) (int, any, error) { return 0, nil, err }).ServeHTTP(w, r)
		return
	}
	defer body.Close()
	begin, _ := json.Marshal(struct { // strings, numbers and a time that was read from JSON always encode
		ID            string    `json:"id"`
		SessionID     string    `json:"session_id"`
		ArchivedAt    time.Time `json:"archived_at"`
		RetentionDays int       `json:"retention_days"`
		Tags          []string  `json:"tags"`
		PolicyID      string    `json:"policy_id,omitempty"`
	}{rec.ID, rec.SessionID, rec.ArchivedAt, rec.RetentionDays, rec.Tags, rec.PolicyID})
	head := strings.TrimSuffix(string(begin), "}") + `,"data":`
	size := int64(len(head)) + rec.Bytes + int64(len(rec.Manifest)) - (rec.ManifestEnd - rec.ManifestAt) + 1
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Content-Length", strconv.FormatInt(size, 10))
	if _, err := io.Copy(w, io.MultiReader(strings.NewReader(head), dataOf(rec, body), strings.NewReader("}"))); err != nil {
		s.config.Logger.Debug("a response was aborted", "archive", rec.ID, "error", err)
		panic(http.ErrAbortHandler)
	}
}

func (s *Server) open(id string) (record, *os.File, error) {
	rec, err := s.known(id)
	if err != nil {
		return rec, nil, err
	}
	body, err := s.archives.Body(rec.ID)
	if errors.Is(err, fs.ErrNotExist) {
		err = inbound.Refusef(http.StatusNotFound, "there is no archive %.200s any more", id)
	}
	return rec, body, err
}

// dataOf returns an archive's data with its current manifest.
func dataOf(rec record, body *os.File) io.Reader {
	if rec.Manifest == nil {
		return body
	}
	return io.MultiReader(io.NewSectionReader(body, 0, rec.ManifestAt), strings.NewReader(string(rec.Manifest)),
		io.NewSectionReader(body, rec.ManifestEnd, rec.Bytes-rec.ManifestEnd))
}

func (s *Server) list(r *http.Request) (int, any, error) {
	limit, after := maxList, r.URL.Query().Get("after")
	if text := r.URL.Query().Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > maxList {
			return 0, nil, inbound.Refusef(http.StatusBadRequest, "limit is %.40q, use 1 to %d", text, maxList)
		}
		limit = n
	}
	if len(after) > shelf.MaxName {
		return 0, nil, inbound.Refusef(http.StatusBadRequest, "after is not an archive_id")
	}
	page := struct {
		Archives []record `json:"archives"`
		Next     string   `json:"next,omitempty"`
	}{Archives: []record{}}
	for id, err := range s.archives.Names(after) {
		if err != nil {
			return 0, nil, err
		}
		if len(page.Archives) == limit {
			page.Next = page.Archives[limit-1].ID
			break
		}
		rec, err := s.record(id)
		if errors.Is(err, fs.ErrNotExist) {
			continue // gone meanwhile
		}
		if err != nil && !errors.Is(err, errCorruptRecord) {
			return 0, nil, err
		}
		rec.Manifest = nil // the client has it from the archive
		page.Archives = append(page.Archives, rec)
	}
	return http.StatusOK, page, nil
}

// discard removes an archive permanently, unless it is under a legal hold.
func (s *Server) discard(rec record) error {
	if err := s.policies.Held(rec.PolicyID); errors.Is(err, vault.ErrHeld) {
		return inbound.Refusef(http.StatusLocked, "archive %s: %v", rec.ID, err)
	} else if err != nil {
		return err
	}
	return s.archives.Remove(rec.ID)
}

func (s *Server) remove(r *http.Request) (int, any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec, err := s.known(r.PathValue("id"))
	if rec.ID == "" { // a corrupt record has an id
		for _, err := range s.archives.Names("") { // an unmounted volume has no archive either
			if err != nil {
				return 0, nil, fmt.Errorf("check that the data directory is mounted: %w", err)
			}
			break
		}
		return 0, nil, err
	}
	if err := s.discard(rec); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, map[string]any{"archive_id": rec.ID, "deleted": true}, nil
}

func (s *Server) createPolicy(r *http.Request) (int, any, error) {
	var p vault.Policy
	if err := inbound.Read(r, &p); err != nil {
		return 0, nil, err
	}
	if err := p.Check(); err != nil {
		return 0, nil, inbound.Refusef(http.StatusBadRequest, "%v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.policies.Set(p); err != nil {
		return 0, nil, err
	}
	return http.StatusCreated, p, nil
}

func (s *Server) applyPolicy(r *http.Request) (int, any, error) {
	var asked struct {
		PolicyID string `json:"policy_id"`
	}
	if err := inbound.Read(r, &asked); err != nil {
		return 0, nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	rec, err := s.known(r.PathValue("id"))
	if err != nil {
		return 0, nil, err
	}
	if _, err := s.policies.Get(asked.PolicyID); errors.Is(err, fs.ErrNotExist) || errors.Is(err, shelf.ErrName) {
		return 0, nil, inbound.Refusef(http.StatusNotFound, "there is no policy %.200q", asked.PolicyID)
	} else if err != nil {
		return 0, nil, err
	}
	rec.PolicyID = asked.PolicyID
	if err := s.setRecord(rec); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, map[string]string{"archive_id": rec.ID, "policy_id": rec.PolicyID}, nil
}

func (s *Server) sweepAgainAndAgain(ctx context.Context) {
	ticker := time.NewTicker(sweepEvery)
	defer ticker.Stop()
	for {
		if n, err := s.Sweep(ctx); err != nil && ctx.Err() == nil {
			s.config.Logger.Error("delete expired archives", "deleted", n, "error", err)
		} else if n > 0 {
			s.config.Logger.Info("deleted expired archives", "archives", n)
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// Sweep deletes the expired archives, and returns their number.
func (s *Server) Sweep(ctx context.Context) (deleted int, err error) {
	now := s.config.Now()
	for id, err := range s.archives.Names("") {
		if err == nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return deleted, err
		}
		gone, err := s.sweepOne(id, now)
		if err != nil {
			return deleted, err
		}
		if gone {
			deleted++
		}
	}
	return deleted, nil
}

func (s *Server) sweepOne(id string, now time.Time) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rec, err := s.record(id)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errCorruptRecord) {
		return false, nil
	}
	if err != nil || rec.PolicyID == "" {
		return false, err
	}
	p, err := s.policies.Get(rec.PolicyID)
	if err != nil || !p.Due(rec.ArchivedAt, rec.RetentionDays, now) {
		return false, err
	}
	return true, s.discard(rec)
}
