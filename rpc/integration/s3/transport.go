package s3

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// pathPrefix sends requests to an endpoint that has a path, which minio-go does not support. The signature covers the
// path, so it signs each request again.
type pathPrefix struct {
	next        http.RoundTripper
	prefix      *url.URL
	region      string
	credentials *credentials.Credentials
}

func (p pathPrefix) RoundTrip(r *http.Request) (*http.Response, error) {
	keys, err := p.credentials.GetWithContext(&credentials.CredContext{Context: r.Context()})
	if err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // a RoundTripper must, and nothing was read
		}
		return nil, err
	}
	r = r.Clone(r.Context())
	r.URL.RawPath = strings.TrimRight(p.prefix.EscapedPath(), "/") + r.URL.EscapedPath()
	r.URL.Path = strings.TrimRight(p.prefix.Path, "/") + r.URL.Path
	r.Header.Del("Authorization")
	r.Header.Del("X-Amz-Security-Token")
	return p.next.RoundTrip(signer.SignV4(*r, keys.AccessKeyID, keys.SecretAccessKey, keys.SessionToken, p.region))
}

// maxInspectedBytes is how much of a response body responseCheck reads.
const maxInspectedBytes = 4 << 10

// responseCheck replaces responses that minio-go would misread with S3 error documents that name the cause. The library
// takes any 404 for NoSuchKey and any well-formed page for an empty listing, so a proxy without a backend would look like
// an empty bucket.
type responseCheck struct{ next http.RoundTripper }

func (c responseCheck) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := c.next.RoundTrip(r)
	if err != nil || r.Method == http.MethodHead {
		return res, err
	}
	query := r.URL.Query()
	var root string // how the name of the document's root element must begin
	switch {
	case res.StatusCode == http.StatusForbidden && r.Header.Get("Authorization") == "":
		return replace(res, "AccessDenied", "access denied: no AWS credentials were found in the environment, a profile, "+
			"or a web identity, container or instance role, so the request was not signed"), nil
	case res.StatusCode == http.StatusNotFound:
		root = "Error"
	case res.StatusCode == http.StatusOK && (query.Has("list-type") || query.Has("versions")):
		root = "List"
	default:
		return res, nil
	}
	head, err := io.ReadAll(io.LimitReader(res.Body, maxInspectedBytes))
	if err != nil {
		_ = res.Body.Close() // the read error is the cause
		return nil, err
	}
	if !strings.HasPrefix(rootElement(head), root) {
		message := fmt.Sprintf("status %d without an S3 document: this may be the response of a proxy, so check the "+
			"endpoint and the route to it", res.StatusCode)
		res.StatusCode = http.StatusMisdirectedRequest
		return replace(res, "NotAnS3Response", message), nil
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), res.Body), res.Body}
	return res, nil
}

// rootElement returns the name of the first XML element in text, or "".
func rootElement(text []byte) string {
	for d := xml.NewDecoder(bytes.NewReader(text)); ; {
		token, err := d.RawToken()
		if err != nil {
			return ""
		}
		if start, ok := token.(xml.StartElement); ok {
			return start.Name.Local
		}
	}
}

// replace gives res an S3 error document as its body. Code and message must need no XML escaping.
func replace(res *http.Response, code, message string) *http.Response {
	_ = res.Body.Close() // the body is discarded
	document := "<Error><Code>" + code + "</Code><Message>" + message + "</Message></Error>"
	res.Body, res.ContentLength, res.Header = io.NopCloser(strings.NewReader(document)), int64(len(document)), http.Header{}
	return res
}
