package program

import (
	"errors"
	"testing"
)

// TestALeaderThatIsNotKnownYetIsAskedAgain: a node that joins hears the leader before it knows the members. Its callers have not named that leader.
func TestALeaderThatIsNotKnownYetIsAskedAgain(t *testing.T) {
	if err := notYetKnown(unknownMember("n1")); !leaderless(err) {
		t.Errorf("got %v", err)
	}
	other := errors.New("no")
	if err := notYetKnown(other); !errors.Is(err, other) || leaderless(err) {
		t.Errorf("got %v", err)
	}
	if err := notYetKnown(nil); err != nil {
		t.Error(err)
	}
}
