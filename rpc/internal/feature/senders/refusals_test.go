package senders

import (
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

func TestRefusalsByPluginsAreCounted(t *testing.T) {
	table := tally.NewTable(time.Now)
	for _, reason := range []string{"PLUGIN_ABSENT", "PLUGIN_SUSPENDED", "PLUGIN_REFUSED", "PLUGIN_FAILED"} {
		CountRefusal(table.Begin(1), "RecordCall", reason, "")
	}
	if rows := table.Read(1).Senders; len(rows) != 1 || rows[0].Counts[refusedPlugin].GetCount() != 4 {
		t.Errorf("got %v, want 4 refusals", rows)
	}
}

func TestEveryRefusalHasARemedy(t *testing.T) {
	texts := map[string]string{}
	for _, remedy := range remedies {
		texts[remedy.reason] = remedy.text
	}
	for reason, finding := range refusals {
		if texts[finding] == "" {
			t.Errorf("%s has no remedy, so no report shows it", reason)
		}
	}
}

func TestALapsedKeyIsNamedOnlyToItsTenant(t *testing.T) {
	table := tally.NewTable(time.Now)
	CountRefusal(table.Begin(2), "RecordCall", KeyExpired, "key-1")
	CountRefusal(table.Begin(2), "RecordCall", KeyRevoked, "key-2")
	sender := (&reporter{}).sender(table.Read(2).Senders[0])
	for i, want := range []string{"the key key-1 has expired", "the key key-2 was revoked"} {
		if f := sender.Findings[i]; !strings.HasPrefix(f.Remedy, want) || f.Example != nil {
			t.Errorf("got %v, want %q and no example", f, want)
		}
	}
	if other := table.Read(1).Senders; len(other) != 0 {
		t.Errorf("another tenant sees %v", other)
	}
}
