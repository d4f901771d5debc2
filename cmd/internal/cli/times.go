package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

const Day = 24 * time.Hour

var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

// ParseDuration is [time.ParseDuration] with two more units: d is 24 hours and w is 7 days.
func ParseDuration(s string) (time.Duration, error) {
	d, err := time.ParseDuration(daysOrWeeks.ReplaceAllStringFunc(strings.TrimSpace(s), func(term string) string {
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
		return 0, fmt.Errorf("invalid duration %q: want a number with a unit, such as 500ms, 30s, 90m, 12h, 7d or 2w, up to 292 years", s)
	}
	return d, nil
}

// parseAbsoluteTime reads a date, optionally followed by T or a space, a time of day and a zone (default UTC). unit is
// the smallest unit that s spells out: a day, a minute or a second, or 0 if s has a fraction of a second.
func parseAbsoluteTime(s string) (t time.Time, unit time.Duration, ok bool) {
	s = strings.Replace(strings.ToUpper(strings.TrimSpace(s)), " ", "T", 1)
	if t, err := time.Parse(time.DateOnly, s); err == nil {
		return t, Day, true
	}
	for clock, unit := range map[string]time.Duration{"T15:04:05": time.Second, "T15:04": time.Minute} {
		for _, zone := range []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " UTC", ""} {
			if t, err := time.Parse(time.DateOnly+clock+zone, s); err == nil {
				if strings.ContainsAny(s, ".,") {
					unit = 0
				}
				return t, unit, true
			}
		}
	}
	return time.Time{}, 0, false
}

// expandDay replaces "today" and "yesterday", which a time of day may follow, with their dates in the zone of now.
func expandDay(s string, now time.Time) string {
	for daysAgo, word := range []string{"today", "yesterday"} {
		rest, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(s)), word)
		expanded := now.AddDate(0, 0, -daysAgo).Format(time.DateOnly) + rest
		if _, _, valid := parseAbsoluteTime(expanded); ok && valid {
			return expanded
		}
	}
	return s
}

// ParseTime reads an absolute time, or a duration before now. It returns nil for an empty value.
func ParseTime(flag, s string, now time.Time) (*timestamppb.Timestamp, error) {
	if s == "" {
		return nil, nil
	}
	if t, _, ok := parseAbsoluteTime(expandDay(s, now.UTC())); ok {
		return timestamppb.New(t), nil
	}
	if ago, err := ParseDuration(s); err == nil && ago >= 0 {
		return timestamppb.New(now.Add(-ago)), nil
	}
	return nil, Usagef(`--%s %q: want RFC 3339 such as 2026-03-01T09:00:00Z, "2026-03-01 09:00:00Z", a date, yesterday, `+
		`or a duration ago such as 90m or 7d`, flag, s)
}

// ParseTimeRange reads the inclusive bounds --after and --before, and refuses a range that cannot contain anything.
//
// Equal bounds select the whole day, minute or second that they spell out. Tables truncate times to the second, so
// --before in their form includes that whole second, and with it the row that it was copied from.
func ParseTimeRange(afterFlag, beforeFlag string, now time.Time) (after, before *timestamppb.Timestamp, err error) {
	if after, err = ParseTime("after", afterFlag, now); err != nil {
		return nil, nil, err
	}
	if before, err = ParseTime("before", beforeFlag, now); err != nil || before == nil {
		return after, nil, err
	}
	equal := after != nil && after.AsTime().Equal(before.AsTime())
	end, unit, absolute := parseAbsoluteTime(expandDay(beforeFlag, now.UTC()))
	if unit > 0 && (equal || unit == time.Second && strings.Contains(beforeFlag, " ")) {
		before = timestamppb.New(end.Add(unit - 1))
	}
	if after != nil && after.AsTime().After(before.AsTime()) || equal && !absolute {
		return nil, nil, Usagef("the time range is empty: --after %s (%s) must be earlier than --before %s (%s)",
			afterFlag, after.AsTime().Format(time.RFC3339), beforeFlag, before.AsTime().Format(time.RFC3339))
	}
	return after, before, nil
}

// ParseHalfOpenRange reads the flags prefix+"after", which is inclusive, and prefix+"before", which is not. A date alone is
// midnight in zone. Equal bounds select the whole day, minute or second that they spell out.
func ParseHalfOpenRange(prefix, afterFlag, beforeFlag, zone string, now time.Time) (after, before *timestamppb.Timestamp, err error) {
	location, err := time.LoadLocation(zone)
	if err != nil {
		return nil, nil, Usagef("--time-zone %q: want an IANA time zone such as Europe/Berlin", zone)
	}
	parse := func(name, value string, isEnd bool) (*timestamppb.Timestamp, error) {
		t, unit, ok := parseAbsoluteTime(expandDay(value, now.In(location)))
		if !ok {
			return ParseTime(prefix+name, value, now)
		}
		if isEnd && afterFlag == beforeFlag {
			t = t.Add(max(unit, 1))
		}
		if unit == Day {
			t = time.Date(t.Year(), t.Month(), t.Day(), 0, 0, 0, 0, location)
		}
		return timestamppb.New(t), nil
	}
	if after, err = parse("after", afterFlag, false); err == nil {
		before, err = parse("before", beforeFlag, true)
	}
	return after, before, err
}

// WarnIfFuture explains an empty result in advance. It is not an error, because imported records can have any time.
func (p *Program) WarnIfFuture(flag string, from *timestamppb.Timestamp) {
	if from != nil && from.AsTime().After(p.Now()) {
		fmt.Fprintf(p.Stderr, "warning: --%s %s is in the future; a time without a zone is UTC\n", flag, from.AsTime().Format(time.RFC3339))
	}
}

// ParseExpiry reads a lifetime from now or an absolute time. It returns nil for "" and "never".
func ParseExpiry(s string, now time.Time) (*timestamppb.Timestamp, error) {
	if s == "" || s == "never" {
		return nil, nil
	}
	if t, _, ok := parseAbsoluteTime(s); ok {
		return timestamppb.New(t), nil
	}
	if lifetime, err := ParseDuration(s); err == nil && lifetime > 0 {
		return timestamppb.New(now.Add(lifetime)), nil
	}
	return nil, Usagef("--expires %q: want a lifetime such as 12h or 90d, a date, or RFC 3339 such as 2030-01-31T09:00:00Z", s)
}
