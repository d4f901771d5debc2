package console

// This file reads the body of a form within its limits.

import (
	"context"
	"errors"
	"mime"
	"net/http"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	maxSmallFormBytes = 64 << 10
	maxUploadBytes    = 8 << 20
	// maxFormBytes applies to writers. It fits an upload, or any stored text at the six bytes of an encoded line break.
	maxFormBytes = maxUploadBytes + maxSmallFormBytes
	// maxLargeForms bounds the larger forms that are in memory at once. Further ones wait.
	maxLargeForms = 8
)

var errFormTooLarge = &pageError{http.StatusRequestEntityTooLarge,
	"A form or an upload has at most 8 MiB, or 64 KiB unless you are signed in as a writer. Nothing was stored."}

// withForm parses the form of a POST, and then calls next with the error of that, if any. It runs before a page takes
// a rendering slot, so that a slow sender holds none.
func (c *console) withForm(next func(http.ResponseWriter, *http.Request, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			next(w, r, nil)
			return
		}
		isSmall := r.ContentLength >= 0 && r.ContentLength <= maxSmallFormBytes
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		if isSmall || !c.isFromWriter(ctx, r) {
			next(w, r, parseForm(w, r, maxSmallFormBytes))
			return
		}
		select {
		case c.largeForms <- struct{}{}:
			defer func() { <-c.largeForms }()
			next(w, r, parseForm(w, r, maxFormBytes))
		case <-ctx.Done():
			next(w, r, &pageError{http.StatusServiceUnavailable, "This node is busy with other uploads. Nothing was stored."})
		}
	}
}

func (c *console) isFromWriter(ctx context.Context, r *http.Request) bool {
	if credential := c.signIn.unseal(r, credentialCookie); credential != "" {
		ctx = withCredential(ctx, credential)
	}
	who, err := c.keys.WhoAmI(ctx, &pb.WhoAmIRequest{})
	return err == nil && hasRole(who, "writer")
}

func parseForm(w http.ResponseWriter, r *http.Request, limit int64) error {
	r.Body = http.MaxBytesReader(w, r.Body, limit)
	err := r.ParseForm()
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")) // ParseForm reports a malformed one
	if err == nil && mediaType == "multipart/form-data" {
		// #nosec G120 -- MaxBytesReader limits the body
		err = r.ParseMultipartForm(limit) // all of it stays in memory: a temporary file would not be encrypted
	}
	if _, isTooLarge := errors.AsType[*http.MaxBytesError](err); isTooLarge {
		return errFormTooLarge
	}
	if err != nil {
		return badRequest("Cannot read the form: %v.", err)
	}
	return nil
}
