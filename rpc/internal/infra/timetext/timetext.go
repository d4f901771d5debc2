// Package timetext parses the times that users write in flags, URLs, forms and tool arguments.
//
// A time is one of:
//
//   - a date, "today" or "yesterday", optionally followed by a time of day and an offset: 2026-03-01, yesterday 09:15,
//     2026-03-01T09:15:00.5+01:00
//   - "now", or a duration before now: 90m, 7d, 2w
//
// A form without an offset is in the caller's zone. A local time that occurs twice is its first occurrence, and one that
// daylight saving skips is the end of the gap. The package reads no clock and knows no request.
package timetext

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // the container image has no zone database

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Forms describes the grammar in error messages and help texts.
const Forms = "RFC 3339 such as 2026-03-01T09:00:00Z, a date, 2026-03-01 09:15, yesterday, or a duration ago such as 90m or 7d"

const (
	day          = 24 * time.Hour
	maxTextBytes = 100
)

// Parse returns the instant at which text starts, or nil if text is blank.
func Parse(text string, now time.Time, zone *time.Location) (*timestamppb.Timestamp, error) {
	start, _, err := parse(text, now, zone)
	return start, err
}

// ParseRange returns the half-open range [start, end). A blank bound is nil. Equal bounds select the day, minute or second
// that before spells out. An error begins with "after" or "before". The order of the bounds is not checked.
func ParseRange(after, before string, now time.Time, zone *time.Location) (start, end *timestamppb.Timestamp, err error) {
	start, err = Parse(after, now, zone)
	if err != nil {
		return nil, nil, fmt.Errorf("after %w", err)
	}
	end, endOfUnit, err := parse(before, now, zone)
	if err != nil {
		return nil, nil, fmt.Errorf("before %w", err)
	}
	if start != nil && end != nil && start.AsTime().Equal(end.AsTime()) {
		return start, endOfUnit, nil
	}
	return start, end, nil
}

// ParseAbsolute accepts only the forms that begin with a date. It is for times that are stored.
func ParseAbsolute(text string, zone *time.Location) (time.Time, bool) {
	start, _, ok := parseAbsolute(text, zone)
	return start, ok
}

// LoadZone returns the IANA time zone of a name, or UTC for "". It refuses "Local", which depends on the machine.
func LoadZone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	if err != nil || zone == time.Local {
		return nil, fmt.Errorf("%.64q is not an IANA time zone such as Europe/Berlin", name)
	}
	return zone, nil
}

var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

// ParseDuration is [time.ParseDuration] with two more units: d is 24 hours and w is 7 days.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(strings.TrimSpace(text), func(term string) string {
		n, err := strconv.ParseFloat(term[:len(term)-1], 64)
		if err != nil {
			return term
		}
		if strings.HasSuffix(term, "w") {
			n *= 7
		}
		return strconv.FormatFloat(n*24, 'f', -1, 64) + "h"
	}))
	if err != nil {
		return 0, fmt.Errorf("invalid duration %.64q: want a number with a unit, such as 500ms, 30s, 90m, 12h, 7d or 2w, up to 292 years", text)
	}
	return d, nil
}

// parse returns the bounds of the smallest unit that text spells out. They are equal for a duration.
func parse(text string, now time.Time, zone *time.Location) (start, end *timestamppb.Timestamp, err error) {
	text = strings.TrimSpace(text)
	switch {
	case text == "":
		return nil, nil, nil
	case len(text) > maxTextBytes:
		return nil, nil, fmt.Errorf("%.40q: a time has at most %d bytes", text, maxTextBytes)
	case strings.EqualFold(text, "now"):
		text = "0"
	}
	if from, to, ok := parseAbsolute(expandDay(text, now.In(zone)), zone); ok {
		return timestamppb.New(from), timestamppb.New(to), nil
	}
	if ago, err := ParseDuration(text); err == nil && ago >= 0 {
		start = timestamppb.New(now.Add(-ago))
		return start, start, nil
	}
	return nil, nil, fmt.Errorf("%q: want %s", text, Forms)
}

// expandDay replaces a leading "today" or "yesterday" with its date in the zone of now.
func expandDay(text string, now time.Time) string {
	for daysAgo, word := range []string{"today", "yesterday"} {
		if rest, ok := strings.CutPrefix(strings.ToLower(text), word); ok {
			return time.Date(now.Year(), now.Month(), now.Day()-daysAgo, 0, 0, 0, 0, time.UTC).Format(time.DateOnly) + rest
		}
	}
	return text
}

var (
	clocks = []struct {
		layout string
		unit   time.Duration
	}{{"2006-01-02T15:04:05", time.Second}, {"2006-01-02T15:04", time.Minute}}
	offsets = []string{"Z07:00", "", "Z0700", "Z07", " Z07:00", " Z0700", " UTC"}
)

func parseAbsolute(text string, zone *time.Location) (start, end time.Time, ok bool) {
	text = strings.ToUpper(text)
	if len(text) <= len(time.DateOnly) {
		date, err := time.Parse(time.DateOnly, text)
		return InZone(date, zone), InZone(date.Add(day), zone), err == nil
	}
	if text[len(time.DateOnly)] == ' ' {
		text = strings.Replace(text, " ", "T", 1)
	}
	for _, clock := range clocks {
		for _, offset := range offsets {
			t, err := time.Parse(clock.layout+offset, text)
			if err != nil {
				continue
			}
			if offset == "" {
				t = InZone(t, zone)
			}
			if strings.ContainsAny(text, ".,") {
				return t, t.Add(time.Nanosecond), true
			}
			return t, t.Add(clock.unit), true
		}
	}
	return time.Time{}, time.Time{}, false
}

// InZone returns the first instant at which the clocks of zone reach wall, which is given in UTC. [time.Date] leaves the
// result unspecified around a change of the offset: it may place a skipped midnight in the previous day.
func InZone(wall time.Time, zone *time.Location) time.Time {
	offsetAt := func(t time.Time) time.Duration {
		_, seconds := t.In(zone).Zone()
		return time.Duration(seconds) * time.Second
	}
	earlier := offsetAt(wall.Add(-day))
	for _, offset := range []time.Duration{earlier, offsetAt(wall.Add(day))} {
		if t := wall.Add(-offset); offsetAt(t) == offset {
			return t
		}
	}
	endOfGap, _ := wall.Add(-earlier).In(zone).ZoneBounds()
	return endOfGap.UTC()
}
