//go:build unix

package clitest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

const vaultKey = "a-vault-key-for-tests-0123456789"

// vaultProcess is `vault-server` as a process.
type vaultProcess struct {
	cmd *exec.Cmd
	url string
	out *watchedBuffer
}

func startVault(t *testing.T, binary, folder string, more ...string) *vaultProcess {
	t.Helper()
	v := &vaultProcess{out: newWatchedBuffer()}
	v.cmd = exec.Command(binary, append([]string{"vault-server", "--addr", "127.0.0.1:0", "--data-dir", folder}, more...)...)
	v.cmd.Env = append(os.Environ(), "VAULT_API_KEY="+vaultKey)
	v.cmd.Stdout, v.cmd.Stderr = v.out, v.out
	if err := v.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = v.cmd.Process.Kill(); _ = v.cmd.Wait() })
	select {
	case <-v.out.ready:
	case <-time.After(time.Minute):
		t.Fatalf("not ready: %s", v.out)
	}
	v.url = "http://" + readyFields(readyLine(v.out.String()))["http"]
	return v
}

func (v *vaultProcess) connect(t *testing.T) vault.Vault {
	t.Helper()
	o := vault.Options{Spool: t.TempDir(), HTTP: outbound.Config{Retries: -1}}
	var err error
	if o.Key, err = outbound.NewKey(vaultKey); err != nil {
		t.Fatal(err)
	}
	client, err := vault.Open(v.url, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
	return client
}

// vaultSurvives kills a vault while archives come: each that it has acknowledged is there afterwards, whole, and no half one.
func vaultSurvives(t *testing.T, binary string) {
	const callers, enough = 4, 40
	folder := t.TempDir()
	ring, err := archive.ParseKeyring([]byte(archive.NewKey()))
	if err != nil {
		t.Fatal(err)
	}
	v := startVault(t, binary, folder)
	client := v.connect(t)
	var mu sync.Mutex
	stored := map[string]archive.Manifest{} // guarded by mu
	reached := make(chan struct{})
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			for i := 0; ; i++ {
				id := fmt.Sprintf("session-%d.%d", caller, i)
				sealed, err := vault.Seal(t.Context(), folder, ring, func(w io.Writer) (archive.Claims, error) {
					_, err := w.Write(bytes.Repeat([]byte(id+"\n"), 10_000))
					return archive.Claims{ArchiveID: id, SessionID: id, ArchivedAt: time.Now()}, err
				})
				if err != nil {
					t.Error(err)
					return
				}
				_, err = client.Store(t.Context(), vault.Item{Manifest: sealed.Manifest, Payload: sealed})
				_ = sealed.Close()
				if err != nil {
					return // it is dead
				}
				mu.Lock()
				stored[id] = sealed.Manifest
				if len(stored) == enough {
					close(reached)
				}
				mu.Unlock()
			}
		})
	}
	<-reached
	if err := v.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	all.Wait()
	_ = v.cmd.Wait()
	v = startVault(t, binary, folder)
	client = v.connect(t)
	for id, m := range stored {
		if err := vault.ReadBack(t.Context(), client, id, m, ring, nil); err != nil {
			t.Errorf("%s was acknowledged: %v", id, err)
		}
	}
	listed := 0
	for id, err := range client.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		listed++
		m, err := client.Stat(t.Context(), id)
		if err == nil {
			err = vault.ReadBack(t.Context(), client, id, m, ring, nil)
		}
		if err != nil {
			t.Errorf("%s is there, and not whole: %v", id, err)
		}
	}
	t.Logf("%d were acknowledged, %d are there", len(stored), listed)
	// One of each caller may have come in full and not been answered.
	if listed < len(stored) || listed > len(stored)+callers {
		t.Errorf("%d were acknowledged, %d are there", len(stored), listed)
	}
	if err := v.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := v.cmd.Wait(); err != nil || strings.Contains(v.out.String(), vaultKey) {
		t.Errorf("asked to stop: %v\n%s", err, v.out)
	}
}

// vaultPage runs the commands of docs/operate/vault.md as they stand there, but for the address.
func vaultPage(t *testing.T, binary string) {
	bash, err := exec.LookPath("bash")
	if err != nil {
		t.Skip(err)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip(err)
	}
	page, err := os.ReadFile("../../../docs/operate/vault.md")
	if err != nil {
		t.Fatal(err)
	}
	v := startVault(t, binary, t.TempDir())
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) != 2 {
		t.Fatalf("%d blocks of commands: the first starts the server, the second uses it", len(blocks))
	}
	cmd := exec.CommandContext(t.Context(), bash, "-euo", "pipefail", "-c", strings.ReplaceAll(string(blocks[1][1]), "http://127.0.0.1:8082", v.url))
	cmd.Env = append(os.Environ(), "VAULT_API_KEY="+vaultKey)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v\n%s%s\n%s", err, &out, &errs, v.out)
	}
	answer := regexp.MustCompile("(?s)```json\n(.*?)\n```").FindSubmatch(page)
	if answer == nil || !strings.HasSuffix(out.String(), string(answer[1])) || !strings.Contains(out.String(), "it is under a legal hold") {
		t.Errorf("the page promises other answers than\n%s", &out)
	}
}
