package sim

import (
	"errors"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"
)

// A paused machine's writes fail when its connection breaks. If its reads waited for the pause to end, gRPC would retry
// the write in a busy loop, and virtual time would stop.
func TestAPausedMachineHearsThatItsConnectionBroke(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(rand.New(rand.NewPCG(1, 1)))
		listener, err := n.boot("b").listen("1")
		if err != nil {
			t.Fatal(err)
		}
		connection, err := n.boot("a").dial(t.Context(), "b:1")
		if err != nil {
			t.Fatal(err)
		}
		n.pause("a", true)
		n.reset("a")
		if _, err := connection.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("a read of a connection that broke: %v", err)
		}
		if err := listener.Close(); err != nil {
			t.Error(err)
		}
	})
}
