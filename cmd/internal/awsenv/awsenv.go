// Package awsenv resolves the S3 endpoint, region and credentials from the standard AWS environment variables and shared
// configuration files.
//
// It selects one credential source and never falls back from a source that is configured but fails, which would change
// the caller's identity. It sends no request until a bucket needs credentials.
package awsenv

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// Access returns the S3 settings of this process. An invalid credential source fails each request with its cause.
func Access() s3.Access {
	a, src := resolve()
	roots, err := caBundle(os.Getenv("AWS_CA_BUNDLE"))
	if err != nil {
		src = failing("AWS_CA_BUNDLE", err)
	}
	a.RootCAs = roots
	a.Provider = credentials.New(&cache{source: src, roots: roots, now: time.Now})
	return a
}

// caBundle returns the CAs of the system and those in a PEM file, or nil if there is no file name.
func caBundle(file string) (*x509.CertPool, error) {
	if file == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(filepath.Clean(file)) // #nosec G703 -- the operator names the file in AWS_CA_BUNDLE
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("%s has no PEM certificate", file)
	}
	return roots, nil
}

// A source is one way to obtain credentials.
type source struct {
	name  string
	fetch func(*credentials.CredContext) (credentials.Value, error)
	// optional marks a source that was assumed, not configured. Until it first succeeds, requests are unsigned.
	optional bool
}

func resolve() (s3.Access, source) {
	a := s3.Access{
		Endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:   cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	}
	if id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY"); id != "" || secret != "" {
		if id == "" || secret == "" {
			return a, failing("the environment", errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither"))
		}
		return a, static("the environment", id, secret, os.Getenv("AWS_SESSION_TOKEN"))
	}
	p, err := loadProfile(cmp.Or(os.Getenv("AWS_PROFILE"), defaultProfile))
	if err != nil {
		return a, failing("the shared configuration", err)
	}
	a.Endpoint = cmp.Or(a.Endpoint, p.keys["endpoint_url"])
	a.Region = cmp.Or(a.Region, p.keys["region"])
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return a, webIdentity(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), os.Getenv("AWS_ROLE_ARN"), a.Region)
	case p.hasCredentials():
		return a, p.source(a.Region, 0)
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "", os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return a, source{name: "the container role", fetch: new(credentials.IAM).RetrieveWithCredContext}
	}
	if endpoint, optional := metadataEndpoint(a.Endpoint); endpoint != "" {
		return a, instanceRole(endpoint, optional)
	}
	return a, static("no source", "", "", "")
}

// metadataEndpoint returns the URL of the EC2 instance metadata service, or "" if it must not be used. The default address
// is used only for a bucket at AWS, since no other service accepts an instance role's credentials.
func metadataEndpoint(s3Endpoint string) (endpoint string, optional bool) {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return "", false
	}
	if endpoint := os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"); endpoint != "" {
		return strings.TrimRight(endpoint, "/"), false
	}
	if s3Endpoint != "" && !atAWS(s3Endpoint) {
		return "", false
	}
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE"), "IPv6") {
		return "http://[fd00:ec2::254]", true
	}
	return credentials.DefaultIAMRoleEndpoint, true
}

func atAWS(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && strings.HasSuffix(strings.TrimSuffix(strings.ToLower(u.Hostname()), ".cn"), ".amazonaws.com")
}

func instanceRole(endpoint string, optional bool) source {
	role := &credentials.IAM{Endpoint: endpoint, Client: newClient(metadataTimeout, nil)}
	return source{name: "the instance role", fetch: role.RetrieveWithCredContext, optional: optional}
}

// webIdentity exchanges the token in a file for a role. It reads the file for each exchange, since Kubernetes rotates it.
func webIdentity(tokenFile, roleARN, region string) source {
	if roleARN == "" && atAWS(stsEndpoint(region)) {
		return failing("the web identity", errors.New("AWS_WEB_IDENTITY_TOKEN_FILE requires AWS_ROLE_ARN"))
	}
	role := &credentials.IAM{Endpoint: stsEndpoint(region)}
	role.EKSIdentity.TokenFile = tokenFile
	role.EKSIdentity.RoleARN = roleARN
	return source{name: "the web identity", fetch: role.RetrieveWithCredContext}
}

func stsEndpoint(region string) string {
	if endpoint := cmp.Or(os.Getenv("AWS_ENDPOINT_URL_STS"), os.Getenv("AWS_ENDPOINT_URL")); endpoint != "" {
		return endpoint
	}
	switch {
	case region == "":
		return credentials.DefaultSTSRoleEndpoint
	case strings.HasPrefix(region, "cn-"):
		return "https://sts." + region + ".amazonaws.com.cn"
	}
	return "https://sts." + region + ".amazonaws.com"
}

// static returns fixed keys. With empty keys, requests are unsigned.
func static(name, id, secret, token string) source {
	return source{name: name, fetch: credentials.NewStaticV4(id, secret, token).GetWithContext}
}

func failing(name string, err error) source {
	return source{name: name, fetch: func(*credentials.CredContext) (credentials.Value, error) { return credentials.Value{}, err }}
}

// Timeouts of one request for credentials.
const (
	metadataTimeout = 2 * time.Second
	requestTimeout  = 15 * time.Second
)

// newClient returns a client for credential endpoints. Package outbound is unsuitable, because it blocks metadata
// addresses. The client follows no redirect and uses a proxy only for https, so that it discloses no token.
func newClient(timeout time.Duration, roots *x509.CertPool) *http.Client {
	transport := &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots},
		Proxy: func(r *http.Request) (*url.URL, error) {
			if r.URL.Scheme != "https" {
				return nil, nil
			}
			return http.ProxyFromEnvironment(r)
		},
	}
	return &http.Client{
		Timeout: timeout, Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
