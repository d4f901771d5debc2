package operate

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

func TestAnIncompleteSalvageSaysThatMoreEventsMayBeLost(t *testing.T) {
	for incomplete, want := range map[bool]string{false: "3 trimmed\n", true: "3 trimmed; more may be lost"} {
		var r SalvageResult
		r.Events = 3
		r.Incomplete = incomplete
		if got := salvageText(r, checkFlags{}); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

func TestASalvageFailsIfItLosesData(t *testing.T) {
	for name, losses := range map[string]store.Losses{
		"a session":    {Records: []store.Loss{{Type: "session", State: "lost"}}},
		"unknown rows": {Incomplete: true},
		"events":       {Events: 1},
	} {
		var r SalvageResult
		r.Losses = losses
		if err := r.failure("copy"); err == nil || !strings.Contains(err.Error(), "data was lost") {
			t.Errorf("%s: got %v, want a failure for the loss", name, err)
		}
	}
}
