// Package cluster runs real server processes for the tests under jepsen.
//
// It builds the binary, starts nodes, waits until they are ready, and can stop, kill, pause or wipe them. No process
// outlives the test that started it, and all process output is kept for failure reports. Checking the server's
// responses is left to packages such as jepsen/internal/conformance and jepsen/crash.
package cluster
