package depot

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// partBytes is how much of a backup is buffered and uploaded at a time. S3 allows 10,000 parts, or 312 GiB.
const partBytes = 32 << 20

// bucket stores files as the objects below a prefix. A versioned bucket keeps deleted objects according to its own
// rules.
type bucket struct{ *s3.Bucket }

func (b bucket) list(ctx context.Context) (map[string]int64, error) {
	names := map[string]int64{}
	for o := range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: b.Prefix}) {
		if o.Err != nil {
			return nil, o.Err
		}
		names[strings.TrimPrefix(o.Key, b.Prefix)] = o.Size
	}
	return names, nil
}

// put uploads a body of unknown size in parts. The object appears when the last request completes the upload.
func (b bucket) put(ctx context.Context, name string, body io.Reader, size int64) error {
	return b.Put(ctx, b.Prefix+name, body, size, minio.PutObjectOptions{PartSize: partBytes})
}

func (b bucket) open(ctx context.Context, name string) (io.ReadCloser, error) {
	return b.GetObject(ctx, b.Name, b.Prefix+name, minio.GetObjectOptions{})
}

func (b bucket) remove(ctx context.Context, name string) error {
	return b.RemoveObject(ctx, b.Name, b.Prefix+name, minio.RemoveObjectOptions{})
}

// tidy aborts abandoned multipart uploads, whose parts are invisible but still billed.
func (b bucket) tidy(ctx context.Context, before time.Time) (err error) {
	ctx, cancel := context.WithCancel(ctx) // ends the listing
	defer cancel()
	for u := range b.ListIncompleteUploads(ctx, b.Name, b.Prefix+"backup-", true) {
		switch {
		case u.Err != nil:
			return errors.Join(err, u.Err)
		case u.Initiated.Before(before):
			err = errors.Join(err, b.RemoveIncompleteUpload(ctx, b.Name, u.Key))
		}
	}
	return errors.Join(err, context.Cause(ctx)) // a cancelled listing ends without an error
}
