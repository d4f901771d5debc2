package clitest

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

func TestAURLIsNeverTakenForALocalDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("s3:/old", 0o700); err != nil {
		t.Fatal(err)
	}
	p := surroundings(map[string]string{"HOME": "/home/ada"}, io.Discard, io.Discard)
	for given, want := range map[string]string{"file:///a/b": "/a/b", "file://~/b": "/home/ada/b", "./s3:/old": "./s3:/old", "c://d": "c://d"} {
		if got, err := p.ExpandLocalPath(given); got != want || err != nil {
			t.Errorf("%s: got %q, %v, want %q", given, got, err, want)
		}
	}
	for given, want := range map[string]string{"s3://new": "--backup-to", "s3://old": "./s3:/old", "gs://b": "gs://", "file://host/a": "file://"} {
		if _, err := p.ExpandLocalPath(given); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", given, err, want)
		}
	}
	if r := execute(t, "", "secrets", "create", "s3://bucket/key"); r.code == exitOK || cli.Exists("s3:/bucket") {
		t.Errorf("a URL as an argument: %+v", r)
	}
}

func TestAWebhookURLInPlaceOfItsFileIsNotShown(t *testing.T) {
	r := execute(t, "", "dev", "--in-memory", "--grpc-port", "0", "--metrics-port", "0", "--alert-url-file", "https://hooks.invalid/secret")
	if r.code == exitOK || strings.Contains(r.err, "secret") || !strings.Contains(r.err, "--alert-url-file: a local path") {
		t.Errorf("got %+v, want an error that names the flag and not the URL", r)
	}
}
