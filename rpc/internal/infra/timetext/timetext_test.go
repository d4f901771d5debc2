package timetext

import (
	"strings"
	"testing"
	"time"
)

// It is already March 30 in Berlin, where daylight saving began on March 29.
var now = time.Date(2026, 3, 29, 22, 30, 0, 0, time.UTC)

func TestEqualBoundsSelectTheUnitTheySpell(t *testing.T) {
	const berlin = "Europe/Berlin"
	for _, tt := range []struct {
		text, zone, start string
		length            time.Duration
	}{
		{"2026-03-01", "", "2026-03-01T00:00:00Z", day},
		{" 2026-03-01 ", berlin, "2026-02-28T23:00:00Z", day},
		{"2026-03-01 09:15", berlin, "2026-03-01T08:15:00Z", time.Minute},
		{"2026-07-01T09:15:00", berlin, "2026-07-01T07:15:00Z", time.Second},
		{"2026-03-01t09:15:00z", berlin, "2026-03-01T09:15:00Z", time.Second},
		{"2026-03-01T09:15:00 UTC", berlin, "2026-03-01T09:15:00Z", time.Second},
		{"2026-03-01 09:15:00 -0500", berlin, "2026-03-01T14:15:00Z", time.Second},
		{"2026-03-01 09:15+02", berlin, "2026-03-01T07:15:00Z", time.Minute},
		{"2026-03-01T09:15:00.5+05:30", berlin, "2026-03-01T03:45:00.5Z", time.Nanosecond},
		{"today", "", "2026-03-29T00:00:00Z", day},
		{"Today", berlin, "2026-03-29T22:00:00Z", day},
		{"yesterday", berlin, "2026-03-28T23:00:00Z", 23 * time.Hour},
		{"yesterday 9:15", berlin, "2026-03-29T07:15:00Z", time.Minute},
		{"2026-10-25", berlin, "2026-10-24T22:00:00Z", 25 * time.Hour},
		{"2026-10-25 02:30", berlin, "2026-10-25T00:30:00Z", time.Minute},           // occurs twice
		{"2026-03-29 02:30", berlin, "2026-03-29T01:00:00Z", time.Minute},           // is skipped
		{"2018-11-04", "America/Sao_Paulo", "2018-11-04T03:00:00Z", 23 * time.Hour}, // has no midnight
		{"2018-11-03", "America/Sao_Paulo", "2018-11-03T03:00:00Z", day},
		{"now", berlin, "2026-03-29T22:30:00Z", 0},
		{"90m", berlin, "2026-03-29T21:00:00Z", 0},
		{"1.5d", berlin, "2026-03-28T10:30:00Z", 0},
		{"2w1d12h", berlin, "2026-03-14T10:30:00Z", 0},
	} {
		zone, err := LoadZone(tt.zone)
		if err != nil {
			t.Fatal(err)
		}
		start, end, err := ParseRange(tt.text, tt.text, now, zone)
		if err != nil || start.AsTime().Format(time.RFC3339Nano) != tt.start || end.AsTime().Sub(start.AsTime()) != tt.length {
			t.Errorf("%+v: got %v to %v, %v", tt, start.AsTime(), end.AsTime(), err)
		}
	}
}

func TestRangesAreHalfOpen(t *testing.T) {
	start, end, err := ParseRange("yesterday", "today", now, time.UTC)
	if err != nil || end.AsTime().Sub(start.AsTime()) != day {
		t.Errorf("got %v to %v, %v, want one day", start, end, err)
	}
	start, end, err = ParseRange(" ", "1970-01-01", now, time.UTC)
	if err != nil || start != nil || end.Seconds != 0 {
		t.Errorf("got %v to %v, %v, want no start and the epoch", start, end, err)
	}
}

func TestInvalidTextIsRefused(t *testing.T) {
	for _, text := range []string{
		"7", "d", "-1d", "1.2.3d", "7days", "999999d", "todays", "today 25:00", "2026-02-30", "2026-03-01T", "\xff", strings.Repeat("1s", 51),
	} {
		if _, _, err := ParseRange("", text, now, time.UTC); err == nil || !strings.HasPrefix(err.Error(), `before "`) {
			t.Errorf("%q: got %v, want an error that names the bound", text, err)
		}
	}
	for _, text := range []string{"", "today", "7d"} {
		if _, ok := ParseAbsolute(text, time.UTC); ok {
			t.Errorf("%q was accepted as an absolute time", text)
		}
	}
	for _, name := range []string{"Local", "Berlin"} {
		if _, err := LoadZone(name); err == nil {
			t.Errorf("%q was accepted as a zone", name)
		}
	}
}
