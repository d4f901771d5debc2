//go:build unix

package clitest

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

const registryKey = "a-key-for-tests-0123456789"

// registryProcess is `registry-server` as a process.
type registryProcess struct {
	cmd *exec.Cmd
	url string
	out *watchedBuffer
	// client calls it.
	client *registry.Client
}

func startRegistry(t *testing.T, binary, folder string, more ...string) *registryProcess {
	t.Helper()
	r := &registryProcess{out: newWatchedBuffer()}
	r.cmd = exec.Command(binary, append([]string{"registry-server", "--addr", "127.0.0.1:0", "--data-dir", folder}, more...)...)
	r.cmd.Env = append(os.Environ(), "REGISTRY_API_KEY="+registryKey)
	r.cmd.Stdout, r.cmd.Stderr = r.out, r.out
	if err := r.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.cmd.Process.Kill(); _ = r.cmd.Wait() })
	select {
	case <-r.out.ready:
	case <-time.After(time.Minute):
		t.Fatalf("not ready: %s", r.out)
	}
	r.url = "http://" + readyFields(readyLine(r.out.String()))["http"]
	r.client = r.connect(t, outbound.Config{})
	return r
}

func (r *registryProcess) connect(t *testing.T, c outbound.Config) *registry.Client {
	t.Helper()
	var err error
	if c.Key, err = outbound.NewKey(registryKey); err != nil {
		t.Fatal(err)
	}
	c.URL = r.url
	client, err := registry.NewClient(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// registrySurvives kills a registry while it is written to: what it has acknowledged is there afterwards, and counted once when all is
// told again.
func registrySurvives(t *testing.T, binary string) {
	const callers, each = 4, 500
	folder := t.TempDir()
	r := startRegistry(t, binary, folder, "--faults", "twice=0.2,seed=1")
	acknowledged := make([]int, callers)
	tell := func(c *registry.Client, caller int) (done int) {
		session := fmt.Sprint("session-", caller)
		if c.RegisterSession(t.Context(), registry.Session{SessionID: session, ModelID: "gpt-4"}) != nil {
			return 0
		}
		for i := range each {
			if c.ReportUsage(t.Context(), fmt.Sprint(caller, "-", i), registry.Usage{SessionID: session, TotalTokens: 1}) != nil {
				return i
			}
		}
		return each
	}
	heard := make(chan struct{}, callers*(each+1))
	once := r.connect(t, outbound.Config{Retries: -1, OnAttempt: func(a outbound.Attempt) {
		if a.Status != 0 {
			heard <- struct{}{}
		}
	}})
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() { acknowledged[caller] = tell(once, caller) })
	}
	for range callers * each / 10 {
		<-heard
	}
	if err := r.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	all.Wait()
	_ = r.cmd.Wait()
	r = startRegistry(t, binary, folder)
	for caller, n := range acknowledged {
		session := fmt.Sprint("session-", caller)
		// The one that was under way may be there, too.
		if u, err := r.client.Usage(t.Context(), session); n > 0 && (err != nil || u.TotalTokens < int64(n) || u.TotalTokens > int64(n)+1) {
			t.Errorf("%s: %d were acknowledged, %+v, %v", session, n, u, err)
		}
		if done := tell(r.client, caller); done != each {
			t.Errorf("%s: only %d of %d are taken", session, done, each)
		}
		if u, err := r.client.Usage(t.Context(), session); err != nil || u.TotalTokens != each {
			t.Errorf("%s: %+v, %v after all was told again, want %d", session, u, err, each)
		}
	}
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := r.cmd.Wait(); err != nil {
		t.Errorf("asked to stop: %v\n%s", err, r.out)
	}
	t.Logf("acknowledged before the kill: %v of %d each", acknowledged, each)
	if strings.Contains(r.out.String(), registryKey) {
		t.Error("the key is in the log")
	}
}

// integrationsSection returns the text under a second-level heading of docs/operate/integrations.md.
func integrationsSection(t *testing.T, heading string) []byte {
	t.Helper()
	page, err := os.ReadFile("../../../docs/operate/integrations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(page), "\n## "+heading+"\n")
	if !found {
		t.Fatalf("the page has no section %q", heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	return []byte(section)
}

// registryPage runs the commands of docs/operate/integrations.md as they stand there, but for the address.
func registryPage(t *testing.T, binary string) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip(err)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	page := integrationsSection(t, "Report to a model registry")
	r := startRegistry(t, binary, t.TempDir())
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) != 4 {
		t.Fatalf("%d blocks of commands: the first starts the registry, the next two have a server tell it, the last fills it", len(blocks))
	}
	script := strings.ReplaceAll(string(blocks[3][1]), "http://127.0.0.1:8081", r.url)
	cmd := exec.CommandContext(t.Context(), bash, "-euo", "pipefail", "-c", script)
	cmd.Env = append(os.Environ(), "REGISTRY_API_KEY="+registryKey)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, r.out)
	}
	answer := regexp.MustCompile("(?s)```json\n(.*?)```").FindSubmatch(page)
	if answer == nil || !strings.HasSuffix(string(out), string(answer[1])) {
		t.Errorf("the page promises another last answer than\n%s", out)
	}
}
