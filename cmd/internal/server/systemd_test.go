//go:build linux

package server

import (
	"crypto/rand"
	"net"
	"path/filepath"
	"testing"
)

func TestSystemdIsNotified(t *testing.T) {
	t.Chdir(t.TempDir()) // the path of a socket is limited to 108 bytes
	for _, name := range []string{"notify", "@" + rand.Text()} {
		socket, err := net.ListenPacket("unixgram", name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = socket.Close() })
		if err := notifyListening(name); err != nil {
			t.Fatal(err)
		}
		message := make([]byte, 64)
		if n, _, err := socket.ReadFrom(message); err != nil || string(message[:n]) != "READY=1" {
			t.Errorf("%s: got %q, %v", name, message[:n], err)
		}
	}
	if err := notifyListening(""); err != nil {
		t.Errorf("without systemd: %v", err)
	}
	if notifyListening(filepath.Join(t.TempDir(), "missing")) == nil {
		t.Error("a missing socket is no error")
	}
}
