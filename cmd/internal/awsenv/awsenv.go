// Package awsenv resolves the S3 endpoint, region and credentials from the standard AWS environment variables and shared
// configuration files, through the AWS SDK.
//
// It selects one credential source and never falls back from a source that is configured but fails, which would change
// the caller's identity. It sends no request until a bucket needs credentials.
package awsenv

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/smithy-go/logging"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// Access returns the S3 settings of this process. An invalid credential source fails each request with its cause.
func Access() s3.Access {
	roots, err := caBundle(os.Getenv("AWS_CA_BUNDLE"))
	a, src := resolve(roots)
	if err != nil {
		src = failing(fmt.Errorf("AWS_CA_BUNDLE: %w", err))
	}
	a.Provider = credentials.New(&cache{source: src, now: time.Now})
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
	fetch func(context.Context) (credentials.Value, error)
	// optional marks a source that was assumed, not configured. Until it first succeeds, requests are unsigned.
	optional bool
}

func resolve(roots *x509.CertPool) (s3.Access, source) {
	a := s3.Access{
		Endpoint: cmp.Or(os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")),
		Region:   cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
		RootCAs:  roots,
	}
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	switch {
	case id != "" && secret != "":
		return a, static(id, secret, os.Getenv("AWS_SESSION_TOKEN"))
	case id != "" || secret != "": // the SDK would skip them, and use another identity
		return a, failing(errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither"))
	}
	cfg, err := load(context.Background(), roots)
	if err != nil {
		return a, failing(err)
	}
	a.Endpoint = cmp.Or(a.Endpoint, servicesEndpoint(cfg), aws.ToString(cfg.BaseEndpoint))
	a.Region = cfg.Region
	if usesInstanceRole(cfg) && !allowsInstanceRole(a.Endpoint) {
		return a, static("", "", "")
	}
	return a, source{
		fetch:    func(ctx context.Context) (credentials.Value, error) { return fetch(ctx, roots, a.Endpoint) },
		optional: usesInstanceRole(cfg) && os.Getenv(metadataVariable) == "",
	}
}

// servicesEndpoint returns the endpoint of S3 in the profile's services section, or "".
func servicesEndpoint(cfg aws.Config) string {
	isIgnored, _, _ := config.GetIgnoreConfiguredEndpoints(context.Background(), cfg.ConfigSources) // no source fails
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok && !isIgnored {
			return profile.Services.ServiceValues["s3"]["endpoint_url"]
		}
	}
	return ""
}

// fetch loads the configuration anew, because the SDK would keep a profile's keys forever, and others until they expire.
func fetch(ctx context.Context, roots *x509.CertPool, s3Endpoint string) (credentials.Value, error) {
	cfg, err := load(ctx, roots)
	if err != nil {
		return credentials.Value{}, err
	}
	if usesInstanceRole(cfg) && !allowsInstanceRole(s3Endpoint) {
		return credentials.Value{}, errors.New("the profile no longer has credentials")
	}
	c, err := cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%s: %w", sourceName(cfg), err)
	}
	return credentials.Value{
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken,
		Expiration: c.Expires, SignerType: credentials.SignatureV4,
	}, nil
}

// sourceName names the source that the SDK has chosen, which its errors do not.
func sourceName(cfg aws.Config) string {
	switch {
	case usesInstanceRole(cfg):
		return "the instance role"
	case aws.IsCredentialsProvider(cfg.Credentials, (*endpointcreds.Provider)(nil)):
		return "the container role"
	case aws.IsCredentialsProvider(cfg.Credentials, (*stscreds.WebIdentityRoleProvider)(nil)):
		return "the web identity"
	}
	return "the profile"
}

// requestTimeout bounds one request for credentials.
const requestTimeout = 15 * time.Second

// load reads the environment and the shared files. Its client uses a proxy only for https, so that it discloses no token.
// Package outbound is unsuitable, because it blocks metadata addresses.
func load(ctx context.Context, roots *x509.CertPool) (aws.Config, error) {
	client := awshttp.NewBuildableClient().WithTimeout(requestTimeout).WithTransportOptions(func(t *http.Transport) {
		t.DisableKeepAlives = true
		if roots != nil {
			t.TLSClientConfig.RootCAs = roots.Clone() // the SDK adds to it
		}
		t.Proxy = func(r *http.Request) (*url.URL, error) {
			if r.URL.Scheme != "https" {
				return nil, nil
			}
			return http.ProxyFromEnvironment(r)
		}
	})
	return config.LoadDefaultConfig(ctx,
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = client }),
		config.WithDefaultRegion("us-east-1"),
		config.WithDefaultsMode(aws.DefaultsModeLegacy), // the mode auto would ask the metadata service at once
		config.WithLogger(logging.Nop{}),
	)
}

// usesInstanceRole reports whether the SDK has found no source but its last resort.
func usesInstanceRole(cfg aws.Config) bool {
	return aws.IsCredentialsProvider(cfg.Credentials, (*ec2rolecreds.Provider)(nil))
}

const metadataVariable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"

// allowsInstanceRole reports whether the EC2 instance metadata service may be used. Its default address is used only for a
// bucket at AWS, since no other service accepts an instance role's credentials.
func allowsInstanceRole(s3Endpoint string) bool {
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") {
		return false
	}
	return os.Getenv(metadataVariable) != "" || s3Endpoint == "" || atAWS(s3Endpoint)
}

func atAWS(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && strings.HasSuffix(strings.TrimSuffix(strings.ToLower(u.Hostname()), ".cn"), ".amazonaws.com")
}

// static returns fixed keys. With empty keys, requests are unsigned.
func static(id, secret, token string) source {
	keys := credentials.NewStaticV4(id, secret, token)
	return source{fetch: func(context.Context) (credentials.Value, error) { return keys.GetWithContext(nil) }}
}

func failing(err error) source {
	return source{fetch: func(context.Context) (credentials.Value, error) { return credentials.Value{}, err }}
}
