//go:build unix

package clitest

import (
	"os/exec"
	"strings"
	"testing"
)

// Kubernetes applies an fsGroup to the whole volume at every mount.
func TestServerRestartsOnAGroupWritableVolume(t *testing.T) {
	dir := t.TempDir()
	s := startDev(t, on(dir)...)
	s.must(t, "session", "create", "--metadata", "user=ada")
	s.stop(t)
	if out, err := exec.CommandContext(t.Context(), "chmod", "-R", "g+rwX", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out := startDev(t, on(dir)...).must(t, "session", "list"); !strings.Contains(out, "user=ada") {
		t.Errorf("sessions after the restart: %s", out)
	}
}
