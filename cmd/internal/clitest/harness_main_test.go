package clitest

import (
	"os"
	"os/signal"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

// testMemoryLimit is the Go memory limit of the test process. Without one, the first in-process server would set a limit
// that is sized for a single node, and the garbage collector would run continuously while several tests share it.
const testMemoryLimit = 2 << 30

// testDiskReserve is the servers' default in these tests. With the real one, each writes and syncs a 64 MiB ballast file.
const testDiskReserve = "4MiB"

func TestMain(m *testing.M) {
	// A server verifies a scheduled backup by starting its own executable. For an in-process server that is this binary,
	// which must not run the tests again. The verification stays pending until the server kills it.
	if len(os.Args) > 1 && os.Args[1] == "backup" {
		interrupted := make(chan os.Signal, 1)
		signal.Notify(interrupted, os.Interrupt)
		<-interrupted
		os.Exit(exitFailed)
	}
	debug.SetMemoryLimit(min(debug.SetMemoryLimit(-1), testMemoryLimit))
	if err := os.Setenv("DISK_RESERVE", testDiskReserve); err != nil {
		panic(err)
	}
	// memberlist does not wait for its last probe at shutdown; the probe ends by itself.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}
