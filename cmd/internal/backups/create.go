package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// fileMode keeps backups private: they hold all recorded content and the cluster's secret key.
const fileMode = 0o600

// A Creator takes full backups.
type Creator struct {
	Client graphgrpc.BackupServiceClient
	// Keys encrypt the backup under their active key. With nil, the backup is as the node sends it: encrypted with the
	// node's key if it has one.
	Keys *keyring.Keyring
	// Progress receives the number of bytes received so far. It may be nil.
	Progress func(bytes int64)
}

// To takes a full backup and writes it to w as it arrives, checking every block. The output is complete only if there
// is no error.
func (c Creator) To(ctx context.Context, w io.Writer) (backup.File, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.Client.Create(ctx, &pb.CreateBackupRequest{Plaintext: c.Keys != nil})
	if err != nil {
		return backup.File{}, err
	}
	checked, in := io.Pipe()
	looked := make(chan skimmed, 1)
	go func() {
		f, err := c.check(checked, w)
		checked.CloseWithError(errors.Join(err, io.ErrClosedPipe))
		looked <- skimmed{f, err}
	}()
	to := io.Writer(in)
	if c.Keys == nil {
		to = io.MultiWriter(w, in)
	}
	err = receive(stream, to, c.Progress)
	in.CloseWithError(err) // nil is the end of the file
	result := <-looked
	if err == nil || result.err != nil && errors.Is(err, io.ErrClosedPipe) {
		err = result.err
	}
	return result.file, err
}

type skimmed struct {
	file backup.File
	err  error
}

// check checks the blocks of a file as they arrive. With keys, it also writes them to w under the active one.
func (c Creator) check(r io.Reader, w io.Writer) (backup.File, error) {
	b, err := backup.NewReader(r)
	if err != nil {
		return backup.File{}, err
	}
	defer b.Close()
	if c.Keys != nil {
		return backup.Copy(w, b, c.Keys)
	}
	trailer, err := b.Skim()
	return backup.File{Header: b.Header(), Trailer: trailer}, err
}

func receive(stream interface {
	Recv() (*pb.CreateBackupResponse, error)
}, w io.Writer, progress func(int64)) error {
	for total := int64(0); ; {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		n, err := w.Write(m.Chunk)
		total += int64(n)
		if progress != nil {
			progress(total)
		}
		if err != nil {
			return fmt.Errorf("write the backup: %w", err)
		}
	}
}

// ToFile writes a full backup to a file, which atomically replaces any existing one once it is complete and synced. It
// rejects a path that is not a regular file, such as a device.
func (c Creator) ToFile(ctx context.Context, path string) (f backup.File, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return f, fmt.Errorf("%s is not a regular file: name one, or write to standard output", path)
	}
	err = writeFile(path, func(w io.Writer) (string, error) {
		f, err = c.To(ctx, w)
		return path, err
	})
	f.Name = path
	return f, err
}

// temporaryPrefix begins the names of incomplete files, which are in the same directory as the final ones.
const temporaryPrefix = ".backup-"

// writeFile writes a file that appears under the name that write returns.
func writeFile(beside string, write func(io.Writer) (name string, err error)) (err error) {
	dir := filepath.Dir(beside)
	file, err := os.CreateTemp(dir, temporaryPrefix+"*") // with mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(file.Name()))
		}
	}()
	name, err := write(file)
	if err = errors.Join(err, finish(file, err == nil)); err != nil {
		return err
	}
	return publish(file.Name(), name)
}

// finish closes a file, and syncs it first if it is complete.
func finish(file *os.File, whole bool) error {
	var err error
	if whole {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// publish durably renames a file to its final name.
func publish(temporary, name string) error {
	if err := errors.Join(os.Chmod(temporary, fileMode), os.Rename(temporary, name)); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(name))
}
