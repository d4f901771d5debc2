package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"time"
)

// ErrNoSkew is returned if this machine cannot skew the clock of a process.
var ErrNoSkew = errors.New("the clock of a process can be set only on Linux with amd64, where processes may be traced")

// SetClock offsets the running node's wall clock from the machine's; a negative offset sets it back. The cluster must
// have been configured with Skewed.
func (n *Node) SetClock(ahead time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.run == nil || n.clock == nil {
		return fmt.Errorf("set the clock: %w", ErrNotRunning)
	}
	return n.clock.set(ahead)
}

// CanSkew returns ErrNoSkew if this machine cannot skew the clock of a process, and otherwise nil.
func CanSkew(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "cat")
	bind(cmd)
	clock, err := startSkewed(cmd, cmd.Start)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoSkew, err)
	}
	_ = cmd.Wait() // it exits at the end of its empty input
	return clock.close()
}

// Clock returns the node's time, to the second, from the Date header of an HTTP response.
func (c *Cluster) Clock(ctx context.Context, node *Node) (time.Time, error) {
	res, err := c.get(ctx, node, "/health")
	if err != nil {
		return time.Time{}, err
	}
	_ = res.Body.Close() // the body is not needed
	return http.ParseTime(res.Header.Get("Date"))
}

// Get fetches a page from the node's HTTP port.
func (c *Cluster) Get(ctx context.Context, node *Node, path string) ([]byte, error) {
	res, err := c.get(ctx, node, path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	return io.ReadAll(res.Body)
}

func (c *Cluster) get(ctx context.Context, node *Node, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+node.place().Metrics+path, nil)
	if err != nil {
		return nil, fmt.Errorf("get %s of %s: %w", path, node.Name(), err)
	}
	res, err := c.http().Do(req)
	if err != nil {
		return nil, fmt.Errorf("get %s of %s: %w", path, node.Name(), err)
	}
	return res, nil
}

// http returns an HTTP client that dials from the client's host and does not reuse connections.
func (c *Cluster) http() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.config.Network.Dial(ctx, address)
		},
	}}
}
