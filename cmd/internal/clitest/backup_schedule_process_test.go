//go:build unix

package clitest

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// backedUp is a program that knows where backups go, and the credentials for that.
type backedUp struct {
	t           *testing.T
	binary, url string
	env         []string
}

// command runs a command to its end.
func (b *backedUp) command(args ...string) string {
	b.t.Helper()
	cmd := exec.CommandContext(b.t.Context(), b.binary, args...)
	cmd.Env = append(os.Environ(), b.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		b.t.Fatalf("%q: %v\n%s", args, err, out)
	}
	return string(out)
}

// serve runs a server until there is a verified backup, and stops it.
func (b *backedUp) serve(data string) {
	b.t.Helper()
	out := newWatchedBuffer()
	cmd := exec.Command(b.binary, "dev", "--data-dir", data, "--grpc-port", "0", "--metrics-port", "0", "--backup-to", b.url)
	cmd.Env = append(os.Environ(), b.env...)
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = cmd.Process.Kill() }()
	select {
	case <-out.ready:
	case <-time.After(time.Minute):
		b.t.Fatalf("not ready: %s", out)
	}
	metrics := readyFields(readyLine(out.String()))["metrics"]
	eventually(b.t, "a verified backup", func() bool {
		_, page := get(b.t, metrics, "/metrics")
		if !strings.Contains(page, "memory_graph_backup_failures_total 0\n") {
			b.t.Fatalf("a backup failed: %s", out)
		}
		return !strings.Contains(page, "memory_graph_backup_last_verified_timestamp_seconds 0\n")
	})
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		b.t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		b.t.Errorf("asked to stop: %v\n%s", err, out)
	}
	if left, err := filepath.Glob(filepath.Join(data, "verify-*")); err != nil || len(left) > 0 {
		b.t.Errorf("left in the data folder: %q, %v", left, err)
	}
}

// leaderTakesBackups into a folder and into a bucket, one in a day however often it starts, and they restore to an equal graph.
func leaderTakesBackups(t *testing.T, binary string) {
	data := t.TempDir()
	from := startProcess(t, server.Options{Binary: binary, DataDir: data})
	mustAt(t, from.Address(), "import", filepath.Join("..", "..", "..", "rpc", "importer", "testdata", "shapes"))
	want := readEverything(t, from.Address())
	stopProcess(t, from)

	backend := s3mem.New()
	if err := backend.CreateBucket("backups"); err != nil {
		t.Fatal(err)
	}
	host := httptest.NewServer(gofakes3.New(backend, gofakes3.WithLogger(gofakes3.DiscardLog())).Server())
	defer host.Close()
	for _, b := range []*backedUp{
		{t, binary, "file://" + t.TempDir(), nil},
		{t, binary, "s3://backups/of/a/graph", []string{"AWS_ENDPOINT_URL=" + host.URL, "AWS_ACCESS_KEY_ID=tests", "AWS_SECRET_ACCESS_KEY=canary"}},
	} {
		b.serve(data)
		b.serve(data)
		var list operate.BackupList
		if err := json.Unmarshal([]byte(b.command("backup", "list", b.url, "-o", "json")), &list); err != nil {
			t.Fatal(err)
		}
		if len(list.Files) != 1 || list.Files[0].State != "verified" || list.Gap != "" {
			t.Errorf("%s has %+v", b.url, list)
		}
		if out := b.command("backup", "verify", b.url); !strings.Contains(out, ": good: full backup") {
			t.Errorf("verify prints %s", out)
		}
		restored := filepath.Join(t.TempDir(), "data")
		b.command("backup", "restore", b.url, "--data-dir", restored)
		if left, err := os.ReadDir(filepath.Dir(restored)); err != nil || len(left) != 1 {
			t.Errorf("beside the new folder there are %v, %v", left, err)
		}
		to := startProcess(t, server.Options{Binary: binary, DataDir: restored})
		got := readEverything(t, to.Address())
		stopProcess(t, to)
		if diff := cmp.Diff(want.Nodes, got.Nodes, protocmp.Transform()); diff != "" {
			t.Errorf("%s: nodes: %s", b.url, diff)
		}
		if diff := cmp.Diff(want.Edges, got.Edges, protocmp.Transform()); diff != "" {
			t.Errorf("%s: edges: %s", b.url, diff)
		}
		if diff := cmp.Diff(want.Counts, got.Counts); diff != "" || strings.Count(want.Events, "\n") != strings.Count(got.Events, "\n") {
			t.Errorf("%s: counts: %s; %d events became %d", b.url, diff, strings.Count(want.Events, "\n"), strings.Count(got.Events, "\n"))
		}
	}
}

func TestBackupSettingsAreChecked(t *testing.T) {
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"interval alone": {[]string{"--backup-interval", "1h"}, "set --backup-to"},
		"no interval":    {[]string{"--backup-to", "file:///a", "--backup-interval", "0s"}, "--backup-interval is 0s"},
		"below nothing":  {[]string{"--backup-to", "file:///a", "--backup-keep", "-1"}, "--backup-keep is -1"},
		"no place":       {[]string{"--backup-to", "/a"}, "--backup-to: "},
	} {
		if r := serverRun(t, nil, append(test.args, "--print-config")...); r.code == exitOK || !strings.Contains(r.err, test.want) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
