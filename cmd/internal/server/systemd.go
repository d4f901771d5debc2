package server

import (
	"errors"
	"net"
	"time"
)

// notifySocketVariable is set by systemd for a service of Type=notify; see sd_notify(3).
const notifySocketVariable = "NOTIFY_SOCKET"

// notifyTimeout bounds the wait for a socket whose queue is full.
const notifyTimeout = 5 * time.Second

// notifyListening sends READY=1 to systemd's socket, unless its name is empty. A name that begins with @ is abstract.
// The server sends it once it listens, not once it has a leader: nodes that are started one after another would otherwise
// wait for each other.
func notifyListening(socket string) (err error) {
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket) // #nosec G704 -- a local socket, named by the service manager
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	if err := conn.SetWriteDeadline(time.Now().Add(notifyTimeout)); err != nil {
		return err
	}
	_, err = conn.Write([]byte("READY=1"))
	return err
}
