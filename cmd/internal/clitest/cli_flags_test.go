package clitest

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

// A new flag whose name says that it is a path fails here until it is marked as one.
func TestEveryPathFlagExpandsHomeAndEveryDurationTakesDays(t *testing.T) {
	t.Chdir(t.TempDir())
	isPath := regexp.MustCompile(`(^|-)(file|dirs?|scratch|profile|cert|ca|keys|config|follow|receipt)$|^(peer-)?key$`)
	paths, durations := 0, 0
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			given, want := "7d", "168h0m0s"
			switch kind := f.Value.Type(); {
			case kind == "duration":
				durations++
			case f.Name == "key" && cmd.CommandPath() == "memory-graph memory put": // the name of a memory, not a file
				return
			case strings.HasPrefix(kind, "string") && (isPath.MatchString(f.Name) || strings.Contains(f.Usage, "to this file")):
				given, want = "~/x", filepath.Join("/home/ada", "x")
				paths++
			default:
				return
			}
			if err := f.Value.Set(given); err != nil || strings.Trim(f.Value.String(), "[]") != want {
				t.Errorf("%s --%s=%s: got %s, %v, want %s", cmd.CommandPath(), f.Name, given, f.Value, err, want)
			}
			if given == "7d" || f.Name == "receipts" {
				return
			}
			if err := f.Value.Set("s3://bucket/prefix"); err == nil || !strings.Contains(err.Error(), "local path") {
				t.Errorf("%s --%s=s3://bucket/prefix: got %v, want a refusal", cmd.CommandPath(), f.Name, err)
			}
		})
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root.New(surroundings(map[string]string{"HOME": "/home/ada"}, io.Discard, io.Discard)))
	if paths < 40 || durations < 40 {
		t.Errorf("checked only %d paths and %d durations", paths, durations)
	}
}

func TestSettingsFromTheFileAndTheEnvironmentAreConverted(t *testing.T) {
	t.Chdir(t.TempDir())
	home := t.TempDir()
	writeFile(t, filepath.Join(home, "node.yaml"),
		asUTF16("data-dir: ~/graph\r\nevent-retention-age: 7d\r\nplugin-dirs: [\"~\"]\r\nbackup-to: file://~/b\r\n"))
	env := map[string]string{"HOME": home, "MEMORY_GRAPH_CONFIG": "~/node.yaml", "BACKUP_SCRATCH": "$HOME/s", "BACKUP_INTERVAL": "1w"}
	r := dev(t, env, "--print-config")
	for _, want := range []string{"data-dir: " + home + "/graph", "event-retention-age: 168h", "plugin-dirs: [" + home + "]",
		"backup-to: file://" + home + "/b", "backup-scratch: " + home + "/s", "backup-interval: 168h"} {
		if r.code != exitOK || !strings.Contains(strings.ReplaceAll(r.out, `"`, ""), want) {
			t.Fatalf("want %q, got %+v", want, r)
		}
	}

	// Data that an earlier release put under a directory named ~ stays in use.
	if err := os.MkdirAll("~/graph", 0o700); err != nil {
		t.Fatal(err)
	}
	if r := dev(t, env, "--print-config"); !strings.Contains(r.out, "./~/graph") || !strings.Contains(r.err, "warning") {
		t.Errorf("got %+v, want the existing directory and a warning", r)
	}
	if err := os.Mkdir(filepath.Join(home, "graph"), 0o700); err != nil {
		t.Fatal(err)
	}
	if r := dev(t, env, "--print-config"); r.code != exitUsage || !strings.Contains(r.err, "ambiguous") {
		t.Errorf("got %+v, want a refusal", r)
	}
}
