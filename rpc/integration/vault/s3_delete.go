package vault

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

func (b *bucket) Delete(ctx context.Context, id string) error {
	defer b.locks.lock(id)()
	r, err := b.record(ctx, id)
	err = answered("delete", id, err)
	if err != nil && !errors.Is(err, ErrNotFound) && !errors.Is(err, archive.ErrDamaged) {
		return err
	}
	if r.PolicyID != "" {
		var p Policy
		if _, err := b.getJSON(ctx, b.policyOf(r.PolicyID), &p); err != nil {
			return fmt.Errorf("vault: delete %s: check whether policy %s is a legal hold: %w", id, r.PolicyID, err)
		}
		if p.LegalHold {
			return fmt.Errorf("vault: delete %s: %w", id, ErrHeld)
		}
	}
	// Without a record there can still be old versions, or the payload of an interrupted upload or deletion.
	if err = b.removeAll(ctx, b.recordOf(id)); err == nil {
		err = b.removeAll(ctx, b.payloadsOf(id))
	}
	if err != nil { // never ErrNotFound, which callers take for success
		return fmt.Errorf("vault: delete %s: %w", id, err)
	}
	return nil
}

// removeAll deletes every version of the object called name or, if name ends in a slash, of the objects below it. In a
// versioned bucket a plain delete would only hide them.
func (b *bucket) removeAll(ctx context.Context, name string) error {
	objects, err := b.objects(ctx, name, true)
	if notImplemented(err) { // Cloudflare R2 has no versions
		if err = b.checkUnversioned(ctx); err == nil {
			objects, err = b.objects(ctx, name, false)
		}
	}
	if err != nil {
		return fmt.Errorf("list object versions: %w", err)
	}
	for _, o := range objects {
		err := b.RemoveObject(ctx, b.Name, o.Key, minio.RemoveObjectOptions{VersionID: o.VersionID})
		switch reply := minio.ToErrorResponse(err); {
		case err == nil, reply.Code == minio.NoSuchKey, reply.Code == minio.NoSuchVersion: // or another node deleted it
		case reply.StatusCode == http.StatusBadRequest, reply.StatusCode == http.StatusForbidden, reply.StatusCode == http.StatusConflict:
			return fmt.Errorf("%s, version %q: %w (deleting requires s3:DeleteObject and s3:DeleteObjectVersion, and a version "+
				"under Object Lock cannot be deleted until its lock ends)", o.Key, o.VersionID, err)
		default:
			return fmt.Errorf("%s: %w", o.Key, err)
		}
	}
	return nil
}

// objects lists what removeAll deletes. It completes the listing first, because a deleted version is not a valid marker
// for the next page on every service.
func (b *bucket) objects(ctx context.Context, name string, versions bool) (all []minio.ObjectInfo, _ error) {
	for o := range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: name, Recursive: true, WithVersions: versions}) {
		if o.Err != nil {
			return nil, o.Err
		}
		if o.Key == name || strings.HasSuffix(name, "/") { // not a longer id that begins like this one
			all = append(all, o)
		}
	}
	return all, nil
}

// checkUnversioned returns an error if a service that cannot list versions reports that it keeps them. A service without
// versions may also refuse the question.
func (b *bucket) checkUnversioned(ctx context.Context) error {
	c, err := b.GetBucketVersioning(ctx, b.Name)
	switch {
	case notImplemented(err), minio.ToErrorResponse(err).StatusCode == http.StatusForbidden:
		return nil
	case err != nil:
		return fmt.Errorf("get the bucket's versioning state: %w", err)
	case c.Enabled() || c.Suspended():
		return errors.New("the bucket keeps versions, but the service does not implement ListObjectVersions")
	}
	return nil
}
