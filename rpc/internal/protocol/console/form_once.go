package console

// This file makes a form write once if it is sent twice, as by a double click or a reload.
//
// Each rendered form has a random token. The node that receives the form answers a repeat with the first result. Another node,
// or this one after a minute, makes the calls again with the same idempotency keys.

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"io"
	"mime/multipart"
	"net/http"
	"regexp"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

const (
	tokenField = "token"
	// submissionKey carries the id of a submission from its action to keyedConn, as outgoing metadata.
	submissionKey     = "console-submission"
	keepSubmissionFor = time.Minute
	// maxSubmissions bounds the results that a node keeps. Further forms have only their idempotency keys.
	maxSubmissions = 256
)

// postForm matches the start tag of a form that writes. Recorded text cannot match, because it is escaped.
var postForm = regexp.MustCompile(`<form [^>]*method="post"[^>]*>`)

// withTokens adds a new token to the forms of a page.
func withTokens(page []byte) []byte {
	return postForm.ReplaceAll(page, []byte(`$0<input type="hidden" name="`+tokenField+`" value="`+rand.Text()+`">`))
}

// A submission is the result of a form's action. done is closed once the other fields are set.
type submission struct {
	done   chan struct{}
	next   string
	notice *reference
	data   any
	err    error
}

// A submissionList has the running and the recent submissions of a node.
type submissionList struct {
	mu   sync.Mutex
	byID map[string]*submission
}

// add returns the submission with an id, and whether it is new.
func (l *submissionList) add(id string) (s *submission, isNew bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if earlier := l.byID[id]; earlier != nil {
		return earlier, false
	}
	s = &submission{done: make(chan struct{}), err: &pageError{http.StatusInternalServerError, "An internal error ended the form."}}
	if len(l.byID) < maxSubmissions {
		l.byID[id] = s
	}
	return s, true
}

// finish releases the repeats that wait. It forgets a failure at once, so that the form can be sent again.
func (l *submissionList) finish(id string, s *submission) {
	forget := func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.byID, id)
	}
	if s.err != nil {
		forget()
	} else {
		time.AfterFunc(keepSubmissionFor, forget)
	}
	close(s.done)
}

// once returns an action that runs do only for the first of the submissions with the same token, sender, address and content.
func once(do action) action {
	return func(v *visit) (string, error) {
		if !v.Submitted(tokenField) {
			return do(v)
		}
		files, err := fileDigests(v.r.MultipartForm)
		if err != nil {
			return "", err
		}
		id := digestOf(v.Who, v.r.URL.RequestURI(), v.r.PostForm, files)
		s, isNew := v.submissions.add(id)
		if isNew {
			s.run(v, id, do)
			return s.next, s.err
		}
		select {
		case <-s.done:
			v.Notice = s.notice
			v.Data = s.data
			return s.next, s.err
		case <-v.ctx.Done():
			return "", &pageError{http.StatusGatewayTimeout, "This form was sent before, and is still being saved."}
		}
	}
}

// run outlasts its request, because a second click makes the browser cancel the first request.
func (s *submission) run(v *visit, id string, do action) {
	defer v.submissions.finish(id, s)
	request := v.ctx
	deadline, _ := request.Deadline() // every visit has one
	ctx, cancel := context.WithDeadline(context.WithoutCancel(request), deadline)
	defer cancel()
	v.ctx = metadata.AppendToOutgoingContext(ctx, submissionKey, id)
	s.next, s.err = do(v)
	s.notice = v.Notice
	s.data = v.Data
	v.ctx = request
}

func fileDigests(form *multipart.Form) (digests []any, err error) {
	for _, header := range cmp.Or(form, &multipart.Form{}).File["file"] {
		file, err := header.Open()
		if err != nil {
			return nil, err
		}
		digest := sha256.New()
		_, err = io.Copy(digest, file)
		if err := cmp.Or(err, file.Close()); err != nil {
			return nil, err
		}
		digests = append(digests, header.Filename, digest.Sum(nil))
	}
	return digests, nil
}

// A keyedConn gives each call of a submission an idempotency key of its own.
type keyedConn struct{ grpc.ClientConnInterface }

func (c keyedConn) Invoke(ctx context.Context, method string, req, reply any, options ...grpc.CallOption) error {
	md, _ := metadata.FromOutgoingContext(ctx)
	if request, ok := req.(proto.Message); ok && len(md[submissionKey]) > 0 {
		md.Set("idempotency-key", digestOf(md[submissionKey], graph.Encode(request)))
		md.Delete(submissionKey)
		ctx = metadata.NewOutgoingContext(ctx, md)
	}
	return c.ClientConnInterface.Invoke(ctx, method, req, reply, options...)
}
