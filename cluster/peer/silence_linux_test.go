package peer

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// A deafListener exposes the connections that it accepts, for use with deafen.
type deafListener struct {
	net.Listener
	accepted chan *net.TCPConn
}

func (l deafListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err == nil {
		l.accepted <- c.(*net.TCPConn)
	}
	return c, err
}

// deafen drops all incoming packets of a connection, like a network partition.
func deafen(t *testing.T, c *net.TCPConn) {
	t.Helper()
	raw, err := c.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	nothing := []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}
	//nolint:staticcheck // SA1019: the suggested replacement works only on packet sockets
	controlled := raw.Control(func(fd uintptr) { err = syscall.AttachLsf(int(fd), nothing) })
	if errors.Is(err, syscall.EPERM) {
		t.Skip("this kernel lets only a privileged process attach a filter to a TCP socket")
	}
	if err != nil || controlled != nil {
		t.Fatal(err, controlled)
	}
}

// TestAConnectionToNowhereEnds checks that a connection to an unreachable host is closed quickly, without waiting for
// the kernel's 15-minute timeout or for a retransmission after the partition heals.
func TestAConnectionToNowhereEnds(t *testing.T) {
	heard := make(chan *net.TCPConn, 1)
	var ports []*Port
	for _, id := range []string{"n1", "n2"} {
		l, err := Listen(t.Context(), "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		p, err := Open(Config{NodeID: id, Credentials: newCredentials(t, id, "a"), Listener: deafListener{l, heard}})
		if err != nil {
			t.Fatal(err)
		}
		p.SetCluster("c")
		t.Cleanup(func() { closePort(t, p) })
		ports = append(ports, p)
	}
	echo(t, ports[1])
	c, err := ports[0].Streams().Dial(raft.ServerAddress("n2@"+ports[1].Address()), 5*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := say(c, "hello"); got != "hello" || err != nil {
		t.Fatalf("got %q, %v", got, err)
	}
	deafen(t, <-heard)
	if _, err := io.WriteString(c, "anybody?"); err != nil {
		t.Fatal(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the connection is kept: %v", err)
	}
}
