//go:build linux

package operations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

const runbookFile = "../../../docs/DEPLOYMENT_RUNBOOK.md"

func TestEveryAlertLinksToItsSectionOfTheRunbook(t *testing.T) {
	sections := map[string]string{}
	for _, section := range regexp.MustCompile(`\n##+ `).Split(readFile(t, runbookFile), -1) {
		title, _, _ := strings.Cut(section, "\n")
		sections[strings.NewReplacer(" ", "-", ",", "").Replace(strings.ToLower(title))] = section
	}
	for _, r := range readRules(t) {
		_, anchor, _ := strings.Cut(r.Annotations["runbook_url"], "/docs/DEPLOYMENT_RUNBOOK.md#")
		if r.Alert != "" && !strings.Contains(sections[anchor], "`"+r.Alert+"`") {
			t.Errorf("%s links to section %q of the runbook, which does not exist or does not name it", r.Alert, anchor)
		}
	}
}

// TestRunbook runs every sh block of the runbook in one shell, with the events and checks of testdata/scenario.sh.
func TestRunbook(t *testing.T) {
	needTools(t)
	dir, bin := t.TempDir(), t.TempDir()
	check(t, os.Symlink(must(filepath.Abs(binary(t)))(t), filepath.Join(bin, "memory-graph")))
	for _, name := range []string{"ssh", "systemctl", "journalctl", "runuser", "apt-get"} {
		check(t, os.Symlink(must(filepath.Abs("testdata/machines.sh"))(t), filepath.Join(bin, name)))
	}
	script := readFile(t, "testdata/scenario.sh")
	for _, section := range strings.Split(readFile(t, runbookFile), "\n## ")[1:] {
		title, _, _ := strings.Cut(section, "\n")
		name := regexp.MustCompile(`\W+`).ReplaceAllString(title, "_")
		hook := func(when string) {
			if strings.Contains(script, "\n"+when+name+"()") {
				script += when + name + " # called\n"
			}
		}
		script += fmt.Sprintf("echo \"=== %s, after $SECONDS s\"\n", title)
		hook("before_")
		for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
			script += block[1]
		}
		hook("after_")
	}
	if hooks := regexp.MustCompile(`\n(before|after)_\w+\(\)`).FindAllString(script, -1); len(hooks) != strings.Count(script, " # called\n") {
		t.Fatalf("one of %q names no section of the runbook", hooks)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	check(t, os.WriteFile(filepath.Join(dir, "runbook.sh"), []byte(localize(t, dir).Replace(script)), 0o600))
	out := must(os.Create(filepath.Join(dir, "output")))(t)
	defer out.Close()
	cmd := exec.CommandContext(ctx, "bash", "-Eeuo", "pipefail", "-c", `trap 'echo "failed: $BASH_COMMAND"' ERR; . ./runbook.sh`)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = dir, out, out, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "MACHINES=" + filepath.Join(dir, "machines"), "TMPDIR=" + dir}
	check(t, cmd.Start())
	err := cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the servers, if any are left
	t.Log(readFile(t, out.Name()))
	if err != nil {
		for _, path := range must(filepath.Glob(filepath.Join(dir, "machines", "*", "log")))(t) {
			log := readFile(t, path)
			t.Logf("%s:\n%s", path, log[max(0, len(log)-4000):])
		}
		t.Fatal(err)
	}
}

// localize maps the runbook's addresses to unused ones on loopback, and its paths into each machine's directory.
func localize(t *testing.T, dir string) *strings.Replacer {
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256))
	pairs := []string{
		"10.0.0.", subnet, "s3://example-backups/memory-graph", "file://" + dir + "/backups",
		"/etc/memory-graph", "./etc", "/var/lib/memory-graph", "./lib", " -o memory-graph", "", " -g memory-graph", "",
	}
	for _, port := range []string{"50051", "50052", "50053", "9090"} {
		l := must(net.Listen("tcp4", subnet+"1:0"))(t)
		defer l.Close()
		pairs = append(pairs, port, fmt.Sprint(l.Addr().(*net.TCPAddr).Port))
	}
	return strings.NewReplacer(pairs...)
}
