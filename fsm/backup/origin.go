package backup

import (
	"bytes"
	"errors"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// HasSecret reports whether a full backup has the given cluster secret, which a cluster shares only with those that it
// was restored from or that were restored from it. It reads the first block, and the reader cannot be used afterwards.
func (b *Reader) HasSecret(secret []byte) (same bool, err error) {
	_, err = b.records(func(r *logpb.StateRecord) error {
		same = bytes.Equal(r.GetSystem().GetKey(), secret)
		return errDone
	})
	if errors.Is(err, errDone) {
		err = nil
	}
	return same, err
}
