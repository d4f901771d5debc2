package clitest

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

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
)

// TestAPersonChoosesAmongGraphs: the newest backup may be that of an empty cluster which was started in the place of the lost one.
func TestAPersonChoosesAmongGraphs(t *testing.T) {
	good := func(name, lineage string) depot.Backup {
		return depot.Backup{Name: name, Lineage: lineage, Verdict: depot.Good}
	}
	ours := []depot.Backup{good("1.mgb", "a"), good("2.mgb", "a"), {Name: "3.mgb", Lineage: "a"}}
	if got, err := operate.NewestGood("s3://b", ours); got != "2.mgb" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := operate.NewestGood("s3://b", ours[2:]); err == nil || !strings.Contains(err.Error(), "none is verified") {
		t.Errorf("got %v", err)
	}
	_, err := operate.NewestGood("s3://b/", append(ours, good("4.mgb", "b")))
	if err == nil || !strings.Contains(err.Error(), "s3://b/2.mgb") || !strings.Contains(err.Error(), "s3://b/4.mgb") || strings.Contains(err.Error(), "1.mgb") {
		t.Errorf("got %v", err)
	}
}

// TestABackupInABucketIsFetchedIntoTheNewFolder: beside it nothing is written, where a container may have a file system that is read-only and a machine a small disk.
func TestABackupInABucketIsFetchedIntoTheNewFolder(t *testing.T) {
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "fsm", "backup", "testdata", "full-1.mgb"))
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

func TestABucketListsWhatADirectoryDoes(t *testing.T) {
	file := filepath.Join("..", "..", "..", "fsm", "backup", "testdata", "full-1.mgb")
	whole, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	for day, data := range map[string][]byte{"01": whole, "02": whole[:len(whole)-1]} {
		name := "backup-202603" + day + "T120000Z-0000abcd-0000000000000001.mgb"
		changed := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
		if _, err := backend.PutObject("backups", name, changed, bytes.NewReader(data), int64(len(data)), nil); err != nil {
			t.Fatal(err)
		}
	}
	host := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	defer host.Close()
	for name, value := range map[string]string{"AWS_ENDPOINT_URL": host.URL, "AWS_ACCESS_KEY_ID": "tests", "AWS_SECRET_ACCESS_KEY": "canary"} {
		t.Setenv(name, value)
	}
	local, err := operate.ListBackups(t.Context(), file)
	if err != nil {
		t.Fatal(err)
	}
	list, err := operate.ListBackups(t.Context(), "s3://backups")
	if err != nil || len(list.Files) != 2 {
		t.Fatalf("got %+v, %v, want two backups", list, err)
	}
	got, want := list.Files[0], local.Files[0]
	want.File, want.Created, want.Bytes, want.State = got.File, "2026-03-01T12:00:00Z", int64(len(whole)), "not verified"
	if got != want || got.Instant == "" {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if cut := list.Files[1]; !strings.Contains(cut.Damage, "truncated") {
		t.Errorf("the truncated backup is listed as %+v", cut)
	}
}

func TestTheCommandAfterARestoreDoesNotJoinProductionsRepository(t *testing.T) {
	_, next, _ := strings.Cut(operate.RestoredText(operate.RestoreResult{BackupTo: "s3://backups"}), "\nnext")
	command, note, _ := strings.Cut(next, "\n")
	if strings.Contains(command, "--backup-to") || !strings.Contains(note, "s3://backups") || !strings.Contains(note, "test copy") {
		t.Errorf("got the command %q and the note %q", command, note)
	}
}
