package records

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// A Clock interprets the times of one import.
type Clock struct {
	// Zone applies to times without a zone. nil means UTC, which is noted once.
	Zone *time.Location
	// Order applies to dates whose order of day and month is ambiguous. If it is 0, their column decides.
	Order DateOrder
	noted bool
}

// TimeKeys are the members in which messages and items keep a time.
func TimeKeys() []string { return slices.Clip(timeKeys) }

var timeKeys = slices.Concat([]string{"timestamp", "created_at", "created", "createdAt", "create_time", "createTime", "startTime", "start_time", "started_at",
	"time", "ts", "datetime", "date", "sent_at", "created_utc", "request_time", "@timestamp", "send_date"}, LogTimeKeys())

// LogTimeKeys are the members in which logs and databases keep the time of any row.
func LogTimeKeys() []string {
	return []string{"ts_utc", "timestamp_utc", "time_utc", "created_at_utc", "logged_at", "recorded_at", "inserted_at", "event_time"}
}

// Time returns the first of the members that holds a time, or nil.
func (s *Builder) Time(f jsonvalue.Fields, keys ...string) *timestamppb.Timestamp {
	t, _ := s.TimeAndKey(f, keys...)
	return t
}

// TimeAndKey also returns the member's name. The first value of a file that is not a time is noted.
func (s *Builder) TimeAndKey(f jsonvalue.Fields, keys ...string) (*timestamppb.Timestamp, string) {
	c := cmp.Or(s.Clock, &Clock{})
	for _, key := range keys {
		if !f.Filled(key) || string(f[key]) == "0" {
			continue
		}
		t, zoneless := parseTime(f[key], cmp.Or(c.Zone, time.UTC))
		// Members with these names also hold durations and offsets.
		if ambiguous := key == "time" || key == "ts" ||
			key == "date"; ambiguous && t.GetSeconds() < minEpochText && f.Number(key) != nil {
			continue
		}
		if t == nil {
			text, err := s.ISODate(key, f.Value(key))
			if err != nil && s.Warn != nil {
				s.Warn(key, s.where, err.Error()+"; such values are not used as times")
				continue
			}
			t, zoneless = parseTime(jsonvalue.Quote(text), cmp.Or(c.Zone, time.UTC))
		}
		if t == nil {
			s.NoteOnce("time", s.where, "%s %q is not a time between 1970 and 2262 in a known form; such values are not used as times", key, CutLong(f.Value(key)))
			continue
		}
		if zoneless && c.Zone == nil && !c.noted {
			c.noted = true
			s.Note(s.where, "times without a zone, such as %q, are taken as UTC; --timezone names another", CutLong(f.Value(key)))
		}
		if zoneless && c.Zone != nil {
			s.keepOffset(t.AsTime().In(c.Zone))
		}
		return t, key
	}
	return nil, ""
}

// Offsets has what --timezone subtracted from the times of a file, for each offsetPeriod that has a time without a zone.
type Offsets map[int64]time.Duration

// offsetPeriod is a period within which no zone changes its offset.
const offsetPeriod = 15 * time.Minute

// At returns the offset that was subtracted to give a time, or 0.
func (o Offsets) At(t time.Time) time.Duration { return o[t.Truncate(offsetPeriod).Unix()] }

func (s *Builder) keepOffset(local time.Time) {
	if s.offsets == nil {
		s.offsets = Offsets{}
	}
	_, seconds := local.Zone()
	s.offsets[local.Truncate(offsetPeriod).Unix()] = time.Duration(seconds) * time.Second
}

// TimeIn is [Builder.time] for formats whose times always have a zone.
func TimeIn(f jsonvalue.Fields, keys ...string) *timestamppb.Timestamp {
	return new(Builder).Time(f, keys...)
}

const (
	// maxSeconds is the end of the times that the graph keeps, in 2262.
	maxSeconds = math.MaxInt64 / int64(time.Second)
	// minEpochText, in 1973, keeps a short number in a string from passing for a count of seconds.
	minEpochText = 100_000_000
	// maxEpochSeconds is in the year 5138. A larger count is in a smaller unit.
	maxEpochSeconds = 100_000_000_000
)

// parseTime reads a time in text or as a count since 1970, also as MongoDB and Firestore wrap one.
func parseTime(raw json.RawMessage, zone *time.Location) (stamp *timestamppb.Timestamp, zoneless bool) {
	if f, err := jsonvalue.ParseFields(raw); err == nil {
		if seconds := cmp.Or(f.Whole("seconds"), f.Whole("_seconds")); seconds > 0 {
			return inRange(time.Unix(seconds, cmp.Or(f.Whole("nanos"), f.Whole("nanoseconds"), f.Whole("_nanoseconds")))), false
		}
		raw = f["$date"]
		if f.Object("$date") != nil {
			raw = f.Object("$date")["$numberLong"]
		}
	}
	text, quoted := rawjson.String(raw)
	if t := compactTime(strings.Trim(string(raw), `"`), zone); t != nil {
		return t, true
	}
	if !quoted {
		return epoch(string(raw)), false
	}
	text = strings.TrimSpace(text)
	if t := epoch(text); t.GetSeconds() >= minEpochText {
		return t, false
	}
	if len(text) >= 10 && text[4] == '/' {
		text = strings.Replace(text, "/", "-", 2)
	}
	if len(text) > 10 && text[4] == '-' && text[10] == ' ' {
		text = text[:10] + "T" + text[11:]
	}
	const seconds = "2006-01-02T15:04:05"
	for _, layout := range []string{
		time.RFC3339, seconds + "Z0700", seconds + "Z07", seconds + " Z07:00", seconds + " Z0700", seconds + " Z0700 MST", seconds + " UTC",
		seconds + " GMT", "2006-01-02T15:04Z07:00", "20060102T150405Z0700", time.RFC1123Z, "Mon, 02 Jan 2006 15:04:05 GMT",
	} {
		if t, err := time.Parse(layout, text); err == nil {
			return inRange(t), false
		}
	}
	for _, layout := range []string{seconds, "2006-01-02T15:04", time.DateOnly, "20060102T150405", time.ANSIC,
		"20060102_150405", "20060102-150405", "20060102 150405", "January 2, 2006 3:04pm", "January 2, 2006 3:04 PM", "Jan 2, 2006, 3:04:05 PM"} {
		if t, err := time.ParseInLocation(layout, text, zone); err == nil {
			return inRange(t), true
		}
	}
	return nil, false
}

// compactTime reads digits such as 20260301093000, 202603010930 or 20260301. As counts since 1970, they would be before 1977.
func compactTime(text string, zone *time.Location) *timestamppb.Timestamp {
	const layout = "20060102150405"
	hasLength := len(text) == 8 || len(text) == 12 || len(text) == 14
	if !hasLength || !strings.HasPrefix(text, "20") {
		return nil
	}
	t, err := time.ParseInLocation(layout[:len(text)], text, zone)
	if err != nil {
		return nil
	}
	return inRange(t)
}

// epoch reads seconds, milliseconds, microseconds or nanoseconds since 1970; the magnitude says which.
func epoch(text string) *timestamppb.Timestamp {
	startsWithDigit := text != "" && '0' <= text[0] && text[0] <= '9'
	if !startsWithDigit || strings.Contains(text, ":") {
		return nil
	}
	n, err := strconv.ParseFloat(text, 64)
	if err != nil || !(n > 0) {
		return nil
	}
	perSecond := int64(1)
	for ; n >= maxEpochSeconds && perSecond < 1e9; perSecond *= 1000 {
		n /= 1000
	}
	if n >= float64(maxSeconds) {
		return nil
	}
	if exact, err := strconv.ParseInt(text, 10, 64); err == nil {
		return inRange(time.Unix(exact/perSecond, exact%perSecond*(1e9/perSecond)))
	}
	whole, part := math.Modf(n)
	// A float64 holds a present-day time only to the microsecond.
	return inRange(time.Unix(int64(whole), int64(math.Round(part*1e6))*1000))
}

// inRange returns a time that the graph keeps, or nil.
func inRange(t time.Time) *timestamppb.Timestamp {
	if t.Unix() <= 0 || t.Unix() >= maxSeconds {
		return nil
	}
	return timestamppb.New(t)
}

// CompareTimes orders times; an unknown one comes first.
func CompareTimes(a, b *timestamppb.Timestamp) int {
	return cmp.Or(cmp.Compare(a.GetSeconds(), b.GetSeconds()), cmp.Compare(a.GetNanos(), b.GetNanos()))
}
