package clitest

import (
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const day = 24 * time.Hour

func TestParseDuration(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"7d": 7 * day, "2w": 14 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "90m": 90 * time.Minute, "0": 0, "-1d": -day,
	} {
		if got, err := client.ParseDuration(s); got != want || err != nil {
			t.Errorf("%s: got %v, %v, want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"", "7", "d", "1.2.3d", "7days", "999999d"} {
		if got, err := client.ParseDuration(s); err == nil {
			t.Errorf("%q: got %v, want an error", s, got)
		}
	}
}

func TestParseTimeRange(t *testing.T) {
	now := time.Date(2026, 3, 8, 9, 0, 0, 0, time.UTC)
	const nine, endOfSecond = "2026-03-01T09:00:00Z", "2026-03-01T09:00:00.999999999Z"
	for _, tt := range []struct{ after, before, from, to string }{
		{"7d", "0", nine, "2026-03-08T09:00:00Z"},
		{"2026-03-01", "2026-03-01", "2026-03-01T00:00:00Z", "2026-03-01T23:59:59.999999999Z"},
		{"2026-03-01", "2026-03-02", "2026-03-01T00:00:00Z", "2026-03-02T00:00:00Z"},
		{"2026-03-01 09:00", "2026-03-01 09:00:00Z", nine, endOfSecond},
		{"1w", "2026-03-01 10:00:00 +01:00", nine, endOfSecond},
		{nine, "2026-03-01t09:00:00z", nine, endOfSecond},
		{"2026-03-01T10:00:00+0100", "2026-03-01 09:00:00.5Z", nine, "2026-03-01T09:00:00.5Z"},
	} {
		p := &cli.Program{Now: func() time.Time { return now }}
		after, before, err := p.ParseInclusiveRange(tt.after, tt.before)
		from, to := after.AsTime().Format(time.RFC3339Nano), before.AsTime().Format(time.RFC3339Nano)
		if err != nil || from != tt.from || to != tt.to {
			t.Errorf("%+v: got %s to %s, %v", tt, from, to, err)
		}
	}
}
