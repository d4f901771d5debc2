package clitest

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// writeConversations writes about totalBytes of chat messages that hardly compress.
func writeConversations(t *testing.T, totalBytes, messageBytes, turns int) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "chats.jsonl")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	w, random, raw := bufio.NewWriter(f), rand.NewChaCha8([32]byte{10}), make([]byte, messageBytes*3/4)
	for range totalBytes / (messageBytes * turns) {
		messages := make([]string, turns)
		for i := range messages {
			_, _ = random.Read(raw) // never fails
			role := [...]string{"user", "assistant"}[i%2]
			messages[i] = fmt.Sprintf(`{"role":%q,"content":"%s"}`, role, base64.StdEncoding.EncodeToString(raw))
		}
		fmt.Fprintf(w, "{\"messages\":[%s]}\n", strings.Join(messages, ","))
	}
	if err := errors.Join(w.Flush(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// peakResidentBytes returns the kernel's high-water mark of a process's resident memory, mapped files included.
func peakResidentBytes(t *testing.T, pid int) (bytes int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(peak, &bytes); err != nil {
		t.Fatalf("%v in %s", err, status)
	}
	return bytes << 10
}

// directoryBytes adds up the sizes of the files in a directory that is in use.
func directoryBytes(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			bytes += info.Size()
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

// TestMemoryAndDiskThroughALargeImport imports and exports 300 MB, restarts, and deletes everything.
func TestMemoryAndDiskThroughALargeImport(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	const totalBytes, limit = 300_000_000, 256 << 20
	binary, err := server.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, shape := range map[string]struct{ messageBytes, turns int }{
		"messages of 4 KB": {4000, 500}, "messages of 750 KB": {750_000, 10},
	} {
		t.Run(name, func(t *testing.T) {
			n := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir(), Args: []string{"--memory", "256MiB"}})
			checkPeak := func(when string) {
				peak := peakResidentBytes(t, n.PID())
				t.Logf("peak RSS %s: %d MiB", when, peak>>20)
				if peak >= limit {
					t.Errorf("peak RSS %s is %d bytes, want less than %d", when, peak, limit)
				}
			}
			mustAt(t, n.Address(), "import", writeConversations(t, totalBytes, shape.messageBytes, shape.turns))
			checkPeak("after the import")
			sessions := exportSessions(t, binary, n.Address(), totalBytes)
			checkPeak("after the export")
			if err := errors.Join(n.Kill(), n.Start(t.Context())); err != nil {
				t.Fatal(err)
			}
			checkPeak("after a crash")
			for _, id := range sessions {
				mustAt(t, n.Address(), "session", "delete", id)
			}
			eventually(t, "the store and the log shrink", func() bool {
				return directoryBytes(t, filepath.Join(n.DataDir(), "store")) < totalBytes/3 &&
					directoryBytes(t, filepath.Join(n.DataDir(), "raft")) < totalBytes/4
			})
			checkPeak("after the deletions")
		})
	}
}

// exportSessions exports the graph, which must have at least minBytes, and returns the ids of its sessions.
func exportSessions(t *testing.T, binary, address string, minBytes int) (ids []string) {
	t.Helper()
	command := exec.CommandContext(t.Context(), binary, "export", "--address", address)
	out, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines, bytes := bufio.NewScanner(out), 0
	for lines.Buffer(nil, 8<<20); lines.Scan(); bytes += len(lines.Bytes()) {
		if rest, ok := strings.CutPrefix(lines.Text(), `{"node":{"id":"`); ok && strings.Contains(rest, `"session":{`) {
			ids = append(ids, rest[:strings.IndexByte(rest, '"')])
		}
	}
	if err := errors.Join(lines.Err(), command.Wait()); err != nil || bytes < minBytes {
		t.Fatalf("exported %d bytes, want at least %d: %v", bytes, minBytes, err)
	}
	return ids
}
