package deployment

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

const (
	releaseVersion = "1.2.3"
	releasePrefix  = "memory-graph_" + releaseVersion + "_"
)

// release runs `make release` for this machine's platform in a new copy of the sources, and returns the directory of
// the results. The copies differ in their paths, their modification times and the umask.
func release(t *testing.T, umask string) string {
	dir, root := t.TempDir(), must(filepath.Abs(repository))(t)
	must(tool(t, "bash", "-ceo", "pipefail", `umask "$3"; cd "$1"; git ls-files -zco --exclude-standard |
		tar -c --null --ignore-failed-read -T - | tar -x --touch --no-same-permissions -C "$2"`, "-", root, dir, umask))(t)
	config := filepath.Join(dir, "deploy/release/goreleaser.yaml")
	writeFile(t, config, regexp.MustCompile(`targets: .*(linux_`+runtime.GOARCH+`[^,]*).*`).ReplaceAllString(readFile(t, config), "targets: [$1]"))
	must(tool(t, "bash", "-c", `umask "$1"; shift; make "$@"`, "-", umask, "-C", dir, "release", "DEPLOY_TOOLS="+root+"/bin/deploy-tools",
		"RELEASE_VERSION="+releaseVersion, "COMMIT=0123456789abcdef", "SOURCE_DATE_EPOCH=1700000000"))(t)
	return filepath.Join(dir, "bin/release")
}

func TestRelease(t *testing.T) {
	needTools(t)
	dir := release(t, "022")
	archive, deb := releasePrefix+"linux_"+runtime.GOARCH+".tar.gz", releasePrefix+runtime.GOARCH+".deb"
	sbom := releasePrefix + "linux_" + runtime.GOARCH + ".cdx.json"

	t.Run("checksums", func(t *testing.T) {
		verify := exec.CommandContext(t.Context(), "sha256sum", "--check", "SHA256SUMS")
		verify.Dir = dir
		wantAll(t, must(output(verify))(t), archive, deb, sbom)
	})
	t.Run("reproducible", func(t *testing.T) {
		if diff := cmp.Diff(readFile(t, dir, "SHA256SUMS"), readFile(t, release(t, "077"), "SHA256SUMS")); diff != "" {
			t.Errorf("two builds differ:\n%s", diff)
		}
	})
	t.Run("SBOM", func(t *testing.T) {
		wantAll(t, readFile(t, dir, sbom), "CycloneDX", "pkg:golang/github.com/hashicorp/raft@", "pkg:golang/stdlib@")
	})
	t.Run("archive", func(t *testing.T) {
		unpacked := t.TempDir()
		must(tool(t, "tar", "-xf", filepath.Join(dir, archive), "-C", unpacked))(t)
		wantAll(t, must(tool(t, unpacked+"/memory-graph", "version"))(t), releaseVersion, "0123456789abcdef")
		wantAll(t, readFile(t, unpacked, "LICENSE")+readFile(t, unpacked, "docs/start/install.md"), "Apache", "# Install")
		wantManual(t, unpacked+"/docs")
	})
	t.Run("package", func(t *testing.T) {
		if _, err := exec.LookPath("dpkg-deb"); err != nil {
			t.Skip("needs dpkg-deb")
		}
		root := t.TempDir()
		must(tool(t, "dpkg-deb", "--raw-extract", filepath.Join(dir, deb), root))(t)
		wantAll(t, readFile(t, root, "DEBIAN/conffiles"), "/etc/memory-graph/config.yaml")
		wantManual(t, root+"/usr/share/doc/memory-graph")
		unit := readFile(t, root, "lib/systemd/system/memory-graph.service")
		unitServes(t, root, unit)
		unitIsHardened(t, root, unit)
	})
}

// wantManual requires that dir has every file of docs, in its folder.
func wantManual(t *testing.T, dir string) {
	t.Helper()
	names := must(tool(t, "git", "-C", filepath.Join(repository, "docs"), "ls-files"))(t)
	wantAll(t, names, "README.md", "images/")
	for name := range strings.FieldsSeq(names) {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in:\n%.2000s", part, text)
		}
	}
}

// unitServes runs the commands of the unit, with its environment, from the package that is unpacked in root.
func unitServes(t *testing.T, root, unit string) {
	setting := func(name string) string {
		return regexp.MustCompile(`(?m)^` + name + `=(.*)$`).FindStringSubmatch(unit)[1]
	}
	c, state := newNetwork().container(t, "host"), "/var/lib/"+setting("StateDirectory")
	c.mounts = map[string]string{"/usr": root + "/usr", "/etc": root + "/etc", state: t.TempDir(), "/memory-graph": root + "/usr/bin/memory-graph"}
	variable, config, _ := strings.Cut(setting("Environment"), "=")
	c.env = map[string]string{variable: config, "MEMORY_GRAPH_API_KEY_FILE": state + "/operator.key"}
	writeFile(t, c.path(t, config), c.config(t, readFile(t, c.path(t, config))))
	c.command, c.grace = strings.Fields(setting("ExecStart")), must(time.ParseDuration(setting("TimeoutStopSec")+"s"))(t)
	c.ready = func(t *testing.T) error {
		_, err := c.cli(t, "health")
		return err
	}
	start := func() {
		must(c.run(t, strings.Fields(setting("ExecStartPre"))...))(t)
		startAll(t, c)
	}
	start()
	c.refusesCallsWithoutAKey(t)
	c.recordCall(t)
	c.stop(t)
	start()
	c.awaitOutput(t, "context call-1", "Is it raining?")
	c.stop(t)
}

func unitIsHardened(t *testing.T, root, unit string) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("the rest needs systemd-analyze")
	}
	file := filepath.Join(t.TempDir(), "memory-graph.service")
	check(t, os.WriteFile(file, []byte(strings.ReplaceAll(unit, "/usr/bin/", root+"/usr/bin/")), 0o644))
	// verify reports an unknown setting, but still exits with 0.
	out, err := exec.CommandContext(t.Context(), "systemd-analyze", "verify", "--man=no", file).CombinedOutput()
	if err != nil || strings.Contains(string(out), "memory-graph") {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
	// The exposure is rated from 0 to 100.
	must(tool(t, "systemd-analyze", "security", "--offline=true", "--threshold=20", file))(t)
}
