package search

// This file finds the times that a query names. They are in UTC, and weeks begin on Monday.

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A date is named in a query. Year and day are 0 if the query does not give them.
type date struct {
	year  int
	month time.Month
	day   int
}

var (
	isoDate   = regexp.MustCompile(`\b(\d{4})-(0[1-9]|1[0-2])(?:-(\d\d))?(?:\b|T)`)
	namedDate = regexp.MustCompile(`(?i)(\b(?:in|of|during|since|until|last|early|late) )?(?:\b(\d\d?)(?:st|nd|rd|th)? (?:of )?)?` +
		`\b(january|february|march|april|may|june|july|august|september|october|november|december|jan|feb|mar|apr|jun|jul|aug|sept?|oct|nov|dec)\b\.?` +
		`(?: (\d\d?)(?:st|nd|rd|th)?\b)?(?:,? ?(\d{4})\b)?`)
)

// maxDates bounds the dates of a query that are used.
const maxDates = 8

// datesIn finds ISO dates, and English month names with an optional day and year.
func datesIn(text string) (dates []date) {
	number := func(s string) int {
		n, _ := strconv.Atoi(s) // 0 if absent
		return n
	}
	for _, m := range isoDate.FindAllStringSubmatch(text, maxDates) {
		dates = append(dates, date{number(m[1]), time.Month(number(m[2])), number(m[3])})
	}
	for _, m := range namedDate.FindAllStringSubmatch(text, maxDates) {
		name := strings.ToLower(m[3])
		preposition, dayBefore, dayAfter, year := m[1], m[2], m[4], m[5]
		isAmbiguous := len(name) == 3 || name == "march"
		hasContext := cmp.Or(preposition, dayBefore, dayAfter, year) != ""
		if isAmbiguous && !hasContext {
			continue
		}
		month := strings.Index("jan feb mar apr may jun jul aug sep oct nov dec", name[:3])/4 + 1
		dates = append(dates, date{number(year), time.Month(month), max(number(dayBefore), number(dayAfter))})
	}
	return dates
}

// These are the scores of a time that matches only in part. A full match scores 1.
const (
	// nearTime is for another day in the month of a date, or for the other reading of a phrase, such as "last week" as
	// the last seven days.
	nearTime = 0.6
	// earlierYear is for a month that is named without a year, in any year before the month's latest occurrence.
	earlierYear = 0.9
)

// A period is the half-open range [from, to), with how well a time in it matches.
type period struct {
	from, to time.Time
	match    float64
}

// namedTimes are the times of a query.
type namedTimes struct {
	today   time.Time
	dates   []date
	periods []period
}

const (
	countPattern = `(\d{1,3}|an?|one|two|three|four|five|six|seven|eight|nine|ten|few|couple of)`
	unitPattern  = `(day|weekend|week|month|year|(?:mon|tues|wednes|thurs|fri|satur|sun)day)s?`
)

var relativeTime = regexp.MustCompile(`(?i)\b(?:(this|the last|last|past|previous) (?:` + countPattern + ` )?` + unitPattern +
	`|` + countPattern + ` ` + unitPattern + ` ago|(today|(?:day before )?yesterday|last night)|(?:in|during) ((?:19|20)\d\d)(?:-\d+)?)\b`)

func timesIn(text string, now time.Time) namedTimes {
	t := namedTimes{today: now.UTC().Truncate(24 * time.Hour), dates: datesIn(text)}
	for _, m := range relativeTime.FindAllStringSubmatch(strings.ToLower(text), maxDates) {
		// Only one alternative of the pattern matches, and the groups of the others are empty.
		qualifier, countLast, countAgo, namedDay, year := m[1], m[2], m[4], m[6], m[7]
		count := countOf(cmp.Or(countLast, countAgo))
		unit := cmp.Or(m[3], m[5])
		switch {
		case strings.Contains(m[0], "-"): // an ISO date, which datesIn handles
		case year != "":
			t.addCalendar("year", t.today.Year()-countOf(year), 1)
		case qualifier == "this", namedDay == "today":
			t.addCalendar(cmp.Or(unit, "day"), 0, 1)
		case namedDay == "day before yesterday":
			t.addCalendar("day", 2, 1)
		case namedDay != "":
			t.addCalendar("day", 1, 1)
		case countAgo != "":
			t.addCalendar(unit, count, 1)
			t.addCalendar(unit, count-1, nearTime)
			t.addCalendar(unit, count+1, nearTime)
		case countLast != "", qualifier == "past", qualifier == "the last":
			t.addRolling(unit, count, 1)
		default:
			t.addCalendar(unit, 1, 1)
			t.addRolling(unit, 1, nearTime)
		}
	}
	return t
}

// countOf returns the value of a number in digits or words. Any other text, such as "a", "one" or "", counts as 1.
func countOf(text string) int {
	if n, err := strconv.Atoi(text); err == nil {
		return n
	}
	text = strings.NewReplacer("couple of", "two", "few", "three").Replace(text)
	return slices.Index(strings.Fields("two three four five six seven eight nine ten"), text) + 2
}

// shift adds a number of units. A weekend and a day of the week recur weekly.
func shift(t time.Time, unit string, count int) time.Time {
	switch unit {
	case "year":
		return t.AddDate(count, 0, 0)
	case "month":
		return t.AddDate(0, count, 0)
	case "day":
		return t.AddDate(0, 0, count)
	}
	return t.AddDate(0, 0, 7*count)
}

func (t *namedTimes) addRolling(unit string, count int, match float64) {
	t.periods = append(t.periods, period{shift(t.today, unit, -count), shift(t.today, "day", 1), match})
}

// addCalendar adds the unit that lies a number of units before the current one.
func (t *namedTimes) addCalendar(unit string, back int, match float64) {
	sinceMonday := (int(t.today.Weekday()) + 6) % 7
	var offset, days int
	switch unit {
	case "day":
	case "year":
		offset = 1 - t.today.YearDay()
	case "month":
		offset = 1 - t.today.Day()
	case "week":
		offset = -sinceMonday
	case "weekend":
		offset = 5 - sinceMonday
		days = 2
	default:
		offset = strings.Index("mon tue wed thu fri sat sun", unit[:3])/4 - sinceMonday
		if offset < 0 && back > 0 {
			offset += 7
		}
		days = 1
	}
	from := shift(shift(t.today, "day", offset), unit, -back)
	to := shift(from, unit, 1)
	if days > 0 {
		to = shift(from, "day", days)
	}
	t.periods = append(t.periods, period{from, to, match})
}

func (t namedTimes) isEmpty() bool { return len(t.dates)+len(t.periods) == 0 }

// match returns how well a time matches, from 0 to 1. "In March last year" needs both parts for a full match. The days
// next to a date count as that date, because the query has no time zone.
func (t namedTimes) match(unixNanos int64) float64 {
	at := time.Unix(0, unixNanos).UTC()
	var byDate, byPeriod float64
	for _, d := range t.dates {
		isOtherYear := d.year != 0 && d.year != at.Year()
		switch {
		case isOtherYear || d.month != at.Month():
			continue
		case d.day != 0 && max(d.day-at.Day(), at.Day()-d.day) > 1:
			byDate = max(byDate, nearTime)
		case d.year == 0 && at.Before(shift(t.today, "year", -1)):
			byDate = max(byDate, earlierYear)
		default:
			byDate = 1
		}
	}
	for _, p := range t.periods {
		if !at.Before(p.from) && at.Before(p.to) {
			byPeriod = max(byPeriod, p.match)
		}
	}
	if len(t.dates) > 0 && len(t.periods) > 0 {
		return max(byDate*byPeriod, nearTime*max(byDate, byPeriod))
	}
	return max(byDate, byPeriod)
}

// overlaps reports whether a day between two times may match better than nearTime. It checks at most maxDays days, and
// reports true for a longer range.
func (t namedTimes) overlaps(from, to int64) bool {
	const day, maxDays = int64(24 * time.Hour), 366
	for i := from / day; i <= to/day; i++ {
		if i-from/day == maxDays || t.match(i*day) > nearTime {
			return true
		}
	}
	return false
}

// timePhrases returns the ranges of a text that name a time.
func timePhrases(text string) [][]int {
	ranges := slices.Concat(isoDate.FindAllStringIndex(text, maxDates), namedDate.FindAllStringIndex(text, maxDates))
	ranges = slices.DeleteFunc(ranges, func(r []int) bool { return datesIn(text[r[0]:r[1]]) == nil })
	return append(ranges, relativeTime.FindAllStringIndex(text, maxDates)...)
}
