package nodeapi

import (
	"errors"
	"testing"
)

// TestALeaderThatIsNotKnownYetIsAskedAgain: a joining node learns the leader's id before the members.
func TestALeaderThatIsNotKnownYetIsAskedAgain(t *testing.T) {
	if err := unknownLeaderAsNotLeader(unknownMember("n1")); !isNotLeader(err) {
		t.Errorf("got %v", err)
	}
	other := errors.New("no")
	if err := unknownLeaderAsNotLeader(other); !errors.Is(err, other) || isNotLeader(err) {
		t.Errorf("got %v", err)
	}
	if err := unknownLeaderAsNotLeader(nil); err != nil {
		t.Error(err)
	}
}
