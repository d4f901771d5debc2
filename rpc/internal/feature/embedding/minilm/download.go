package minilm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	defaultHub = "https://huggingface.co"
	// stallTimeout ends a download that receives nothing. A slow one has no limit.
	stallTimeout = time.Minute
	// A partial file that has not been written for abandonedAfter is that of a process that was killed.
	abandonedAfter = 10 * stallTimeout
	partialSuffix  = ".partial"
)

var errStalled = fmt.Errorf("no data for %v", stallTimeout)

// A Download fetches the files that a directory lacks. Several processes may share the directory: each writes a partial
// file of its own, and renames it once the checksum is right.
type Download struct {
	Model *Spec
	Dir   string
	// Hub is the URL of Hugging Face or a mirror. If it is empty, Hugging Face is used.
	Hub string
	// transport replaces the network in tests.
	transport http.RoundTripper
	received  atomic.Int64
	throttle  outbound.Throttle
}

// Progress returns the bytes that the current or last attempt has received, and the size of the model.
func (d *Download) Progress() (received, total int64) {
	return d.received.Load(), d.Model.vocabulary.size + d.Model.weights.size
}

// Run makes one attempt, but sends no request before an earlier Retry-After has passed. It leaves an existing file alone,
// whatever its content. Its error is an [Error].
func (d *Download) Run(ctx context.Context) error {
	d.received.Store(0)
	for _, f := range d.Model.files() {
		if err := d.fetch(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func (d *Download) fetch(ctx context.Context, f file) error {
	dir := d.Model.locate(d.Dir)
	path := filepath.Join(dir, f.name)
	if exists(path) {
		return nil
	}
	partial, err := createPartial(dir, f)
	if err != nil {
		return downloadError(f, err)
	}
	defer func() { _ = os.Remove(partial.Name()) }() // it is gone after the rename
	err = d.receive(ctx, f, partial)
	if err == nil {
		_ = partial.Chmod(0o644) // #nosec G302 -- a public model, for other users of the directory; some file systems have no modes
		err = partial.Sync()
	}
	err = cmp.Or(err, partial.Close())
	if err == nil && !exists(path) {
		err = os.Rename(partial.Name(), path)
	}
	if err != nil {
		return downloadError(f, err)
	}
	return nil
}

// createPartial creates the file that a download writes to, and removes abandoned ones.
func createPartial(dir string, f file) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	pattern := f.name + ".*" + partialSuffix
	names, _ := fs.Glob(os.DirFS(dir), pattern) // the pattern is valid
	for _, name := range names {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			_ = os.Remove(path) // it only takes space
		}
	}
	return os.CreateTemp(dir, pattern)
}

// receive writes a file's content to out, and verifies it. Unlike an outbound.Client it follows redirects: Hugging Face
// serves large files from other hosts, and the request has no key.
func (d *Download) receive(ctx context.Context, f file, out io.Writer) error {
	if err := d.throttle.Await(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	hub := strings.TrimRight(cmp.Or(d.Hub, defaultHub), "/")
	address := hub + "/" + d.Model.Repository() + "/resolve/" + d.Model.commit + "/" + f.name
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil || request.URL.Host == "" {
		return errHub // err quotes the URL, which may contain a password
	}
	response, err := (&http.Client{Transport: guardedTransport{d.transport}}).Do(request)
	if failure, ok := errors.AsType[*url.Error](err); ok {
		return cmp.Or(context.Cause(ctx), failure.Err) // the URL of a redirect contains a signature
	}
	defer response.Body.Close()
	d.throttle.Observe(response)
	if response.StatusCode != http.StatusOK {
		return &outbound.StatusError{Status: response.StatusCode}
	}
	progress := writerFunc(func(p []byte) (int, error) {
		stall.Reset(stallTimeout)
		d.received.Add(int64(len(p)))
		return out.Write(p)
	})
	if err := f.verify(io.TeeReader(response.Body, progress)); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// A guardedTransport applies the address rules of package outbound to a request and to each of its redirects.
type guardedTransport struct {
	// network is nil, except in tests.
	network http.RoundTripper
}

func (g guardedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	transport, err := outbound.NewTransport(outbound.Config{
		Name: "model download", URL: r.URL.String(), PrivateNetworks: true, Transport: g.network,
		Timeout: 2 * stallTimeout, // the download's own timer comes first
	})
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Close = true // the transport is not used again
	return transport.RoundTrip(r)
}

var errHub = errors.New("HF_ENDPOINT must have the form https://host")

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(p []byte) (int, error) { return w(p) }

func downloadError(f file, err error) error {
	refusal, isStatus := errors.AsType[*outbound.StatusError](outbound.Cause(err))
	_, isPath := errors.AsType[*fs.PathError](err)
	_, isRename := errors.AsType[*os.LinkError](err)
	reason := "no connection to Hugging Face or HF_ENDPOINT"
	switch {
	case isStatus:
		reason = fmt.Sprintf("HTTP %d", refusal.Status)
	case errors.Is(err, errStalled), errors.Is(err, errHub):
		reason = err.Error()
	case errors.Is(err, outbound.ErrForbidden):
		reason = "the host's address is not allowed, or needs https"
	case isPath, isRename:
		reason = "--local-embeddings-dir cannot be written"
	case errors.Is(err, errChecksum):
		reason = "it has the wrong checksum"
	case errors.Is(err, io.ErrUnexpectedEOF):
		reason = "it was cut off"
	}
	return &Error{Summary: fmt.Sprintf("the download of %s failed (%s)", f.name, reason), Cause: err}
}
