package operate

import (
	"strings"
	"testing"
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
