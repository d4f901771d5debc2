package program

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
)

// TestAPersonChoosesAmongGraphs: the newest backup may be that of an empty cluster which was started in the place of the lost one.
func TestAPersonChoosesAmongGraphs(t *testing.T) {
	good := func(name, lineage string) depot.Backup {
		return depot.Backup{Name: name, Lineage: lineage, Verdict: depot.Good}
	}
	ours := []depot.Backup{good("1.mgb", "a"), good("2.mgb", "a"), {Name: "3.mgb", Lineage: "a"}}
	if got, err := newestGood("s3://b", ours); got != "2.mgb" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := newestGood("s3://b", ours[2:]); err == nil || !strings.Contains(err.Error(), "none is verified") {
		t.Errorf("got %v", err)
	}
	_, err := newestGood("s3://b/", append(ours, good("4.mgb", "b")))
	if err == nil || !strings.Contains(err.Error(), "s3://b/2.mgb") || !strings.Contains(err.Error(), "s3://b/4.mgb") || strings.Contains(err.Error(), "1.mgb") {
		t.Errorf("got %v", err)
	}
}

// TestABackupInABucketIsFetchedIntoTheNewFolder: beside it nothing is written, where a container may have a file system that is read-only and a machine a small disk.
func TestABackupInABucketIsFetchedIntoTheNewFolder(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "fsm", "backup", "testdata", "full-1.mgb"))
	if err != nil {
		t.Fatal(err)
	}
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	changed := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
	if _, err := backend.PutObject("backups", "full-1.mgb", changed, bytes.NewReader(text), int64(len(text)), nil); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(t.TempDir(), "data")
	bucket := gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server()
	var mu sync.Mutex
	var beside []string
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		paths, _ := filepath.Glob(filepath.Join(filepath.Dir(data), "*")) // the pattern is a good one
		mu.Lock()
		beside = append(beside, paths...)
		mu.Unlock()
		bucket.ServeHTTP(w, r)
	}))
	defer host.Close()
	for name, value := range map[string]string{"AWS_ENDPOINT_URL": host.URL, "AWS_ACCESS_KEY_ID": "tests", "AWS_SECRET_ACCESS_KEY": "canary"} {
		t.Setenv(name, value)
	}
	if r := execute(t, "", "backup", "restore", "s3://backups/full-1.mgb", "--data-dir", data); r.code != exitOK {
		t.Fatalf("exit code %d: %s", r.code, r.err)
	}
	if len(beside) == 0 {
		t.Error("nothing was fetched")
	}
	for _, path := range beside {
		if path != data {
			t.Errorf("meanwhile there is %s", path)
		}
	}
}
