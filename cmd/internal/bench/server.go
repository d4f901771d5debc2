package bench

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
)

// ServerInfo describes the measured server in a report. An empty field is unknown.
type ServerInfo struct {
	Version string `json:"version,omitempty"`
	Fsync   string `json:"fsync,omitempty"`
	Log     string `json:"log_store,omitempty"`
	Timing  string `json:"raft_timing,omitempty"`
	Flags   string `json:"flags,omitempty"`
}

// String formats the description as one line.
func (s ServerInfo) String() string {
	if s.Fsync == "" {
		return "external"
	}
	text := fmt.Sprintf("%s, fsync %s, log %s, Raft timing %s", s.Version, s.Fsync, s.Log, s.Timing)
	if s.Flags != "" {
		text += ", " + s.Flags
	}
	return text
}

// A serverProcess is a server that runs as a child process.
type serverProcess struct {
	ServerInfo
	address string
	process load.Process
	command *exec.Cmd
	dir     string
	// output is closed when the child has closed its standard output.
	output chan struct{}
}

// startServer starts this program as a server in a new directory under parent, and waits until it is ready.
func (b *Runner) startServer(ctx context.Context, parent string, flags []string) (*serverProcess, error) {
	dir, err := os.MkdirTemp(parent, "memory-graph-bench-")
	if err != nil {
		return nil, err
	}
	s, err := b.startServerIn(ctx, dir, flags)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return s, nil
}

// startServerIn starts this program as a server on the data directory dir, and waits until it is ready.
func (b *Runner) startServerIn(ctx context.Context, dir string, flags []string) (*serverProcess, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := append([]string{
		"dev", "--data-dir", dir, "--grpc-port", "0", "--metrics-port", "0", "--log-level", "error",
		"--max-connections-per-address", "0",
	}, flags...)
	s := &serverProcess{
		ServerInfo: describeServer(b.Version, flags),
		// #nosec G204 -- this program starts itself, without a shell
		dir: dir, command: exec.Command(self, args...), output: make(chan struct{}),
	}
	s.command.Env = append(os.Environ(), config.DefaultHostVariable+"=") // stay on loopback in the image too
	s.command.Stderr = b.Stderr
	process.KillWithParent(s.command)
	stdout, err := s.command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := s.command.Start(); err != nil {
		return nil, fmt.Errorf("start a server: %w", err)
	}
	s.process = load.Process(s.command.Process.Pid)
	if s.address, err = s.awaitReady(ctx, stdout); err != nil {
		_ = s.kill()
		return nil, err
	}
	return s, nil
}

// describeServer describes the server that the flags configure.
func describeServer(version string, flags []string) ServerInfo {
	t := cluster.LAN()
	s := ServerInfo{
		Version: version, Fsync: "on", Log: "boltdb", Flags: strings.Join(flags, " "),
		Timing: fmt.Sprintf("%d/%d ms", t.Heartbeat.Milliseconds(), t.Election.Milliseconds()),
	}
	if slices.Contains(flags, "--in-memory") {
		s.Fsync = "off"
		s.Log = "memory"
	}
	return s
}

// awaitReady returns the API address from the server's ready line.
func (s *serverProcess) awaitReady(ctx context.Context, stdout io.Reader) (string, error) {
	addresses := make(chan string, 1)
	go func() {
		defer close(s.output)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			rest, ready := strings.CutPrefix(lines.Text(), "ready grpc=")
			if address, _, _ := strings.Cut(rest, " "); ready && len(addresses) == 0 {
				addresses <- address
			}
		}
	}()
	select {
	case address := <-addresses:
		return address, nil
	case <-s.output:
		return "", errors.New("the benchmark server exited before it was ready")
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// stop terminates the process and removes its data directory.
func (s *serverProcess) stop() error { return errors.Join(s.terminate(), os.RemoveAll(s.dir)) }

// terminate sends SIGTERM and waits for the process to exit. It kills the process after process.StopTimeout.
func (s *serverProcess) terminate() error {
	err := s.command.Process.Signal(syscall.SIGTERM)
	kill := time.AfterFunc(process.StopTimeout, func() { _ = s.command.Process.Kill() })
	<-s.output
	err = errors.Join(err, s.command.Wait())
	kill.Stop()
	if err != nil {
		return fmt.Errorf("stop the server: %w", err)
	}
	return nil
}

// kill kills the process, which simulates a crash.
func (s *serverProcess) kill() error {
	err := s.command.Process.Kill()
	<-s.output
	_ = s.command.Wait() // the error only says that it was killed
	return err
}
