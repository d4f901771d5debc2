package localcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
)

// A supervisor runs the nodes' processes and restarts those that exit.
type supervisor struct {
	opts Options
	// ready receives the name of each node when it first becomes ready.
	ready chan string
	// mu serializes writes to Stdout.
	mu sync.Mutex
}

func (s *supervisor) print(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, _ = io.WriteString(s.opts.Stdout, text) // a closed stdout must not stop the cluster
}

// awaitAll waits until every node has been ready once.
func (s *supervisor) awaitAll(ctx context.Context, nodes []*node) error {
	timeout := time.NewTimer(ReadyTimeout)
	defer timeout.Stop()
	waiting := map[string]bool{}
	for _, n := range nodes {
		waiting[n.name] = true
	}
	for len(waiting) > 0 {
		select {
		case name := <-s.ready:
			delete(waiting, name)
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout.C:
			return fmt.Errorf("the nodes did not form a cluster within %v; their logs are in %s", ReadyTimeout, s.opts.Dir)
		}
	}
	return nil
}

// keepRunning runs a node and restarts it whenever it exits, until ctx is done. It fails if the node exits before it
// was ever ready.
func (s *supervisor) keepRunning(ctx context.Context, n *node) error {
	for wasReady := false; ; {
		became, err := s.runOnce(ctx, n, wasReady)
		wasReady = wasReady || became
		switch {
		case ctx.Err() != nil:
			return err
		case !wasReady:
			return fmt.Errorf("exited before it was ready: %w", errors.Join(err, errors.New("no stop was requested")))
		}
		s.print(fmt.Sprintf("%s exited (%v); restarting in %v\n", n.name, err, s.opts.RestartAfter))
		select {
		case <-time.After(s.opts.RestartAfter):
		case <-ctx.Done():
			return nil
		}
	}
}

// runOnce runs a node's process until it exits, and terminates it when ctx is done. It reports whether the node became
// ready. The error is nil after a clean exit.
func (s *supervisor) runOnce(ctx context.Context, n *node, again bool) (ready bool, err error) {
	self, err := os.Executable()
	if err != nil {
		return false, err
	}
	log, err := os.OpenFile(n.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return false, err
	}
	defer log.Close()
	// #nosec G204 -- this program starts itself, without a shell
	cmd := exec.Command(self, "server", "--config", n.configPath())
	cmd.Stderr = log
	process.KillWithParent(cmd)
	process.NewGroup(cmd)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return false, err
	}
	if err := cmd.Start(); err != nil {
		return false, err
	}
	pid := strconv.Itoa(cmd.Process.Pid)
	err = os.WriteFile(n.pidPath(), []byte(pid+"\n"), 0o600)
	ended := make(chan struct{})
	defer context.AfterFunc(ctx, func() { s.terminate(cmd, ended) })()
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		fmt.Fprintln(log, lines.Text())
		if strings.HasPrefix(lines.Text(), "ready ") {
			ready = true
			if again {
				s.print(fmt.Sprintf("%s is back, process %s\n", n.name, pid))
			} else {
				s.ready <- n.name
			}
		}
	}
	err = errors.Join(err, cmd.Wait())
	close(ended)
	return ready, err
}

// terminate sends SIGTERM, and kills the process if it has not exited after process.StopTimeout.
func (s *supervisor) terminate(cmd *exec.Cmd, ended <-chan struct{}) {
	_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
	select {
	case <-ended:
	case <-time.After(process.StopTimeout):
		_ = cmd.Process.Kill()
	}
}
