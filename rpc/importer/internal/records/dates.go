package records

// This file reads dates as spreadsheets and people write them.

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A DateOrder is the set of orders of day and month that dates prove.
type DateOrder int

// The orders. A column with neither or both is ambiguous.
const (
	DayFirst DateOrder = 1 << iota
	MonthFirst
)

// ParseDateOrder reads "dmy", "mdy" or "".
func ParseDateOrder(name string) (DateOrder, error) {
	order, ok := map[string]DateOrder{"": 0, "dmy": DayFirst, "mdy": MonthFirst}[strings.ToLower(name)]
	if !ok {
		return 0, fmt.Errorf("date order %q is unknown; use dmy or mdy", name)
	}
	return order, nil
}

const (
	maxDateBytes = 64
	dayOrMonth   = `(\d{1,2}|[a-z]{3,9})(?:st|nd|rd|th)?`
	separator    = `[-/., ]{1,2}`
)

var (
	yearLast  = regexp.MustCompile(`^(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?` + dayOrMonth + separator + dayOrMonth + separator + `(\d{4}|\d\d)([ ,t].*)?$`)
	yearFirst = regexp.MustCompile(`^(\d{4})` + separator + dayOrMonth + separator + `(\d{1,2})([ ,t].*)?$`)
	timeOfDay = regexp.MustCompile(`^(?:,? |t| at )(\d{1,2})(:\d\d)(:\d\d(?:[.,]\d+)?)? ?([ap]m)? ?(z|utc|gmt)?([-+]\d\d(?::?\d\d)?)?$`)
)

// A writtenDate has its day and its month in the order of the text.
type writtenDate struct {
	year, first, second int
	// order is 0 if the date can be read in both orders. isNumeric means that its form does not state the order.
	order     DateOrder
	isNumeric bool
	// clock is the time of day as RFC 3339 appends it to a date.
	clock string
}

func parseWrittenDate(text string) (d writtenDate, ok bool) {
	if len(text) > maxDateBytes {
		return d, false
	}
	text = strings.Join(strings.Fields(strings.ToLower(text)), " ")
	parts := yearLast.FindStringSubmatch(text)
	if p := yearFirst.FindStringSubmatch(text); p != nil {
		parts = []string{text, p[2], p[3], p[1], p[4]}
		d.order = MonthFirst
	}
	if parts == nil {
		return d, false
	}
	d.first = datePart(parts[1])
	d.second = datePart(parts[2])
	d.year = datePart(parts[3])
	switch {
	case d.order != 0, parts[1] >= "a":
		d.order = MonthFirst
	case parts[2] >= "a":
		d.order = DayFirst
	case d.year < 100 && strings.Contains(text[:3], "-"): // 25-03-04 may begin with its year
		return d, false
	default:
		d.isNumeric = true
		if d.first > 12 {
			d.order = DayFirst
		} else if d.second > 12 {
			d.order = MonthFirst
		}
	}
	if d.year < 70 {
		d.year += 2000
	} else if d.year < 100 {
		d.year += 1900
	}
	d.clock, ok = parseTimeOfDay(parts[4])
	hasMonth := min(d.first, d.second) >= 1 && min(d.first, d.second) <= 12
	return d, ok && hasMonth && max(d.first, d.second) <= 31
}

// datePart reads a number or the English name of a month. It returns 0 for anything else.
func datePart(text string) int {
	for month := time.January; month <= time.December; month++ {
		if strings.HasPrefix(strings.ToLower(month.String()), text) {
			return int(month)
		}
	}
	n, _ := strconv.Atoi(text)
	return n
}

func parseTimeOfDay(text string) (clock string, ok bool) {
	parts := timeOfDay.FindStringSubmatch(text)
	if parts == nil {
		return "", text == ""
	}
	hour := datePart(parts[1])
	if parts[4] == "pm" && hour < 12 {
		hour += 12
	} else if parts[4] == "am" && hour == 12 {
		hour = 0
	}
	offset := parts[6]
	if offset == "" && parts[5] != "" {
		offset = "Z"
	}
	return fmt.Sprintf("T%02d%s%s%s", hour, parts[2], cmp.Or(parts[3], ":00"), offset), true
}

// OrderOf returns the order that a date such as 25/03/2026 proves for its column, and whether the text is such a date.
func OrderOf(text string) (order DateOrder, isNumeric bool) {
	d, ok := parseWrittenDate(text)
	return d.order, ok && d.isNumeric
}

// ISODate rewrites a written date of a column in the form of RFC 3339. It returns "" for any other text, and an error if
// the order of day and month is unknown.
func (s *Builder) ISODate(column, text string) (string, error) {
	d, ok := parseWrittenDate(text)
	if !ok {
		return "", nil
	}
	if d.order == 0 && d.first != d.second && s.ColumnOrder != nil {
		d.order = s.ColumnOrder(column)
	}
	const ambiguous = "%s %q is ambiguous: %s; give the order of day and month with --date-order dmy or mdy"
	switch {
	case d.order == MonthFirst:
		d.first, d.second = d.second, d.first
	case d.order == DayFirst, d.first == d.second:
	case d.order != 0:
		return "", fmt.Errorf(ambiguous, column, text, "its column has dates in both orders")
	default:
		return "", fmt.Errorf(ambiguous, column, text, "no date in its column has a day above 12")
	}
	return fmt.Sprintf("%d-%02d-%02d%s", d.year, d.second, d.first, d.clock), nil
}
