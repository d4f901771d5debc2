package changes

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata" // for Berlin
)

var monday = time.Date(2025, 3, 3, 0, 0, 0, 0, time.UTC)

// An office has traffic on weekdays from about 9:00 to about 17:00.
type office struct {
	// variation is the standard deviation of the times at which a day's traffic begins and ends.
	variation time.Duration
}

// starts draws those of the sessions of two weeks, as nanoseconds since the first, which begins at a random time of the week.
func (o office) starts(r *rand.Rand, sessions [2]int) (starts [2][]int64) {
	const day, week = 24 * time.Hour, 7 * 24 * time.Hour
	var opens, closes [21]time.Duration
	for i := range opens {
		if i%7 < 5 {
			opens[i] = 9*time.Hour + time.Duration(r.NormFloat64()*float64(o.variation))
			closes[i] = 17*time.Hour + time.Duration(r.NormFloat64()*float64(o.variation))
		}
	}
	sinceMonday := time.Duration(r.Int64N(int64(week)))
	for w := range starts {
		for len(starts[w]) < sessions[w] {
			start := time.Duration(w)*week + time.Duration(r.Int64N(int64(week)))
			if at := sinceMonday + start; at%day >= opens[at/day] && at%day < closes[at/day] {
				starts[w] = append(starts[w], int64(start))
			}
		}
		slices.Sort(starts[w])
	}
	return starts
}

func recordingOf(traces []*Trace, end time.Time) *Recording {
	return &Recording{End: end, Traces: func(from, to time.Time, visit func(int64, time.Time)) error {
		for _, t := range traces {
			if t.Start >= from.UnixNano() && t.Start < to.UnixNano() {
				active := min(t.Start+int64(t.Milliseconds)*int64(time.Millisecond), end.UnixNano()-1)
				visit(t.Session, time.Unix(0, active))
			}
		}
		return nil
	}}
}

// sessionsIn returns traces at equal distances from the start of a stretch, each in a session of its own.
func sessionsIn(start time.Time, length time.Duration, count int) (traces []*Trace) {
	for i := range count {
		at := start.Add(length / time.Duration(count) * time.Duration(i)).UnixNano()
		traces = append(traces, &Trace{Session: at, Start: at})
	}
	return traces
}

func TestSilenceNeedsAnHourAndTwentySessionsAWeekEarlier(t *testing.T) {
	const day = 24 * time.Hour
	last := monday.Add(7 * day)
	usual := func(count int) []*Trace {
		return append(sessionsIn(monday.Add(time.Minute), 50*time.Minute, count), sessionsIn(last, 0, 1)...)
	}
	oneSession := usual(30)
	for _, trace := range oneSession {
		trace.Session = 1
	}
	longer := func(past time.Duration) []*Trace {
		return append(usual(20), &Trace{Start: last.Add(-2 * day).UnixNano(), Milliseconds: float64((2*day + past).Milliseconds())})
	}
	const found = "Nothing has arrived since 2025-03-10 00:00 UTC. A week earlier, the same hours had "
	for name, c := range map[string]struct {
		traces []*Trace
		after  time.Duration
		want   string
	}{
		"an hour":              {usual(20), time.Hour, found + "20 sessions."},
		"less than an hour":    {usual(40), time.Hour - time.Second, ""},
		"19 sessions":          {usual(19), day, ""},
		"one long session":     {oneSession, day, ""},
		"most of a year":       {usual(20), 360 * day, found + "21 sessions."},
		"over a year":          {usual(20), 370 * day, ""},
		"no traces":            {nil, day, ""},
		"a trace still runs":   {longer(day), day, ""},
		"a trace ended lately": {longer(time.Second), time.Hour, ""},
	} {
		findings, err := recordingOf(c.traces, last.Add(c.after)).silence()
		got := ""
		for _, f := range findings {
			got += f.Detail
		}
		if err != nil || got != c.want {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
}

// Berlin's clocks go back on 26 October 2025, so 168 hours before 8:55 the office was open.
func TestTheSameHoursFollowTheClocksOfTheZone(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	at := func(day, hour, minute int) time.Time { return time.Date(2025, 10, day, hour, minute, 0, 0, berlin) }
	traces := append(sessionsIn(at(21, 9, 0), 8*time.Hour, 800), sessionsIn(at(27, 9, 0), 8*time.Hour, 800)...)
	for end, want := range map[time.Time]int{at(28, 8, 55): 0, at(28, 9, 30): 1} {
		if findings, err := recordingOf(traces, end).silence(); err != nil || len(findings) != want {
			t.Errorf("at %v: got %v, %v, want %d findings", end, findings, err, want)
		}
	}
}

// Recording stops three days before the end of the period, so a weekend can cover two of them.
//
//test:norace
func TestStoppedRecordingIsFound(t *testing.T) {
	s := simulation{sessions: [2]int{250, 250}, office: &office{variation: 15 * time.Minute}, silence: 3 * 24 * time.Hour}
	found := 0
	for seed := range fortnights {
		if strings.Contains(summary(s.run(t, seed)), "traffic silence") {
			found++
		}
	}
	t.Logf("found in %d of %d weeks", found, fortnights)
	if found < fortnights*9/10 {
		t.Errorf("want the silence found in 90%% of %d weeks, got %d", fortnights, found)
	}
}
