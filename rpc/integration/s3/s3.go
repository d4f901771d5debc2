// Package s3 makes clients of S3 buckets for those who keep things in one.
//
// A client has the bounds, the breaker and the rules about addresses of every call to servers of others. It does not know what the objects
// are, and promises nothing about them.
package s3

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Access is what a bucket needs besides its name.
type Access struct {
	// Endpoint is the URL of the service, "" for that of AWS in the region.
	Endpoint string
	// Region is us-east-1 when it is empty.
	Region string
	// Credentials gives access key, secret key and, of temporary ones, the session token. It is a function so that nothing prints them.
	Credentials func() (id, secret, token string)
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

// Open makes a client of s3://bucket/prefix. Nothing is sent yet. Of c the URL is not used; its name begins all errors.
func Open(u *url.URL, a Access, c outbound.Config) (*Bucket, error) {
	if u.Scheme != "s3" || u.Host == "" || u.User != nil || u.RawQuery != "" {
		return nil, fmt.Errorf("%s: a bucket URL has the form s3://bucket/prefix", c.Name)
	}
	if a.Credentials == nil {
		return nil, fmt.Errorf("%s: the credentials of the bucket are missing", c.Name)
	}
	if a.Region == "" {
		a.Region = defaultRegion
	}
	if a.Endpoint == "" {
		a.Endpoint = "https://s3." + a.Region + ".amazonaws.com"
	}
	c.URL, c.PrivateNetworks = a.Endpoint, true // the operator names it, nobody else
	transport, err := outbound.NewTransport(c)
	if err != nil {
		return nil, err
	}
	host, err := url.Parse(a.Endpoint)
	if err != nil {
		return nil, errors.New(c.Name + ": invalid endpoint")
	}
	id, secret, token := a.Credentials()
	client, err := minio.New(host.Host, &minio.Options{
		Creds: credentials.NewStaticV4(id, secret, token), Secure: host.Scheme == "https", Region: a.Region,
		Transport: transport, MaxRetries: attempts,
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Name, err)
	}
	prefix := strings.Trim(u.Path, "/")
	if prefix != "" {
		prefix += "/"
	}
	return &Bucket{Client: client, Name: u.Host, Prefix: prefix, transport: transport}, nil
}

// Put writes an object. The library's own way to sign a body in pieces is left out: some servers store the signatures with it.
func (b *Bucket) Put(ctx context.Context, name string, body io.Reader, size int64, o minio.PutObjectOptions) error {
	o.DisableContentSha256 = true
	_, err := b.PutObject(ctx, b.Name, name, body, size, o)
	return err
}

// Close lets go of connections.
func (b *Bucket) Close() error {
	b.transport.CloseIdleConnections()
	return nil
}
