package changes

// This file finds that recording has stopped.

import (
	"fmt"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// A silence is a finding after minSilence, if the same hours had minUsualSessions a week earlier.
	minSilence       = time.Hour
	minUsualSessions = 20
	// maxSilence bounds the search for the last trace.
	maxSilence = 366 * 24 * time.Hour
)

// A Recording is the selected traces up to an instant, also those before the periods.
type Recording struct {
	// End is not in the future. Its zone says which hours are the same a week earlier.
	End time.Time
	// Traces visits those that start in [from, to), each with the last instant before End at which it was active.
	Traces func(from, to time.Time, visit func(session int64, active time.Time)) error
}

// silence returns a finding if the recording, which may be nil, ends with a silence that the week before did not have.
func (r *Recording) silence() ([]*pb.ChangeFinding, error) {
	if r == nil {
		return nil, nil
	}
	last, err := r.lastActivity()
	if err != nil || last.IsZero() || r.End.Sub(last) < minSilence {
		return nil, err
	}
	sessions := map[int64]bool{}
	usual := &pb.TraceMeasure{}
	err = r.Traces(weekBefore(last).Add(1), weekBefore(r.End), func(session int64, _ time.Time) {
		sessions[session] = true
		usual.Traces++
		usual.Value++
	})
	if err != nil || len(sessions) < minUsualSessions {
		return nil, err
	}
	return []*pb.ChangeFinding{{
		Kind: "traffic", Measure: "silence", Title: "Recording has stopped", Current: &pb.TraceMeasure{}, Baseline: usual,
		Detail: fmt.Sprintf("Nothing has arrived since %s. A week earlier, the same hours had %d sessions.",
			last.Format("2006-01-02 15:04 MST"), len(sessions)),
	}}, nil
}

// lastActivity returns when a trace was last active, or the zero time if there is no trace. It searches ever longer
// ranges before End, and stops at any activity that rules out a silence.
func (r *Recording) lastActivity() (last time.Time, err error) {
	note := func(_ int64, active time.Time) {
		if active.After(last) {
			last = active.In(r.End.Location())
		}
	}
	unread := r.End
	for reach := minSilence; last.IsZero() && r.End.Sub(unread) < maxSilence; reach *= 4 {
		from := r.End.Add(-min(reach, maxSilence))
		if err := r.Traces(from, unread, note); err != nil {
			return last, err
		}
		unread = from
	}
	if last.IsZero() || r.End.Sub(last) < minSilence || !weekBefore(last).Before(unread) {
		return last, nil
	}
	err = r.Traces(weekBefore(last), unread, note) // a trace that started earlier may have run longer
	return last, err
}

func weekBefore(t time.Time) time.Time { return t.AddDate(0, 0, -7) }
