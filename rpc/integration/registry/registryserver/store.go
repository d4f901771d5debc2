package registryserver

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// The store's file in the data directory, and how long to wait for its lock.
const (
	fileName    = "registry.db"
	lockTimeout = time.Second
)

// The buckets of the file. Stored: never rename.
var (
	models   = []byte("models")   // id → Model
	sessions = []byte("sessions") // id → Session
	totals   = []byte("usage")    // session id → Usage, the sum of its reports
	reports  = []byte("reports")  // session id, 0, key → empty: the reports that the sum includes
)

// store keeps everything in one file. Each change is on disk when its call returns.
type store struct {
	db *bbolt.DB
	// readers is held by read transactions, which may still use free pages.
	readers sync.RWMutex
}

// openStore opens the file in a directory, and creates both if needed.
func openStore(folder string) (*store, error) {
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	path := filepath.Join(folder, fileName)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{Timeout: lockTimeout, FreelistType: bbolt.FreelistMapType})
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("%s is in use by another registry-server", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range [][]byte{models, sessions, totals, reports} {
			if _, err := tx.CreateBucketIfNotExists(name); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare %s: %w", path, err), db.Close())
	}
	return &store{db: db}, nil
}

func (s *store) close() error { return s.db.Close() }

func (s *store) view(read func(*bbolt.Tx) error) error {
	s.readers.RLock()
	defer s.readers.RUnlock()
	return s.db.View(read)
}

// get decodes a row into a value, and reports whether the row exists.
func get(tx *bbolt.Tx, bucket []byte, id string, into any) (bool, error) {
	text := tx.Bucket(bucket).Get([]byte(id))
	if text == nil {
		return false, nil
	}
	if err := json.Unmarshal(text, into); err != nil {
		return false, fmt.Errorf("%s %s is corrupt: %w", bucket, id, err)
	}
	return true, nil
}

func put(tx *bbolt.Tx, bucket []byte, id string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return fmt.Errorf("%s %s: %w", bucket, id, err)
	}
	return tx.Bucket(bucket).Put([]byte(id), text)
}

// read reads one row.
func (s *store) read(bucket []byte, id string, into any) (there bool, err error) {
	err = s.view(func(tx *bbolt.Tx) error {
		there, err = get(tx, bucket, id, into)
		return err
	})
	return there, err
}

// list returns the rows after an id verbatim, ordered by id. next is the cursor of the next page, or empty after the
// last.
func (s *store) list(bucket []byte, after string, limit int) (rows []json.RawMessage, next string, err error) {
	rows = []json.RawMessage{}
	err = s.view(func(tx *bbolt.Tx) error {
		c := tx.Bucket(bucket).Cursor()
		k, v := c.Seek([]byte(after))
		if after != "" && string(k) == after {
			k, v = c.Next()
		}
		last := ""
		for ; k != nil; k, v = c.Next() {
			if len(rows) == limit {
				next = last
				return nil
			}
			rows, last = append(rows, append(json.RawMessage{}, v...)), string(k)
		}
		return nil
	})
	return rows, next, err
}

// putModel inserts or replaces a model.
func (s *store) putModel(m Model) (created bool, err error) {
	err = s.db.Update(func(tx *bbolt.Tx) error {
		var old Model
		there, err := get(tx, models, m.ModelID, &old)
		if err != nil {
			return err
		}
		created = !there
		if m.CreatedAt == nil {
			m.CreatedAt = old.CreatedAt
		}
		if m.CreatedAt == nil {
			m.CreatedAt = now()
		}
		return put(tx, models, m.ModelID, m)
	})
	return created, err
}

// addSession stores a session. The first registration wins.
func (s *store) addSession(told Session) (kept Session, created bool, err error) {
	err = s.db.Update(func(tx *bbolt.Tx) error {
		there, err := get(tx, sessions, told.SessionID, &kept)
		if err != nil || there {
			return err
		}
		kept, created = told, true
		kept.Status, kept.CreatedAt = statusActive, now()
		return put(tx, sessions, told.SessionID, kept)
	})
	return kept, created, err
}

// setStatus changes the status of a session, if it is there.
func (s *store) setStatus(id, status string) (kept Session, there bool, err error) {
	err = s.db.Update(func(tx *bbolt.Tx) error {
		if there, err = get(tx, sessions, id, &kept); err != nil || !there {
			return err
		}
		kept.Status = status
		return put(tx, sessions, id, kept)
	})
	return kept, there, err
}

// deleteSession deletes a session with its usage, and removes their bytes from the file.
func (s *store) deleteSession(id string) error {
	err := s.db.Update(func(tx *bbolt.Tx) error {
		err := errors.Join(tx.Bucket(sessions).Delete([]byte(id)), tx.Bucket(totals).Delete([]byte(id)))
		prefix := []byte(id + "\x00")
		var seen [][]byte
		c := tx.Bucket(reports).Cursor()
		for k, _ := c.Seek(prefix); bytes.HasPrefix(k, prefix); k, _ = c.Next() {
			seen = append(seen, bytes.Clone(k))
		}
		for _, k := range seen {
			err = errors.Join(err, tx.Bucket(reports).Delete(k))
		}
		return err
	})
	if err != nil {
		return err
	}
	return s.zeroFreePages()
}

// zeroFreePages overwrites the pages that hold earlier versions of rows. The next commit could overwrite any of them too, so
// recovery from a crash needs none.
func (s *store) zeroFreePages() error {
	s.readers.Lock()
	defer s.readers.Unlock()
	tx, err := s.db.Begin(true) // it excludes other writers
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	file, err := os.OpenFile(s.db.Path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	zeros := make([]byte, s.db.Info().PageSize)
	content := make([]byte, len(zeros))
	for id := 0; ; id++ {
		page, err := tx.Page(id)
		if page == nil {
			return errors.Join(err, file.Sync())
		}
		if page.Type != "free" {
			continue
		}
		offset := int64(id) * int64(len(zeros))
		_, err = file.ReadAt(content, offset)
		if err == nil && !bytes.Equal(content, zeros) {
			_, err = file.WriteAt(zeros, offset)
		}
		if err != nil {
			return fmt.Errorf("overwrite free page %d: %w", id, err)
		}
	}
}

// addUsage adds to a session's usage, unless the key was already counted.
func (s *store) addUsage(key string, u Usage) (sum Usage, counted bool, err error) {
	err = s.db.Update(func(tx *bbolt.Tx) error {
		if _, err := get(tx, totals, u.SessionID, &sum); err != nil {
			return err
		}
		if key != "" {
			row := []byte(u.SessionID + "\x00" + key)
			if tx.Bucket(reports).Get(row) != nil {
				return nil
			}
			if err := tx.Bucket(reports).Put(row, []byte{}); err != nil {
				return err
			}
		}
		counted = true
		sum.SessionID = u.SessionID
		sum.PromptTokens += u.PromptTokens
		sum.CompletionTokens += u.CompletionTokens
		sum.TotalTokens += u.TotalTokens
		sum.Reports++
		return put(tx, totals, u.SessionID, sum)
	})
	return sum, counted, err
}

func now() string { return time.Now().UTC().Format(time.RFC3339) }
