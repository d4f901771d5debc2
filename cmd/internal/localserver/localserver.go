// Package localserver shares one background server among the processes of a user.
//
// The first client that needs the server starts it, detached, and the server stops once it has had no client for a
// while. All coordination is by flock, which ends with its process, so no lock can be stale:
//
//   - clients.lock is shared by the clients. The server takes it exclusively before it stops, and keeps it.
//   - server.lock is held by the server from before its first instruction: it inherits the descriptor.
//   - start.lock is held by the client that is looking for the server or starting it.
//
// The address in the file ready counts only while server.lock is held, so a client never sends the key to a port that
// another user's process has taken over.
package localserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	pollInterval = 20 * time.Millisecond
	// maxLogBytes is the size from which a start replaces the log instead of appending to it.
	maxLogBytes = 8 << 20
)

// A Dir is the absolute path of the directory with the server's data, key, log and locks.
type Dir string

func (d Dir) path(name string) string { return filepath.Join(string(d), name) }

// KeyFile returns the path of the server's API key.
func (d Dir) KeyFile() string { return d.path("key") }

func (d Dir) open(name string, flags int) (*os.File, error) {
	return os.OpenFile(d.path(name), os.O_CREATE|os.O_RDWR|flags, 0o600)
}

// lock waits for a lock. Closing the file releases it.
func (d Dir) lock(ctx context.Context, name string, exclusive bool) (*os.File, error) {
	for {
		if f, err := d.tryLock(name, exclusive); f != nil || err != nil {
			return f, err
		}
		if err := pause(ctx, pollInterval); err != nil {
			return nil, fmt.Errorf("wait for %s: %w", d.path(name), err)
		}
	}
}

// tryLock returns nil if another holder is in the way.
func (d Dir) tryLock(name string, exclusive bool) (*os.File, error) {
	f, err := d.open(name, 0)
	if err != nil {
		return nil, err
	}
	if locked, err := flock(f, exclusive); !locked {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A Client keeps the server running until it is closed.
type Client struct {
	dir Dir
	// args make this program call [Dir.Run].
	args []string
	held *os.File
}

// Join creates the directory if necessary and registers a client. It does not start the server.
func (d Dir) Join(ctx context.Context, serverArgs ...string) (*Client, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	if err := checkPrivate(string(d)); err != nil {
		return nil, err
	}
	held, err := d.lock(ctx, "clients.lock", false)
	if err != nil {
		return nil, err
	}
	return &Client{d, serverArgs, held}, nil
}

// Close lets the server stop if no other client uses it.
func (c *Client) Close() error { return c.held.Close() }

// Dial connects to the server, wherever it listens now.
func (c *Client) Dial(ctx context.Context, _ string) (net.Conn, error) {
	address, err := c.Address(ctx)
	if err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

var readyLine = regexp.MustCompile(`^ready grpc=(\S+) .*\n`)

// Address starts the server unless it is running, and waits until it is ready.
func (c *Client) Address(ctx context.Context) (address string, err error) {
	turn, err := c.dir.lock(ctx, "start.lock", true)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, turn.Close()) }()
	for started := false; ; {
		free, err := c.dir.tryLock("server.lock", true)
		switch {
		case err != nil:
			return "", err
		case free != nil && started:
			return "", errors.Join(c.dir.failure(), free.Close())
		case free != nil:
			if err := errors.Join(c.start(free), free.Close()); err != nil {
				return "", fmt.Errorf("start the local server: %w", err)
			}
			started = true
		}
		ready, _ := os.ReadFile(c.dir.path("ready")) // without the file the server is not ready
		if m := readyLine.FindSubmatch(ready); m != nil {
			return string(m[1]), nil
		}
		if err := pause(ctx, pollInterval); err != nil {
			return "", fmt.Errorf("wait for the local server, whose log is %s: %w", c.dir.path("server.log"), err)
		}
	}
}

func (c *Client) start(serverLock *os.File) (err error) {
	if key, _ := os.ReadFile(c.dir.KeyFile()); len(key) == 0 { // an unreadable file fails the write too
		if err := os.WriteFile(c.dir.KeyFile(), []byte(rand.Text()+rand.Text()+"\n"), 0o600); err != nil {
			return err
		}
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ready, err := c.dir.open("ready", os.O_TRUNC)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, ready.Close()) }()
	flags := os.O_APPEND
	if info, err := os.Stat(c.dir.path("server.log")); err == nil && info.Size() > maxLogBytes {
		flags |= os.O_TRUNC
	}
	log, err := c.dir.open("server.log", flags)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	cmd := exec.Command(self, c.args...) // #nosec G204 -- this program
	cmd.Dir = string(c.dir)
	cmd.Stdout = ready
	cmd.Stderr = log
	cmd.ExtraFiles = []*os.File{serverLock}
	detach(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // reaps the server if it exits first; its log has the reason
	return nil
}

// failure returns the error of a server that exited while it started.
func (d Dir) failure() error {
	log, err := os.ReadFile(d.path("server.log"))
	lines := strings.Split(strings.TrimSpace(string(log)), "\n")
	return errors.Join(fmt.Errorf("the local server did not start; %s ends with:\n%s", d.path("server.log"),
		strings.Join(lines[max(len(lines)-3, 0):], "\n")), err)
}

// Run is the server process. It calls dev with the flags of that command, and cancels its context when there has been
// no client for the idle time. dev must print its ready line to standard output.
func (d Dir) Run(ctx context.Context, idle time.Duration, dev func(ctx context.Context, flags []string) error) error {
	flags := []string{
		"--data-dir", d.path("data"), "--api-keys-file", d.KeyFile(), "--api-key-required=true",
		"--grpc-host", "127.0.0.1", "--grpc-port", "0", "--metrics-host", "127.0.0.1", "--metrics-port", "0",
	}
	if _, err := os.Stat(d.path("config.yaml")); err == nil {
		flags = append(flags, "--config", d.path("config.yaml"))
	}
	clients, err := d.open("clients.lock", 0)
	if err != nil {
		return err
	}
	serving, stop := context.WithCancel(context.WithoutCancel(ctx))
	watching, stopWatching := context.WithCancel(ctx)
	watched := make(chan error)
	go func() {
		err := errors.Join(awaitIdle(watching, clients, idle), os.Truncate(d.path("ready"), 0))
		stop()
		watched <- err
	}()
	err = dev(serving, flags)
	stopWatching()
	return errors.Join(err, <-watched, clients.Close())
}

// awaitIdle returns when ctx is done, or with the exclusive lock once no client has been seen for the idle time.
func awaitIdle(ctx context.Context, clients *os.File, idle time.Duration) error {
	for seen := time.Now(); pause(ctx, max(min(idle/4, time.Second), pollInterval)) == nil; {
		alone, err := flock(clients, true)
		switch {
		case err != nil || alone && time.Since(seen) >= idle:
			return err
		case !alone:
			seen = time.Now()
		default:
			if err := unlock(clients); err != nil {
				return err
			}
		}
	}
	return nil
}
