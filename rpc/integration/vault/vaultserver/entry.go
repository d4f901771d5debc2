package vaultserver

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jsonstream"
)

// Bounds of an entry, without its data.
const (
	maxTags    = 100
	maxField   = 64 << 10
	bufferSize = 64 << 10
)

// record is what is kept beside the data of an archive.
type record struct {
	ID            string    `json:"archive_id"`
	SessionID     string    `json:"session_id"`
	ArchivedAt    time.Time `json:"archived_at"`
	RetentionDays int       `json:"retention_days"`
	Tags          []string  `json:"tags"`
	PolicyID      string    `json:"policy_id,omitempty"`
	// These describe the data, as JSON without white space.
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Manifest replaces the bytes from ManifestAt to ManifestEnd of the data.
	Manifest    json.RawMessage `json:"manifest,omitempty"`
	ManifestAt  int64           `json:"manifest_at,omitempty"`
	ManifestEnd int64           `json:"manifest_end,omitempty"`
}

// fault is a server-side error, from the disk, as opposed to invalid input.
type fault struct{ error }

func (f fault) Unwrap() error { return f.error }

// keep writes data into a draft.
type keep struct{ draft *shelf.Draft }

func (k keep) Write(p []byte) (int, error) {
	n, err := k.draft.Write(p)
	if err != nil {
		err = fault{err}
	}
	return n, err
}

// readEntry reads an archive from a request, and writes its data to a draft. After a problem, which is an invalid
// entry, the next entry can be read; an err ends the request.
func (s *Server) readEntry(from *jsonstream.Reader, draft *shelf.Draft) (rec record, problem, err error) {
	if err := from.Object(); err != nil {
		return rec, nil, err
	}
	fields := map[string]any{"id": &rec.ID, "session_id": &rec.SessionID, "archived_at": &rec.ArchivedAt, "retention_days": &rec.RetentionDays, "tags": &rec.Tags}
	for {
		name, more, err := from.Member()
		if err != nil {
			return rec, nil, err
		}
		if !more {
			break
		}
		into, known := fields[name]
		switch {
		case name == "data" && rec.SHA256 != "":
			return rec, nil, inbound.Refusef(http.StatusBadRequest, "duplicate data")
		case name == "data":
			out, sum := bufio.NewWriterSize(keep{draft}, bufferSize), sha256.New()
			size := &counter{}
			err = errors.Join(from.Copy(io.MultiWriter(out, sum, size)), out.Flush())
			rec.Bytes, rec.SHA256 = size.n, hex.EncodeToString(sum.Sum(nil))
		case known:
			var raw []byte
			if raw, err = from.Value(maxField); err == nil {
				if wrong := json.Unmarshal(raw, into); wrong != nil {
					problem = errors.Join(problem, fmt.Errorf("%s: %w", name, wrong))
				}
			}
		default:
			err = from.Copy(io.Discard)
		}
		if err != nil {
			return rec, nil, err
		}
	}
	return rec, errors.Join(problem, s.check(&rec)), nil
}

type counter struct{ n int64 }

func (c *counter) Write(p []byte) (int, error) {
	c.n += int64(len(p))
	return len(p), nil
}

// check fills in defaults and reports invalid fields.
func (s *Server) check(rec *record) error {
	if rec.ID == "" {
		rec.ID = rand.Text()
	}
	if rec.ArchivedAt.IsZero() {
		rec.ArchivedAt = s.config.Now().UTC()
	}
	switch {
	case len(rec.ID) > shelf.MaxName:
		return fmt.Errorf("id has %d bytes, at most %d", len(rec.ID), shelf.MaxName)
	case rec.ID == "." || rec.ID == "..":
		return errors.New("id cannot be used in a URL")
	case rec.SessionID == "":
		return errors.New("session_id is missing")
	case rec.SHA256 == "":
		return errors.New("data is missing")
	case rec.RetentionDays < 0 || rec.RetentionDays > vault.MaxRetentionDays:
		return fmt.Errorf("retention_days is %d, use 0 to %d", rec.RetentionDays, vault.MaxRetentionDays)
	case len(rec.Tags) > maxTags:
		return fmt.Errorf("there are %d tags, at most %d", len(rec.Tags), maxTags)
	}
	return nil
}

// take reads an entry and stores it. created is false if it already existed.
func (s *Server) take(from *jsonstream.Reader) (rec record, created bool, problem, err error) {
	draft, err := s.archives.Draft()
	if err != nil {
		return rec, false, nil, err
	}
	defer func() { err = errors.Join(err, draft.Close()) }()
	rec, problem, err = s.readEntry(from, draft)
	if err != nil || problem != nil {
		return rec, false, problem, reading(err)
	}
	text, err := json.Marshal(rec)
	if err != nil {
		return rec, false, nil, err
	}
	manifest, isArchive := manifestOf(draft)
	err = draft.Put(rec.ID, text)
	if !errors.Is(err, fs.ErrExist) {
		return rec, err == nil, nil, err
	}
	there, err := s.record(rec.ID)
	if err != nil {
		return rec, false, nil, err
	}
	if there.SHA256 != rec.SHA256 && !(isArchive && s.holds(there, manifest)) {
		return rec, false, inbound.Refusef(http.StatusConflict, "id %s is taken by an archive with other data", rec.ID), nil
	}
	return there, false, nil, nil
}

// manifestOf returns the manifest if the data is an archive in this project's format. It reads only the beginning.
func manifestOf(data io.ReaderAt) (archive.Manifest, bool) {
	m, _, err := archive.ReadDocument(jsonstream.NewReader(io.NewSectionReader(data, 0, 2*archive.MaxManifestBytes)))
	return m, err == nil
}

// holds reports whether the stored archive has the same export. Its bytes cannot be compared, because they differ each
// time an export is archived.
func (s *Server) holds(there record, m archive.Manifest) bool {
	body, err := s.archives.Body(there.ID)
	if err != nil {
		return false
	}
	defer body.Close()
	old, ok := manifestOf(body)
	if !ok {
		return false
	}
	return old.SessionID == m.SessionID && old.ExportSHA256 == m.ExportSHA256 && old.ExportBytes == m.ExportBytes
}

// reading distinguishes invalid client input from server failures.
func reading(err error) error {
	switch {
	case err == nil || errors.As(err, new(*inbound.Refusal)) || errors.As(err, new(fault)):
		return err
	case errors.As(err, new(*http.MaxBytesError)), errors.Is(err, jsonstream.ErrTooLarge):
		return inbound.Refusef(http.StatusRequestEntityTooLarge, "%v", err)
	}
	return inbound.Refusef(http.StatusBadRequest, "read the request: %v", err)
}

func (s *Server) store(r *http.Request) (int, any, error) {
	from := jsonstream.NewReader(r.Body)
	rec, created, problem, err := s.take(from)
	if err == nil && problem != nil {
		err = problem
		if !errors.As(problem, new(*inbound.Refusal)) {
			err = inbound.Refusef(http.StatusBadRequest, "%v", problem)
		}
	}
	if err != nil {
		return 0, nil, err
	}
	status := http.StatusOK
	if created {
		status = http.StatusCreated
	}
	return status, rec, nil
}

func (s *Server) storeBatch(r *http.Request) (int, any, error) {
	type failure struct {
		SessionID string `json:"session_id"`
		Error     string `json:"error"`
	}
	archived, failed := []string{}, []failure{}
	from := jsonstream.NewReader(r.Body)
	if err := from.Array(); err != nil {
		return 0, nil, reading(err)
	}
	for {
		more, err := from.Element()
		if err != nil {
			return 0, nil, reading(err)
		}
		if !more {
			break
		}
		if len(archived)+len(failed) == vault.MaxBatch {
			return 0, nil, inbound.Refusef(http.StatusBadRequest, "more than %d archives", vault.MaxBatch)
		}
		rec, _, problem, err := s.take(from)
		if err != nil {
			return 0, nil, err
		}
		if problem != nil {
			failed = append(failed, failure{rec.SessionID, problem.Error()})
			continue
		}
		archived = append(archived, rec.ID)
	}
	return http.StatusOK, map[string]any{"archived": archived, "failed": failed, "total": len(archived) + len(failed), "success_count": len(archived)}, nil
}

// setManifest replaces the manifest in the data with one whose key was rewrapped.
func (s *Server) setManifest(r *http.Request) (int, any, error) {
	text, err := io.ReadAll(io.LimitReader(r.Body, archive.MaxManifestBytes+1))
	if err != nil {
		return 0, nil, reading(err)
	}
	m, err := archive.ParseManifest(text)
	if err != nil {
		return 0, nil, inbound.Refusef(http.StatusBadRequest, "%v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	rec, err := s.known(r.PathValue("id"))
	if err != nil {
		return 0, nil, err
	}
	at, old, err := s.manifestIn(rec)
	if err != nil {
		return 0, nil, err
	}
	was, err := archive.ParseManifest(old)
	if err != nil || !was.SameArchive(m) {
		return 0, nil, inbound.Refusef(http.StatusConflict, "the manifest belongs to another archive")
	}
	rec.Manifest = text
	rec.ManifestAt = at
	rec.ManifestEnd = at + int64(len(old))
	if err := s.setRecord(rec); err != nil {
		return 0, nil, err
	}
	return http.StatusOK, m, nil
}

// manifestIn finds the manifest in the data of an archive.
func (s *Server) manifestIn(rec record) (int64, []byte, error) {
	body, err := s.archives.Body(rec.ID)
	if err != nil {
		return 0, nil, err
	}
	defer body.Close()
	head := make([]byte, 2*archive.MaxManifestBytes)
	n, err := io.ReadFull(body, head)
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return 0, nil, err
	}
	begin := []byte(`{"format":"` + archive.Format + `","manifest":`)
	if !bytes.HasPrefix(head[:n], begin) {
		return 0, nil, inbound.Refusef(http.StatusConflict, "the data is not an archive of format %s", archive.Format)
	}
	old, err := jsonstream.NewReader(bytes.NewReader(head[len(begin):n])).Value(archive.MaxManifestBytes)
	return int64(len(begin)), old, err
}
