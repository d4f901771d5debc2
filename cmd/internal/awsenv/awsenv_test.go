package awsenv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// fakeAWS stands in for STS, the container agent, the metadata service and S3. The id of each key names its source, and
// S3 returns the Authorization header as the ETag. It verifies no signature.
func fakeAWS(w http.ResponseWriter, r *http.Request) {
	expiry := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	asJSON := func(id string) {
		fmt.Fprintf(w, `{"Code":"Success","AccessKeyId":%q,"SecretAccessKey":"s","Token":"t","Expiration":%q}`, id, expiry)
	}
	asXML := func(id string) {
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials>`+
			`<AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>`+
			`<Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`, r.FormValue("Action"), id, expiry)
	}
	const roles = "/latest/meta-data/iam/security-credentials/"
	authorization, imdsV2 := r.Header.Get("Authorization"), r.Header.Get("X-aws-ec2-metadata-token") == "imds"
	switch path := r.URL.Path; {
	case path == "/bucket/object":
		w.Header().Set("ETag", authorization)
	case path == "/container" && authorization == "file-token":
		asJSON("container")
	case path == "/latest/api/token":
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "300")
		_, _ = io.WriteString(w, "imds")
	case path == roles && imdsV2:
		_, _ = io.WriteString(w, "role")
	case path == roles+"role" && imdsV2:
		asJSON("instance")
	case r.FormValue("WebIdentityToken") == "file-token":
		asXML("web-" + r.FormValue("RoleArn"))
	case r.FormValue("Action") == "AssumeRole" && strings.Contains(authorization, "Credential=named/"):
		asXML("assumed-" + r.FormValue("RoleArn"))
	default:
		w.WriteHeader(http.StatusForbidden)
	}
}

var files = map[string]string{
	"token":       "file-token",
	"half":        "[default]\naws_secret_access_key = canary\n",
	"credentials": "[named]\naws_access_key_id = named\naws_secret_access_key = canary\n",
	"default":     "[default]\naws_access_key_id = default\naws_secret_access_key = canary\n",
	"config": `[default]
output = json
s3 =
  max_concurrent_requests = 4
[profile named]
region = profile-1
[profile role]
role_arn = r
source_profile = named
[profile web]
role_arn = p
web_identity_token_file = DIR/token
[profile cycle]
role_arn = r
source_profile = cycle
[profile mfa]
role_arn = r
source_profile = named
mfa_serial = 1
[profile general]
endpoint_url = http://127.0.0.1/general
services = others
[profile specific]
endpoint_url = http://127.0.0.1/general
services = storage
[services others]
sqs =
  endpoint_url = http://127.0.0.1/sqs
[services storage]
s3 =
  endpoint_url = http://127.0.0.1/specific
`,
}

// isolate removes all AWS settings, points every endpoint at a fake, and then applies settings of the form "NAME=value".
// In a value, URL stands for the fake and DIR for the directory that holds the files.
func isolate(t *testing.T, settings string) {
	t.Helper()
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	host, dir := httptest.NewServer(http.HandlerFunc(fakeAWS)), t.TempDir()
	t.Cleanup(host.Close)
	expand := strings.NewReplacer("URL", host.URL, "DIR", dir).Replace
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(expand(text)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const base = "HOME=DIR AWS_CONFIG_FILE=DIR/config AWS_SHARED_CREDENTIALS_FILE=DIR/credentials " +
		"AWS_ENDPOINT_URL=URL AWS_ENDPOINT_URL_STS=URL AWS_EC2_METADATA_SERVICE_ENDPOINT=URL "
	for setting := range strings.FieldsSeq(base + settings) {
		name, value, _ := strings.Cut(setting, "=")
		t.Setenv(name, expand(value))
	}
}

// put writes an object and returns the Authorization header that the fake received.
func put(t *testing.T) (string, error) {
	t.Helper()
	b, err := s3.Open(&url.URL{Scheme: "s3", Host: "bucket"}, Access(), outbound.Config{Name: "test"})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	info, err := b.PutObject(t.Context(), b.Name, "object", strings.NewReader("x"), 1, minio.PutObjectOptions{})
	return info.ETag, err
}

const (
	keys      = "AWS_ACCESS_KEY_ID=env AWS_SECRET_ACCESS_KEY=canary "
	web       = "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/token AWS_ROLE_ARN=e "
	container = "AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=DIR/token "
)

func TestSourcesAndTheirPrecedence(t *testing.T) {
	for _, c := range []struct{ settings, want string }{
		{keys + web + container + "AWS_PROFILE=named", "Credential=env/"},
		{web + container + "AWS_PROFILE=named", "Credential=web-e/"},
		{container + "AWS_PROFILE=named", "Credential=named/"},
		{container + "AWS_SHARED_CREDENTIALS_FILE=DIR/default", "Credential=default/"},
		{"AWS_PROFILE=role", "Credential=assumed-r/"},
		{"AWS_PROFILE=web", "Credential=web-p/"},
		{container, "Credential=container/"},
		{"", "Credential=instance/"},
		{keys, "/us-east-1/s3/"},
		{"AWS_PROFILE=named", "/profile-1/s3/"},
		{"AWS_PROFILE=named AWS_DEFAULT_REGION=default-1", "/default-1/s3/"},
		{keys + "AWS_DEFAULT_REGION=default-1 AWS_REGION=region-1", "/region-1/s3/"},
		{keys + "AWS_ENDPOINT_URL=URL/other AWS_ENDPOINT_URL_S3=URL", "Credential=env/"},
	} {
		isolate(t, c.settings)
		if got, err := put(t); err != nil || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, %v; want %s", c.settings, got, err, c.want)
		}
	}
}

// The function under test only decides; it sends nothing.
func TestEndpointsAndTheirPrecedence(t *testing.T) {
	for settings, want := range map[string]string{
		"AWS_PROFILE=general":  "http://127.0.0.1/general",
		"AWS_PROFILE=specific": "http://127.0.0.1/specific",
		"AWS_PROFILE=specific AWS_ENDPOINT_URL=http://127.0.0.1/env":    "http://127.0.0.1/env",
		"AWS_PROFILE=specific AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true": "",
	} {
		isolate(t, "AWS_ENDPOINT_URL= AWS_IGNORE_CONFIGURED_ENDPOINT_URLS= "+settings)
		if access, _ := resolve(nil); access.Endpoint != want {
			t.Errorf("%s: got %q, want %q", settings, access.Endpoint, want)
		}
	}
}

func TestWithoutASourceRequestsAreUnsigned(t *testing.T) {
	isolate(t, "AWS_EC2_METADATA_DISABLED=true")
	if got, err := put(t); got != "" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestAFailingSourceIsNamedAndNotSkipped(t *testing.T) {
	empty := httptest.NewServer(http.NotFoundHandler())
	defer empty.Close()
	for _, c := range []struct{ settings, want string }{
		{"AWS_ACCESS_KEY_ID=env", "set both"},
		{"AWS_SECRET_ACCESS_KEY=canary", "set both"},
		{"AWS_PROFILE=typo", "profile, typo"},
		{"AWS_PROFILE=cycle", "cycle"},
		{"AWS_PROFILE=mfa", "MFA"},
		{"AWS_SHARED_CREDENTIALS_FILE=DIR/half", "partial credentials"},
		{web + "AWS_WEB_IDENTITY_TOKEN_FILE=DIR/missing", "web identity"},
		{"AWS_CONTAINER_CREDENTIALS_FULL_URI=URL/container", "container role"},
		{"AWS_EC2_METADATA_SERVICE_ENDPOINT=" + empty.URL, "instance role"},
	} {
		isolate(t, c.settings)
		if _, err := put(t); err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v, want %s and no secret", c.settings, err, c.want)
		}
	}
}

func TestAProfileIsReadAgain(t *testing.T) {
	isolate(t, "AWS_PROFILE=named")
	_, src := resolve(nil)
	rotated := strings.Replace(files["credentials"], "= named", "= rotated", 1)
	if err := os.WriteFile(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), []byte(rotated), 0o600); err != nil {
		t.Fatal(err)
	}
	if v, err := src.fetch(t.Context()); err != nil || v.AccessKeyID != "rotated" || !v.Expiration.IsZero() {
		t.Errorf("got key %q until %v, %v", v.AccessKeyID, v.Expiration, err)
	}
}

// The function under test only decides; it sends nothing.
func TestTheDefaultMetadataAddressIsOnlyForBucketsAtAWS(t *testing.T) {
	isolate(t, "AWS_EC2_METADATA_SERVICE_ENDPOINT=")
	for endpoint, want := range map[string]bool{
		"": true, "https://s3.eu-west-1.amazonaws.com": true, "https://s3.cn-north-1.amazonaws.com.cn": true,
		"http://127.0.0.1:9000": false, "https://s3.amazonaws.com.example": false,
	} {
		if got := allowsInstanceRole(endpoint); got != want {
			t.Errorf("S3 endpoint %q: got %t", endpoint, got)
		}
	}
}

func TestCredentialsAreRefreshedBeforeTheyExpire(t *testing.T) {
	start := time.Unix(1e9, 0)
	var now time.Time
	var failure error
	issued := 0
	provider := credentials.New(&cache{now: func() time.Time { return now }, source: source{
		optional: true,
		fetch: func(context.Context) (credentials.Value, error) {
			if failure != nil {
				return credentials.Value{}, failure
			}
			issued++
			return credentials.Value{AccessKeyID: fmt.Sprint(issued), SecretAccessKey: "s", Expiration: now.Add(100 * time.Minute)}, nil
		},
	}})
	down := errors.New("down")
	for _, step := range []struct {
		minute  time.Duration
		failure error
		id      string
		err     error
	}{
		{-1, down, "", nil}, // an optional source that has never worked: unsigned
		{0, nil, "1", nil},
		{79, nil, "1", nil},
		{80, nil, "2", nil},
		{170, down, "2", nil}, // still valid
		{180, down, "", down},
		{181, nil, "3", nil},
	} {
		now, failure = start.Add(step.minute*time.Minute), step.failure
		if v, err := provider.GetWithContext(nil); v.AccessKeyID != step.id || !errors.Is(err, step.err) {
			t.Errorf("minute %d: got key %q, %v; want %q, %v", step.minute, v.AccessKeyID, err, step.id, step.err)
		}
	}
}
