// Package s3 opens the S3 buckets of the vault and the backup repository.
//
// A client has the timeouts, circuit breaker and address rules of package outbound. It never takes a response that did not
// come from an S3 service for a missing object or an empty listing. It does not know what the objects contain.
package s3

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Access says where a bucket is and how to authenticate.
type Access struct {
	// Endpoint is the URL of the service, "" for that of AWS in the region. It may have a path.
	Endpoint string
	// Region is us-east-1 when it is empty.
	Region string
	// Credentials returns a static access key, secret key and optional session token. It is a function so that nothing
	// prints them.
	Credentials func() (id, secret, token string)
	// Provider supplies credentials that are refreshed. It takes precedence over Credentials.
	Provider *credentials.Credentials
	// RootCAs are the CAs to trust, or nil for those of the system.
	RootCAs *x509.CertPool
}

const (
	defaultRegion = "us-east-1"
	// attempts is how often a request is sent at most.
	attempts = 4
)

// A Bucket is a client of one bucket, for the objects whose names begin with Prefix.
type Bucket struct {
	*minio.Client
	Name, Prefix string
	transport    *outbound.Transport
}

// Open returns a client of s3://bucket/prefix. It sends no request. It ignores c.URL, and prefixes errors with c.Name.
func Open(u *url.URL, a Access, c outbound.Config) (*Bucket, error) {
	namesBucket := u.Scheme == "s3" && u.Host != ""
	if !namesBucket || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%s: a bucket URL has the form s3://bucket/prefix", c.Name)
	}
	if a.Provider == nil {
		if a.Credentials == nil {
			return nil, fmt.Errorf("%s: the credentials of the bucket are missing", c.Name)
		}
		a.Provider = credentials.NewStaticV4(a.Credentials())
	}
	a.Region = cmp.Or(a.Region, defaultRegion)
	a.Endpoint = cmp.Or(a.Endpoint, "https://s3."+a.Region+".amazonaws.com")
	c.URL, c.PrivateNetworks = a.Endpoint, true // only the operator sets the endpoint
	c.RootCAs = cmp.Or(c.RootCAs, a.RootCAs)
	transport, err := outbound.NewTransport(c)
	if err != nil {
		return nil, err
	}
	endpoint, err := url.Parse(a.Endpoint)
	if err != nil {
		return nil, errors.New(c.Name + ": invalid endpoint")
	}
	o := minio.Options{Creds: a.Provider, Secure: endpoint.Scheme == "https", Region: a.Region, MaxRetries: attempts}
	var next http.RoundTripper = transport
	// An endpoint whose path is the bucket's name is the URL of the bucket itself, and needs no prefix.
	if path := strings.Trim(endpoint.Path, "/"); path != "" && path != u.Host {
		next, o.BucketLookup = pathPrefix{next, endpoint, a.Region, a.Provider}, minio.BucketLookupPath
	}
	o.Transport = responseCheck{next}
	client, err := minio.New(endpoint.Host, &o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Name, err)
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		prefix += "/"
	}
	return &Bucket{Client: client, Name: u.Host, Prefix: prefix, transport: transport}, nil
}

// Put writes an object. Every request carries Content-MD5, which buckets with Object Lock require. Chunked signing is off,
// because some servers store the chunk signatures as part of the object.
func (b *Bucket) Put(ctx context.Context, name string, body io.Reader, size int64, o minio.PutObjectOptions) error {
	o.DisableContentSha256 = true
	// For Google Cloud Storage minio-go streams a body of unknown size in one request, and cannot hash it first.
	o.SendContentMd5 = size >= 0 || !s3utils.IsGoogleEndpoint(*b.EndpointURL())
	_, err := b.PutObject(ctx, b.Name, name, body, size, o)
	return err
}

// ListObjectsIter is [minio.Client.ListObjectsIter], except that a cancelled listing ends with an error instead of
// appearing complete. Nothing follows an error.
func (b *Bucket) ListObjectsIter(ctx context.Context, bucket string, o minio.ListObjectsOptions) iter.Seq[minio.ObjectInfo] {
	return func(yield func(minio.ObjectInfo) bool) {
		for object := range b.Client.ListObjectsIter(ctx, bucket, o) {
			if !yield(object) || object.Err != nil {
				return
			}
		}
		if ctx.Err() != nil {
			yield(minio.ObjectInfo{Err: context.Cause(ctx)})
		}
	}
}

// Close closes idle connections.
func (b *Bucket) Close() error {
	b.transport.CloseIdleConnections()
	return nil
}
