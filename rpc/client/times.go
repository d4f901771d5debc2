package client

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

// ParseTime reads a time as the commands, the HTTP API and the console do: RFC 3339, a date, "today" or "yesterday" with an
// optional time of day, "now", or a duration before now such as 90m or 7d. A form without an offset is in zone, which must not
// be nil. It returns nil for a blank text.
func ParseTime(text string, now time.Time, zone *time.Location) (*timestamppb.Timestamp, error) {
	return timetext.Parse(text, now, zone)
}

// ParseTimeRange reads the half-open range [start, end) from two texts for [ParseTime]. Equal bounds select the day, minute or
// second that before spells out. An error begins with "after" or "before". The order of the bounds is not checked.
func ParseTimeRange(after, before string, now time.Time, zone *time.Location) (start, end *timestamppb.Timestamp, err error) {
	return timetext.ParseRange(after, before, now, zone)
}

// ParseDuration is [time.ParseDuration] with two more units: d is 24 hours and w is 7 days.
func ParseDuration(text string) (time.Duration, error) { return timetext.ParseDuration(text) }
