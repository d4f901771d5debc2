package cluster

import (
	"errors"
	"testing"
)

var errGone = errors.New("it was removed")

// TestANodeThatWasRemovedAnswersNobody checks that a removed node cancels pending calls and refuses new ones until the
// removal is reverted.
func TestANodeThatWasRemovedAnswersNobody(t *testing.T) {
	n := start(t, testConfig(t))
	if err := n.WaitReady(timeout(t)); err != nil {
		t.Fatal(err)
	}
	fit := n.Serving()
	if !n.health.setRemoved(errGone) || n.health.setRemoved(errGone) {
		t.Error("it is not news once")
	}
	<-fit.Done()
	refused := func(what string, err error) {
		t.Helper()
		wantError(t, what, err, Removed, true)
		if !errors.Is(err, errGone) {
			t.Errorf("%s: got %v, which does not say why", what, err)
		}
	}
	refused("a read", n.Barrier(timeout(t), 0))
	_, err := n.Propose(timeout(t), createSession(t, sessionID(1)))
	refused("a write", err)
	refused("ready", n.Ready())
	if n.Quarantine() != nil {
		t.Error("it is in quarantine")
	}
	if !n.health.setRemoved(nil) || n.health.setRemoved(nil) {
		t.Error("that it is a member is not news once")
	}
	propose(t, n, createSession(t, sessionID(2)))
	if err := n.Barrier(timeout(t), 0); err != nil || n.Fenced() != nil {
		t.Errorf("got %v, %v", err, n.Fenced())
	}
}
