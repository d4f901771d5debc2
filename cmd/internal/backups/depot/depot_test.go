package depot

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

// inFakeS3 is a prefix in a service in memory. It knows no access rights and no signatures of bodies.
func inFakeS3(t *testing.T) *Depot {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	host := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	t.Cleanup(host.Close)
	return open(t, "s3://backups/of/a/graph", s3.Access{Endpoint: host.URL, Credentials: func() (id, secret, token string) { return "tests", "canary", "" }})
}

func open(t *testing.T, where string, a s3.Access) *Depot {
	t.Helper()
	d, err := Open(where, a)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// TestDepots: what holds for each kind of them.
//
//test:norace
func TestDepots(t *testing.T) {
	for kind, make := range map[string]func(*testing.T) *Depot{
		"folder": func(t *testing.T) *Depot { return open(t, "file://"+t.TempDir(), s3.Access{}) },
		"bucket": inFakeS3,
	} {
		t.Run(kind, func(t *testing.T) {
			d := make(t)
			first, second := nameOf(time.Unix(1e9, 0), ours, 1), nameOf(time.Unix(2e9, 0), ours, 0xabc)
			large := new(bytes.Buffer) // more than one part
			_, err := io.CopyN(large, rand.NewChaCha8([32]byte{1}), partBytes+1<<20)
			if err != nil {
				t.Fatal(err)
			}
			write(t, d, second, "second")
			write(t, d, first, large.String())
			if err := d.mark(t.Context(), first, goodMark, "it is good"); err != nil {
				t.Fatal(err)
			}
			want := []Backup{
				{Name: first, Taken: time.Unix(1e9, 0).UTC(), Lineage: ours, Revision: 1, Bytes: int64(large.Len()), Verdict: Good},
				{Name: second, Taken: time.Unix(2e9, 0).UTC(), Lineage: ours, Revision: 0xabc, Bytes: 6, Verdict: Unverified},
			}
			holds(t, d, want...)
			if got := content(t, d, first); got != large.String() {
				t.Errorf("%d bytes came back, and not those that were written", len(got))
			}
			for _, cause := range []error{errors.New("test"), io.EOF, io.ErrUnexpectedEOF} {
				err := d.write(t.Context(), nameOf(time.Unix(3e9, 0), ours, 3), func(w io.Writer) error {
					_, err := w.Write([]byte("half"))
					return errors.Join(err, cause)
				})
				if !errors.Is(err, cause) {
					t.Errorf("a backup that was not made to its end: %v, want %v", err, cause)
				}
			}
			ctx, cancel := context.WithCancel(t.Context())
			err = d.write(ctx, nameOf(time.Unix(3e9, 0), ours, 3), func(w io.Writer) error {
				cancel()
				for {
					if _, err := w.Write(large.Bytes()); err != nil {
						return err
					}
				}
			})
			if !errors.Is(err, context.Canceled) {
				t.Errorf("cancelled: %v", err)
			}
			holds(t, d, want...)
			if err := errors.Join(d.files.tidy(t.Context(), time.Now()), d.remove(t.Context(), first), d.remove(t.Context(), first)); err != nil {
				t.Error(err)
			}
			holds(t, d, want[1])
		})
	}
}

func write(t *testing.T, d *Depot, name, text string) {
	t.Helper()
	err := d.write(t.Context(), name, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func content(t *testing.T, d *Depot, name string) string {
	t.Helper()
	in, err := d.Read(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(in)
	if err = errors.Join(err, in.Close()); err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func holds(t *testing.T, d *Depot, want ...Backup) {
	t.Helper()
	got, err := d.List(t.Context())
	if err != nil || len(got) != len(want) {
		t.Fatalf("it has %+v, %v, want %+v", got, err, want)
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("it has %+v, want %+v", got[i], want[i])
		}
	}
}

// TestWhatWasNeverWholeGoes, when it is old enough for nobody to be at it.
func TestWhatWasNeverWholeGoes(t *testing.T) {
	dir := t.TempDir()
	d := open(t, "file://"+dir, s3.Access{})
	left, other := filepath.Join(dir, temporary+"killed"), filepath.Join(dir, ".backup-of-a-follower")
	for _, path := range []string{left, other} {
		if err := os.WriteFile(path, []byte("half"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		age   time.Duration
		there bool
	}{{time.Hour, true}, {-time.Hour, false}} {
		if err := d.files.tidy(t.Context(), time.Now().Add(-tt.age)); err != nil {
			t.Fatal(err)
		}
		_, err := os.Stat(left)
		if _, otherErr := os.Stat(other); (err == nil) != tt.there || otherErr != nil {
			t.Errorf("of what is older than %v there is left: %v, %v", tt.age, err, otherErr)
		}
	}
}

// TestUploadsOfThoseWhoAreGoneAreGivenUp: nobody sees their parts.
func TestUploadsOfThoseWhoAreGoneAreGivenUp(t *testing.T) {
	d := inFakeS3(t)
	b := d.files.(bucket)
	_, err := minio.Core{Client: b.Client}.NewMultipartUpload(t.Context(), b.Name, b.Prefix+nameOf(time.Now(), ours, 1), minio.PutObjectOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		age  time.Duration
		want int
	}{{time.Hour, 1}, {-time.Hour, 0}} {
		if err := d.files.tidy(t.Context(), time.Now().Add(-tt.age)); err != nil {
			t.Fatal(err)
		}
		left := 0
		for range b.ListIncompleteUploads(t.Context(), b.Name, b.Prefix, true) {
			left++
		}
		if left != tt.want {
			t.Errorf("of what is older than %v there is left %d, want %d", tt.age, left, tt.want)
		}
	}
}

// TestAFolderThatIsNotThereIsNotMade: a volume that is not mounted would be an empty one.
func TestAFolderThatIsNotThereIsNotMade(t *testing.T) {
	d := open(t, "file://"+filepath.Join(t.TempDir(), "volume"), s3.Access{})
	if _, err := d.List(t.Context()); err == nil || !strings.Contains(err.Error(), "mount") {
		t.Errorf("it says %v", err)
	}
}

func TestWrongURLs(t *testing.T) {
	for where, want := range map[string]string{
		"ftp://a": "file:///directory or s3://bucket/prefix", "/backups": "unsupported URL scheme", "file://host/a": "file:///path", "file:a": "file:///path",
		"s3://": "s3://bucket/prefix", "s3://key:canary@a": "s3://bucket/prefix", "s3://a": "credentials", "s3://canary\x01": "invalid URL",
	} {
		if _, err := Open(where, s3.Access{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%q: %v, want %q", where, err, want)
		}
	}
}

// TestReceiptsLieBesideBackups: a restored graph looks for them there.
func TestReceiptsLieBesideBackups(t *testing.T) {
	for kind, make := range map[string]func(*testing.T) *Depot{
		"folder": func(t *testing.T) *Depot { return open(t, "file://"+t.TempDir(), s3.Access{}) },
		"bucket": inFakeS3,
	} {
		t.Run(kind, func(t *testing.T) {
			d := make(t)
			write(t, d, nameOf(time.Unix(1e9, 0), ours, 1), "a backup")
			for _, text := range []string{"the order", "the receipt"} {
				if err := d.PutReceipt(t.Context(), "one", []byte(text)); err != nil {
					t.Fatal(err)
				}
			}
			got, err := d.Receipts(t.Context())
			if err != nil || len(got) != 1 || string(got[0]) != "the receipt" {
				t.Errorf("receipts are %q: %v", got, err)
			}
			if all, err := d.List(t.Context()); len(all) != 1 || err != nil {
				t.Errorf("backups are %v: %v", all, err)
			}
		})
	}
}
