package stored

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

// Timestamp returns the first of the times that is known, or nil.
func Timestamp(times ...time.Time) *timestamppb.Timestamp {
	if t := FirstTime(times...); !t.IsZero() && t.UnixNano() != 0 {
		return timestamppb.New(t)
	}
	return nil
}

// FirstTime returns the first of the times that is not zero.
func FirstTime(times ...time.Time) time.Time {
	for _, t := range times {
		if !t.IsZero() {
			return t
		}
	}
	return time.Time{}
}

// Milliseconds returns the duration from start to end, and false if it is unknown.
func Milliseconds(start, end time.Time) (int64, bool) {
	if start.IsZero() || end.Before(start) {
		return 0, false
	}
	return end.Sub(start).Milliseconds(), true
}

// TimeOrZero returns the zero time for nil.
func TimeOrZero(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}
