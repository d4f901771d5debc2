//go:build unix

package clitest

import (
	"bytes"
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

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/start"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

func configurationPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func TestEverySettingIsDocumented(t *testing.T) {
	page, p := configurationPage(t), &cli.Program{}
	client := &cobra.Command{}
	p.AddSecurityFlags(client)
	variable := regexp.MustCompile(`\b[A-Z]+(_[A-Z0-9]+)+\b`)
	for _, cmd := range []*cobra.Command{operate.NewServerCommand(p), start.NewDevCommand(p), client} {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			for _, name := range append(variable.FindAllString(f.Usage, -1), "--"+f.Name) {
				if !strings.Contains(page, name+"`") {
					t.Errorf("docs/reference/configuration.md lacks %s", name)
				}
			}
		})
	}
}

// secureACluster runs the commands of that section of docs/reference/configuration.md, on other loopback addresses and ports.
func secureACluster(t *testing.T, binary string) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skipf("the documented commands need bash: %v", err)
	}
	_, section, _ := strings.Cut(configurationPage(t), "\n## Secure a cluster\n")
	section, _, _ = strings.Cut(section, "\n## ")
	script := ""
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	dir, bin := t.TempDir(), t.TempDir()
	if err := os.Symlink(binary, filepath.Join(bin, "memory-graph")); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, bash, "-euo", "pipefail", "-c", unusedAddresses(t).Replace(script))
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "RAFT_TIMING=wan", "DISK_RESERVE=0")
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes, if they still run
		}
		log, _ := os.ReadFile(filepath.Join(dir, "n1.log"))
		t.Fatalf("%v\n%s\n%s", err, &out, log)
	}
	promised := regexp.MustCompile(`# (?:prints|fails): (.+)`).FindAllStringSubmatch(script, -1)
	for _, m := range promised {
		if !strings.Contains(out.String(), m[1]) {
			t.Errorf("the page promises %q, but the output is\n%s", m[1], &out)
		}
	}
	const stored = "ada@example.com"
	if len(promised) < 4 || !strings.Contains(script, stored) {
		t.Fatalf("the section promises only %q, or does not store %s", promised, stored)
	}
	key, err := os.ReadFile(filepath.Join(dir, "data.key"))
	if err != nil {
		t.Fatal(err)
	}
	found, err := remains.FindEncrypted(ctx, dir, []string{stored}, string(key))
	if err != nil || len(found[stored]) == 0 {
		t.Errorf("with the key, the record is in no file of the nodes: %v", err)
	}
	for _, path := range found[stored] {
		if raw, err := os.ReadFile(filepath.Join(dir, path)); err != nil || bytes.Contains(raw, []byte(stored)) {
			t.Errorf("%s has the record in plaintext, or cannot be read: %v", path, err)
		}
	}
}

// unusedAddresses replaces the page's loopback addresses and default ports.
func unusedAddresses(t *testing.T) *strings.Replacer {
	t.Helper()
	subnet := fmt.Sprintf("127.%d.%d.", 1+rand.N(254), rand.N(256))
	pairs := []string{"127.0.0.", subnet}
	for _, port := range []string{"50051", "50052", "50053", "9090"} {
		l, err := net.Listen("tcp4", subnet+"1:0")
		if err != nil {
			t.Skipf("this system has only one loopback address: %v", err)
		}
		defer l.Close()
		pairs = append(pairs, port, fmt.Sprint(l.Addr().(*net.TCPAddr).Port))
	}
	return strings.NewReplacer(pairs...)
}
