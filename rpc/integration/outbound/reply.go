package outbound

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// reply is a response body with a size limit. It records a read error, because its consumer may hide that.
type reply struct {
	body io.ReadCloser
	left int64
	err  error
}

func (r *reply) Read(p []byte) (int, error) {
	if r.err != nil {
		return 0, r.err
	}
	n, err := r.body.Read(p[:min(int64(len(p)), r.left+1)])
	r.left -= int64(n)
	if r.left < 0 {
		n, err = n-1, ErrTooLarge
	}
	if err != nil && !errors.Is(err, io.EOF) {
		r.err = err
	}
	return n, err
}

// finish drains a short remainder of the body, so that the connection can be reused, and closes it.
func (r *reply) finish() {
	_, _ = io.CopyN(io.Discard, r.body, maxDrainBytes)
	_ = r.body.Close()
}

// JSON makes a call with send as its JSON body, and decodes the response into receive. Either may be nil. Unknown fields of
// the response are ignored.
func (c *Client) JSON(ctx context.Context, r Request, send, receive any) error {
	r.Header = r.Header.Clone()
	if r.Header == nil {
		r.Header = http.Header{}
	}
	r.Header.Set("Accept", "application/json")
	if send != nil {
		text, err := json.Marshal(send)
		if err != nil {
			return fmt.Errorf("%s: %s: %w", c.config.Name, r.Operation, err)
		}
		r.Header.Set("Content-Type", "application/json")
		r.Body = func() (io.Reader, error) { return bytes.NewReader(text), nil }
	}
	if receive != nil {
		r.Read = func(body io.Reader) error { return json.NewDecoder(body).Decode(receive) }
	}
	return c.Do(ctx, r)
}
