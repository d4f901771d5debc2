package server

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestVerifierExitsWithAKilledServer: an orphaned verifier would keep writing to the data directory, which the
// restarted server clears.
func TestVerifierExitsWithAKilledServer(t *testing.T) {
	const variable = "MEMORY_GRAPH_TEST_VERIFIER"
	if program := os.Getenv(variable); program != "" { // this process stands in for the server
		v := backupVerifier{program: program, dir: program + ".scratch", checkSpace: func() error { return nil }}
		_, err := v.verify(t.Context(), strings.NewReader(""))
		t.Fatalf("the verifier returned before the server was killed: %v", err)
	}

	// The verifier writes its process id to a named pipe, and holds the pipe open until it exits.
	program := filepath.Join(t.TempDir(), "verifier")
	script := "#!/bin/sh\nexec 3>\"$0.pipe\"\necho $$ >&3\nexec sleep 600\n"
	if err := errors.Join(os.WriteFile(program, []byte(script), 0o700), syscall.Mkfifo(program+".pipe", 0o600)); err != nil {
		t.Fatal(err)
	}
	server := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	server.Env, server.Stdout = append(os.Environ(), variable+"="+program), os.Stderr
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	pipe, err := os.Open(program + ".pipe")
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	in, pid := bufio.NewReader(pipe), 0
	if _, err := fmt.Fscanln(in, &pid); err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(server.Process.Kill(), pipe.SetReadDeadline(time.Now().Add(2*time.Minute))); err != nil {
		t.Fatal(err)
	}
	_ = server.Wait() // reports the signal
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("the verifier outlived the server: %v", errors.Join(err, syscall.Kill(pid, syscall.SIGKILL)))
	}
}
