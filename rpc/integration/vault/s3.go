package vault

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/internal/shelf"
)

// S3 is what a bucket needs besides its name.
type S3 = s3.Access

// maxRecordBytes bounds records.
const maxRecordBytes = 1 << 20

// bucket is a vault in an S3 bucket:
//
//	<prefix>records/<id>                   what can be replaced; an archive is there when this is
//	<prefix>payloads/<id>/<SHA-256>        what cannot
//	<prefix>policies/<id>
//
// The payload is written first, under a name that depends on its content. So neither a crash nor a retry can pair a
// record with the wrong payload.
type bucket struct {
	*s3.Bucket
	spool string
	now   func() time.Time
	// locks are held while a record is read and then replaced, or its archive removed. They do not exclude other processes.
	locks locks
	// policiesSeen has the time at which each policy was last known to be in the bucket.
	policiesSeen sync.Map
}

func openS3(u *url.URL, o Options) (Vault, error) {
	c := o.HTTP
	c.Name, c.Timeout = "vault", o.Timeout
	host, err := s3.Open(u, o.S3, c)
	if err != nil {
		return nil, err
	}
	return &bucket{Bucket: host, spool: o.Spool, now: o.Now}, nil
}

func (b *bucket) recordOf(id string) string { return b.Prefix + "records/" + shelf.FileName(id) }
func (b *bucket) payloadsOf(id string) string {
	return b.Prefix + "payloads/" + shelf.FileName(id) + "/"
}
func (b *bucket) policyOf(id string) string { return b.Prefix + "policies/" + shelf.FileName(id) }

// answered maps S3 errors to this package's error kinds.
func answered(operation, id string, err error) error {
	if err == nil {
		return nil
	}
	var reply minio.ErrorResponse
	_ = errors.As(err, &reply)
	switch reply.StatusCode {
	case http.StatusNotFound:
		if reply.Code == minio.NoSuchKey {
			err = fmt.Errorf("%w: %w", ErrNotFound, err)
		}
	case http.StatusPreconditionFailed, http.StatusConflict:
		err = fmt.Errorf("%w: %w", ErrConflict, err)
	}
	return fmt.Errorf("vault: %s %s: %w", operation, id, err)
}

// coldError makes the error for a payload in cold storage, such as Glacier, match [errors.ErrUnsupported]: no retry reads it.
func coldError(err error) error {
	if reply, _ := errors.AsType[minio.ErrorResponse](err); reply.Code == "InvalidObjectState" {
		return fmt.Errorf("it is in cold storage: %w: %w", errors.ErrUnsupported, err)
	}
	return err
}

func notImplemented(err error) bool {
	return minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented
}

// putRecord writes a record if its ETag is still tag or, for an empty tag, if there is none. Where the service does not
// implement conditional writes (Backblaze B2), it checks the condition with a read just before the write. It does so after
// a refused ETag too, because some services refuse every quoted one.
func (b *bucket) putRecord(ctx context.Context, id string, r record, tag string) error {
	var conditional minio.PutObjectOptions
	if tag == "" {
		conditional.SetMatchETagExcept("*")
	} else {
		conditional.SetMatchETag(tag)
	}
	err := b.putJSON(ctx, b.recordOf(id), r, conditional)
	refusedTag := tag != "" && minio.ToErrorResponse(err).StatusCode == http.StatusPreconditionFailed
	if !notImplemented(err) && !refusedTag {
		return err
	}
	current, err := b.getJSON(ctx, b.recordOf(id), new(record))
	if err != nil && (tag != "" || !errors.Is(answered("read", id, err), ErrNotFound)) {
		return err
	}
	if current != tag {
		return ErrConflict
	}
	return b.putJSON(ctx, b.recordOf(id), r, minio.PutObjectOptions{})
}

func (b *bucket) putJSON(ctx context.Context, name string, value any, o minio.PutObjectOptions) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	o.ContentType = "application/json"
	return b.Put(ctx, name, bytes.NewReader(text), int64(len(text)), o)
}

// getJSON reads an object. The tag is that of its content, for [minio.PutObjectOptions.SetMatchETag].
func (b *bucket) getJSON(ctx context.Context, name string, into any) (tag string, err error) {
	o, err := b.GetObject(ctx, b.Name, name, minio.GetObjectOptions{})
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(o, maxRecordBytes))
	info, infoErr := o.Stat() // of what was read
	if err = errors.Join(err, infoErr, o.Close()); err != nil {
		return "", err
	}
	return info.ETag, json.Unmarshal(text, into)
}

func (b *bucket) record(ctx context.Context, id string) (r record, err error) {
	_, err = b.getJSON(ctx, b.recordOf(id), &r)
	return r, r.checkRead(err)
}

func (b *bucket) Store(ctx context.Context, item Item) (string, error) {
	id, _, err := b.StoreWithPolicy(ctx, item, "")
	return id, err
}

func (b *bucket) StoreWithPolicy(ctx context.Context, item Item, policyID string) (string, bool, error) {
	if err := item.check(); err != nil {
		return "", false, fmt.Errorf("vault: store: %w", err)
	}
	id, r := item.Manifest.ArchiveID, item.record()
	there, err := b.record(ctx, id)
	if err = answered("store", id, err); err == nil {
		return id, there.hasPolicy(policyID), b.same(there, item)
	} else if !errors.Is(err, ErrNotFound) {
		return "", false, err
	}
	payload := b.payloadsOf(id) + item.Manifest.PayloadSHA256
	if err := b.Put(ctx, payload, item.payload(), item.Payload.Size(), minio.PutObjectOptions{}); err != nil {
		return "", false, answered("store", id, err)
	}
	if policyID != "" && b.knowsPolicy(ctx, policyID) { // a missing policy would block the archive's deletion
		r.PolicyID = policyID
	}
	err = answered("store", id, b.putRecord(ctx, id, r, ""))
	if !errors.Is(err, ErrConflict) {
		return id, err == nil && r.hasPolicy(policyID), err
	}
	// Either a concurrent writer won, or this is the response to our own retry.
	if there, err = b.record(ctx, id); err != nil {
		return "", false, answered("store", id, err)
	}
	if there.Manifest.PayloadSHA256 != item.Manifest.PayloadSHA256 {
		err = answered("store", id, b.RemoveObject(ctx, b.Name, payload, minio.RemoveObjectOptions{}))
	}
	return id, there.hasPolicy(policyID), errors.Join(err, b.same(there, item))
}

// policyCheckInterval is how often uploads check that their policy is still in the bucket.
const policyCheckInterval = time.Minute

// knowsPolicy reports whether a policy was recently in the bucket.
func (b *bucket) knowsPolicy(ctx context.Context, id string) bool {
	if seen, ok := b.policiesSeen.Load(id); ok && b.now().Sub(seen.(time.Time)) < policyCheckInterval {
		return true
	}
	if _, err := b.getJSON(ctx, b.policyOf(id), new(Policy)); err != nil {
		return false
	}
	b.policiesSeen.Store(id, b.now())
	return true
}

func (b *bucket) same(there record, item Item) error {
	if !sameExport(there.Manifest, item.Manifest) {
		return fmt.Errorf("vault: store %s: %w", item.Manifest.ArchiveID, ErrConflict)
	}
	return nil
}

// Open fetches all of the payload first, as from a vault over HTTP.
func (b *bucket) Open(ctx context.Context, id string) (archive.Manifest, io.ReadCloser, error) {
	r, err := b.record(ctx, id)
	if err != nil {
		return archive.Manifest{}, nil, answered("open", id, err)
	}
	kept := &spool{folder: b.spool}
	o, err := b.GetObject(ctx, b.Name, b.payloadsOf(id)+r.Manifest.PayloadSHA256, minio.GetObjectOptions{})
	if err == nil {
		_, err = io.Copy(kept, io.LimitReader(o, r.Manifest.PayloadBytes+1)) // one more, so that the reader sees that it is too long
		err = errors.Join(err, o.Close())
	}
	if err != nil {
		return archive.Manifest{}, nil, errors.Join(answered("open", id, coldError(err)), kept.Close())
	}
	return r.Manifest, kept.reader(), nil
}

func (b *bucket) Stat(ctx context.Context, id string) (archive.Manifest, error) {
	r, err := b.record(ctx, id)
	return r.Manifest, answered("look for", id, err)
}

// maxChanges limits the retries of a record update that conflicts with another write.
const maxChanges = 8

// change updates a record with a compare-and-set, so that it cannot recreate one that was deleted meanwhile.
func (b *bucket) change(ctx context.Context, operation, id string, change func(*record) error) (err error) {
	defer b.locks.lock(id)()
	for range maxChanges {
		var r record
		var tag string
		if tag, err = b.getJSON(ctx, b.recordOf(id), &r); err == nil {
			err = change(&r)
		}
		if err != nil {
			return answered(operation, id, err)
		}
		if err = answered(operation, id, b.putRecord(ctx, id, r, tag)); !errors.Is(err, ErrConflict) {
			return err
		}
	}
	return err
}

func (b *bucket) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	return b.change(ctx, "set the manifest of", id, func(r *record) error {
		if !r.Manifest.SameArchive(m) {
			return ErrConflict
		}
		r.Manifest = m
		return nil
	})
}

func (b *bucket) List(ctx context.Context) iter.Seq2[string, error] { return b.list(ctx, []string{""}) }

// ListPrefixes also lists all ids whose object names are encoded, which hides their prefixes. No session's archive has one.
func (b *bucket) ListPrefixes(ctx context.Context, prefixes []string) iter.Seq2[string, error] {
	const encoded = "=" // see [shelf.FileName]
	return b.list(ctx, append([]string{encoded}, prefixes...))
}

// list walks the records whose object names begin with one of the prefixes.
func (b *bucket) list(ctx context.Context, prefixes []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		records := b.Prefix + "records/"
		for _, prefix := range prefixes {
			for o := range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: records + prefix, Recursive: true}) {
				if o.Err != nil {
					yield("", answered("list", b.Name, o.Err))
					return
				}
				if id, ours := shelf.NameOf(strings.TrimPrefix(o.Key, records)); ours && !yield(id, nil) {
					return
				}
			}
		}
	}
}

func (b *bucket) CreatePolicy(ctx context.Context, p Policy) (string, error) {
	if err := p.Check(); err != nil {
		return "", fmt.Errorf("vault: create policy: %w", err)
	}
	return p.PolicyID, answered("create policy", p.PolicyID, b.putJSON(ctx, b.policyOf(p.PolicyID), p, minio.PutObjectOptions{}))
}

func (b *bucket) ApplyPolicy(ctx context.Context, id, policyID string) error {
	if _, err := b.getJSON(ctx, b.policyOf(policyID), new(Policy)); err != nil {
		return answered("apply policy", policyID, err)
	}
	return b.change(ctx, "apply policy "+policyID+" to", id, func(r *record) error {
		r.PolicyID = policyID
		return nil
	})
}
