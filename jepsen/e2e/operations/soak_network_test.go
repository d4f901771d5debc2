//go:build linux

package operations

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

const (
	peerRoundTrip     = 20 * time.Millisecond
	maxChunksInFlight = 256
)

// distantNetwork puts a delaying relay in front of each node's peer port. It does not delay gossip or clients.
type distantNetwork struct {
	cluster.Loopback
	t          *testing.T
	peerListen map[int]string
}

// Place gives each node its own host, so that no outgoing connection takes its ports while it restarts.
func (n distantNetwork) Place(node int) (at cluster.Addresses, _ error) {
	anyPort := fmt.Sprintf("127.0.0.%d:0", 11+node)
	var target string
	for _, address := range []*string{&at.API, &at.Metrics, &at.Gossip, &target} {
		reserved := must(net.Listen("tcp", anyPort))(n.t)
		defer reserved.Close()
		*address = reserved.Addr().String()
	}
	n.peerListen[node] = target
	listener := must(net.Listen("tcp", anyPort))(n.t)
	at.Peer = listener.Addr().String()
	var relays sync.WaitGroup
	relays.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			relays.Go(func() { relay(n.t.Context(), conn, target) })
		}
	})
	n.t.Cleanup(func() {
		check(n.t, listener.Close())
		relays.Wait()
	})
	return at, nil
}

func (n distantNetwork) Start(cmd *exec.Cmd, node int) error {
	cmd.Env = append(cmd.Env, "PEER_LISTEN="+n.peerListen[node])
	return cmd.Start()
}

func relay(ctx context.Context, near net.Conn, target string) {
	defer near.Close()
	far, err := net.Dial("tcp", target)
	if err != nil {
		return // the node is down
	}
	stop := context.AfterFunc(ctx, func() { _ = near.Close() })
	defer stop()
	var copies sync.WaitGroup
	for from, to := range map[net.Conn]net.Conn{near: far, far: near} {
		line := make(delayLine, maxChunksInFlight)
		copies.Go(func() {
			_, _ = io.Copy(line, from) // any error ends the connection
			close(line)
		})
		copies.Go(func() { line.deliver(to) })
	}
	copies.Wait()
}

// delayLine holds the bytes in transit in one direction.
type delayLine chan chunk

type chunk struct {
	data []byte
	due  time.Time
}

func (l delayLine) Write(data []byte) (int, error) {
	l <- chunk{bytes.Clone(data), time.Now().Add(peerRoundTrip / 2)}
	return len(data), nil
}

func (l delayLine) deliver(to net.Conn) {
	defer to.Close()
	for c := range l {
		<-time.After(time.Until(c.due))
		_, _ = to.Write(c.data) // the opposite direction notices a broken connection
	}
}
