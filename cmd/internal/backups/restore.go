package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A Restore creates a new cluster's data directory from a full backup and increments.
type Restore struct {
	// Full names a full backup. If it is empty, the latest suitable one in Folder is used.
	Full string
	// Fetch downloads Full into a directory and returns its path. It is nil if Full is a local path.
	Fetch func(folder string) (path string, err error)
	// Folder has the increments; empty for none.
	Folder Folder
	Until  backup.Until
	// Into describes the directory to create. Run sets its Fill and Amend, and its Store.Keys also decrypt the backups.
	Into cluster.Restore
	// Amend may change or refuse the loaded state. repository is the one that the full backup records. It may be nil.
	Amend func(rows *store.Store, repository string) error
	// Report receives messages about unused files. It is required.
	Report func(text string)
	// Progress receives the number of bytes read across all files; an error aborts the restore. It may be nil.
	Progress func(done, total int64) error
}

// Restored is the result of a restore.
type Restored struct {
	cluster.Restored
	backup.Choice
	// Folder is the directory that was created.
	Folder string
	// CreatedOperatorKey is true if the directory got a new operator key.
	CreatedOperatorKey bool
}

// Run performs the restore. On failure it leaves no data in the directory. If the backup's server had a generated
// operator key, the directory has one before a server can start on it.
func (r Restore) Run() (done Restored, err error) {
	done.Folder = r.Into.Folder
	fetched := identity.Folder(r.Into.Folder).Fetched()
	r.Into.Fill = func(rows *store.Store) (issued graph.Revision, err error) {
		if r.Fetch != nil {
			if r.Full, err = r.fetch(fetched); err != nil {
				return 0, err
			}
		}
		if done.Choice, err = r.choose(); err != nil {
			return 0, err
		}
		if err := errors.Join(r.fill(rows, done.Choice), os.RemoveAll(fetched)); err != nil {
			return 0, err
		}
		if done.Full.Header.GetHasGeneratedKey() {
			done.CreatedOperatorKey, err = r.ensureOperatorKey()
		}
		return done.Issued, err
	}
	if r.Amend != nil {
		r.Into.Amend = func(rows *store.Store) error { return r.Amend(rows, done.Full.Header.GetRepository()) }
	}
	done.Restored, err = r.Into.Run()
	return done, err
}

func (r Restore) ensureOperatorKey() (created bool, err error) {
	path := filepath.Join(r.Into.Folder, identity.OperatorKeyName)
	created, err = setting.EnsureSecretFile(path)
	if err != nil {
		return false, fmt.Errorf("operator key %s: %w", path, err)
	}
	return created, nil
}

func (r Restore) fetch(folder string) (path string, err error) {
	if err := os.Mkdir(folder, 0o700); err != nil {
		return "", err
	}
	return r.Fetch(folder)
}

func (r Restore) choose() (backup.Choice, error) {
	var files []backup.File
	if r.Folder != "" {
		var damaged []Damaged
		var err error
		if files, damaged, err = r.Folder.Files(); err != nil {
			return backup.Choice{}, err
		}
		for _, d := range damaged {
			r.Report(fmt.Sprintf("skipping %s: %v", d.Name, d.Err))
		}
	}
	if r.Full == "" {
		return backup.Choose(files, nil, r.Until)
	}
	full, err := Look(r.Full)
	if err != nil {
		return backup.Choice{}, err
	}
	return backup.Choose(files, &full, r.Until)
}

// fill reads the files into the store.
func (r Restore) fill(rows *store.Store, c backup.Choice) error {
	progress := &progress{tell: r.Progress}
	for _, f := range append([]backup.File{c.Full}, c.Increments...) {
		if err := f.RequireKey(r.Into.Store.Keys); err != nil {
			return fmt.Errorf("%s: %w", filepath.Base(f.Name), err)
		}
		info, err := os.Stat(f.Name)
		if err != nil {
			return err
		}
		progress.total += info.Size()
	}
	err := r.read(c.Full.Name, progress, func(b *backup.Reader) error {
		_, err := backup.Load(b, rows, progress.at)
		return err
	})
	if err != nil {
		return err
	}
	// The machine is not closed: the store is the caller's.
	replay, err := backup.NewReplay(fsm.New(rows), r.Until)
	if err != nil {
		return err
	}
	for _, f := range c.Increments {
		if replay.Done() {
			break
		}
		if err := r.read(f.Name, progress, replay.File); err != nil {
			return err
		}
	}
	return replay.Finish()
}

// read opens a file, and adds its name to any error.
func (r Restore) read(name string, p *progress, fn func(*backup.Reader) error) (err error) {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	b, err := backup.NewReader(file)
	if err == nil {
		defer b.Close()
		err = b.Decrypt(r.Into.Store.Keys)
	}
	if err == nil {
		err = fn(b)
	}
	if err == nil {
		p.before += b.Offset()
		err = p.at(0)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", filepath.Base(name), err)
	}
	return nil
}

// progress adds up files.
type progress struct {
	tell          func(done, total int64) error
	before, total int64
}

func (p *progress) at(bytes int64) error {
	if p.tell == nil {
		return nil
	}
	return p.tell(p.before+bytes, p.total)
}
