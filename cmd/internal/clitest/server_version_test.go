package clitest

import (
	"strings"
	"testing"
)

// The fake lacks CheckRecall, like every server before 0.10.0.
func startFakeOfVersion(t *testing.T, version string) *fakeServer {
	t.Helper()
	f := startFake(t)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.version = version
	return f
}

func TestAnOldServerGetsNoCall(t *testing.T) {
	for _, version := range []string{"0.9.0", "0.1.0", "1.0.0+ours", "3c527bcb", ""} {
		old := startFakeOfVersion(t, version)
		for _, line := range []string{
			"calls --user a", "query --user a", "export --user a", "erase --user a", "recall tea --user a", "session create", "events",
		} {
			r := execute(t, "", append(strings.Fields(line), "--address", old.address)...)
			if r.code != exitFailed || r.out != "" {
				t.Errorf("%s with %q: got %+v", line, version, r)
			}
			wantAll(t, r.err, `"`+version+`"`, "needs 0.10.0 or later", "upgrade the server")
		}
		if r := execute(t, "", "health", "--address", old.address); r.code != exitOK {
			t.Errorf("health with %q: got %+v", version, r)
		}
		if len(old.calls) > 0 {
			t.Errorf("the server of %q got %v", version, old.calls)
		}
	}
}

// The fake lacks these services, so UNIMPLEMENTED shows that the call was sent.
func TestAnOldServerGetsTheCallsOfAnUpgrade(t *testing.T) {
	old := startFakeOfVersion(t, "0.9.0")
	for _, line := range []string{
		"cluster members", "cluster remove n2", "cluster finalize", "backup create -o " + t.TempDir() + "/before.mgb",
	} {
		wantAll(t, execute(t, "", append(strings.Fields(line), "--address", old.address)...).err, "(Unimplemented)")
	}
}

func TestSupportedServersAreAccepted(t *testing.T) {
	addresses := []string{startDev(t, on(t.TempDir(), "--in-memory")...).api} // its version is no number
	for _, version := range []string{"0.10.0", "v0.10.1", "0.11.0-rc.1"} {
		addresses = append(addresses, startFakeOfVersion(t, version).address)
	}
	for _, address := range addresses {
		if r := execute(t, "", "session", "create", "-v", "--address", address); r.code != exitOK || strings.Count(r.err, "revision") != 1 {
			t.Errorf("got %+v", r)
		}
	}
}
