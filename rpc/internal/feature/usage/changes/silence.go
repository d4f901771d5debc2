package changes

// This file finds that recording has stopped.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// A silence is a finding after minSilence, if the same hours had minUsualSessions a week earlier.
	minSilence       = time.Hour
	minUsualSessions = 20
	// maxSilence bounds the search for the last trace.
	maxSilence = 366 * 24 * time.Hour
	// EnoughTraces bounds each scan of a [Recording].
	EnoughTraces = 100_000
)

// A Recording is the selected traces up to an instant, also those before the periods.
type Recording struct {
	// End is not in the future. Its zone says which hours are the same a week earlier.
	End time.Time
	// Traces visits those that start in [from, to), each with the last instant before End at which it was active. Beyond
	// EnoughTraces, it may leave out the earliest.
	Traces func(from, to time.Time, visit func(session int64, active time.Time)) error
	// Parts returns the recordings of the large pairs of application and environment. It may be nil.
	Parts func() ([]*Recording, error)
	// Filters select the traces of a part.
	Filters []*pb.RiseCause
}

// silence returns the silences of a recording, which may be nil, and of its parts. Each part is tested by itself,
// because a single call from elsewhere ends the silence of the whole.
func (r *Recording) silence() ([]*pb.ChangeFinding, error) {
	if r == nil {
		return nil, nil
	}
	whole, err := r.ownSilence()
	if err != nil || r.Parts == nil {
		return whole, err
	}
	parts, err := r.Parts()
	if err != nil {
		return nil, err
	}
	var ofParts []*pb.ChangeFinding
	for _, part := range parts {
		found, err := part.ownSilence()
		if err != nil {
			return nil, err
		}
		ofParts = append(ofParts, found...)
	}
	isOneSilence := len(whole) == 1 && len(ofParts) == 1 && proto.Equal(whole[0].Since, ofParts[0].Since)
	if isOneSilence {
		whole[0].Causes = ofParts[0].Causes
		return whole, nil
	}
	return slices.Concat(whole, ofParts), nil
}

// ownSilence returns a finding if the recording ends with a silence that the week before did not have.
func (r *Recording) ownSilence() ([]*pb.ChangeFinding, error) {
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
	count := fmt.Sprint(len(sessions))
	if usual.Traces >= EnoughTraces {
		count = "at least " + count
	}
	return []*pb.ChangeFinding{{
		Kind: "traffic", Measure: "silence", Title: r.silenceTitle(), Current: &pb.TraceMeasure{}, Baseline: usual,
		Since: timestamppb.New(last), Causes: r.Filters,
		Detail: fmt.Sprintf("Nothing has arrived since %s. A week earlier, the same hours had %s sessions.", last.Format(timeLayout), count),
	}}, nil
}

func (r *Recording) silenceTitle() string {
	var names []string
	for _, filter := range r.Filters {
		kind := strings.Replace(filter.Kind, "service", "application", 1)
		if filter.Name == "" {
			names = append(names, "no "+kind+" name")
		} else {
			names = append(names, kind+" "+filter.Name)
		}
	}
	if len(names) == 0 {
		return "Recording has stopped"
	}
	return "Recording has stopped: " + strings.Join(names, ", ")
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
