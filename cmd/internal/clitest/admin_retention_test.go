package clitest

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestPolicySetAnnouncesWhatItDeletes(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	s.must(t, "cluster", "jobs", "pause", "retention")
	var chats strings.Builder
	at := time.Now().AddDate(0, 0, -500).Format(time.RFC3339)
	for i := range 103 { // more than one page
		fmt.Fprintf(&chats, `{"node":{"id":"00000000-0000-4000-8000-%012d","created_at":%[2]q,"session":{"updated_at":%[2]q}}}`+"\n", i, at)
	}
	file := filepath.Join(t.TempDir(), "chats.jsonl")
	writeFile(t, file, `{"memory_graph_export":{"version":1}}`+"\n"+chats.String()+`{"end":{"nodes":103}}`+"\n")
	s.must(t, "import", file)
	set := func(args string) result {
		t.Helper()
		r := execute(t, "", strings.Fields("archive policy set "+args+" --address "+s.api)...)
		if r.code != exitOK {
			t.Fatalf("%s: %+v", args, r)
		}
		return r
	}
	if r := set("everyone --days 730 --default"); r.err != "" {
		t.Errorf("a new policy that deletes nothing warns: %s", r.err)
	}
	if r := set("everyone --per-call"); !strings.Contains(r.out, "730") || strings.Count(r.err, "changed") != 1 {
		t.Errorf("--per-call changed more: %+v", r)
	}
	wantAll(t, set("everyone --delete --dry-run").err, "would delete 0 sessions")
	preview := set("everyone --days 365 --delete --dry-run")
	wantAll(t, preview.err, "--days would change from 730 to 365", "would delete 103 sessions, 0 of them archived")
	done := set("everyone --days 365 --delete")
	wantAll(t, done.err, "--days changed from 730 to 365", "--delete changed from false to true", "deletes 103 sessions", "jobs pause retention")
	if preview.out != done.out {
		t.Errorf("the dry run printed %q, want %q", preview.out, done.out)
	}
	if r := set("everyone --days 400"); strings.Count(r.err, "changed") != 1 {
		t.Errorf("--days changed more: %+v", r)
	}
	wantAll(t, set("longer --days 730 --default --delete").err, "everyone: --default changed from true to false", "deletes 0 sessions")
	for args, want := range map[string]string{"longer --days 0": "must be 1 to", "longer --level gdpr --delete=false": "always deletes"} {
		if r := execute(t, "", strings.Fields("archive policy set "+args+" --address "+s.api)...); r.code == exitOK || !strings.Contains(r.err, want) {
			t.Errorf("%s: %+v, want the error %q", args, r, want)
		}
	}
}

func TestRestoreNamesDeletingPoliciesAndPausesRetention(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	s.must(t, "archive", "policy", "set", "brief", "--days", "9", "--delete")
	s.must(t, "archive", "policy", "set", "harmless")
	file := filepath.Join(t.TempDir(), "last.mgb")
	s.must(t, "backup", "create", "-o", file)
	for _, c := range []struct{ flag, advice, gauge string }{
		{"--pause-retention=false", "with --pause-retention", "0"},
		{"--pause-retention", "jobs resume retention", "1"},
	} {
		dir := t.TempDir()
		r := execute(t, "", "backup", "restore", file, "--data-dir", dir, c.flag)
		if r.code != exitOK || strings.Contains(r.err, "harmless") {
			t.Fatalf("%s: %+v", c.flag, r)
		}
		wantAll(t, r.err, "brief of the tenant default deletes sessions after 9 days", c.advice)
		_, metrics := get(t, startDev(t, on(dir)...).metrics, "/metrics")
		wantAll(t, metrics, "memory_graph_retention_paused_policies "+c.gauge)
	}
}
