package changes

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A script is a fortnight with a trace every six minutes, which ends at 2 * oneWeek. Every trace has a score, a session
// of its own, and one of 101 users; every fiftieth fails, and every tenth scores low. A script edits them.
type script func(s *scripted)

type scripted struct {
	*Trace
	periods *Periods
	index   int
	// age is the time from its start to the end of the fortnight, in hours. It is negative for a later trace.
	age   float64
	user  string
	isLow bool
}

func (s *scripted) add(kind, name, version string) *Factor {
	f := s.periods.Factor(Key{Kind: kind, Name: name, Version: version})
	s.Add(f)
	return f
}

func (s *scripted) isAged(from, to float64) bool { return s.age <= from && s.age > to }

// until returns the periods that end some hours after the fortnight.
func (edit script) until(hours int64) *Periods {
	end, score := 2*oneWeek+hours*oneHour, &Score{Name: "helpful", Condition: "helpful<0.5"}
	users := map[*Trace]string{}
	p := &Periods{Start: end - oneWeek, End: end, Currency: "USD", Scores: []*Score{score}}
	p.User = func(t *Trace) (string, error) { return users[t], nil }
	for i := int(10 * hours); int64(i)*oneHour/10 < end; i++ {
		start := int64(i) * oneHour / 10
		s := &scripted{periods: p, index: i, age: time.Duration(2*oneWeek - start).Hours(), user: fmt.Sprint(i % 101), isLow: i%10 == 3}
		s.Trace = &Trace{
			Session: int64(i), Start: start, IsCurrent: start >= p.Start, Failed: i%50 == 1,
			Milliseconds: float64(1000 + 10*(i%7)), Cost: 0.01 + 0.0001*float64(i%7), HasCost: true,
		}
		edit(s)
		users[s.Trace] = s.user
		p.Traces = append(p.Traces, s.Trace)
		score.Values = append(score.Values, ScoreValue{Trace: s.Trace, IsBad: s.isLow, BadShare: indicator(s.isLow)})
	}
	return p
}

func (edit script) onsets(t *testing.T) []*pb.ChangeFinding {
	t.Helper()
	reply, err := edit.until(0).Compare(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return reply.Onsets
}

// failing makes every nth trace fail between two ages.
func failing(from, to float64, nth int) script {
	return func(s *scripted) { s.Failed = s.Failed || s.isAged(from, to) && s.index%nth == 0 }
}

func both(first, second script) script {
	return func(s *scripted) {
		first(s)
		second(s)
	}
}

// slower multiplies the latency between two ages.
func slower(from, to, factor float64) script {
	return func(s *scripted) {
		if s.isAged(from, to) {
			s.Milliseconds *= factor
		}
	}
}

// brokenTool gives every fifth trace a tool, which fails between two ages.
func brokenTool(from, to float64) script {
	return func(s *scripted) {
		if s.index%5 != 0 {
			return
		}
		tool := s.add("tool", "find", "")
		if s.isAged(from, to) {
			s.Failed = true
			s.Origin = tool
			s.Error = []string{"timeout", "secret refused", "secret refused"}[s.index%3]
		}
	}
}

// badVersion gives every nth trace between two ages a version that scores low.
func badVersion(from, to float64, nth int) script {
	return func(s *scripted) {
		if s.isAged(from, to) && s.index%nth == 0 {
			s.add("prompt", "support", "2")
			s.isLow = true
			return
		}
		s.add("prompt", "support", "1")
	}
}

func TestEachRuleOfAnOnset(t *testing.T) {
	angryUser := func(s *scripted) {
		if s.isAged(3, 0) {
			s.user = "angry"
			s.isLow = true
		}
	}
	costlier := func(factor float64) script {
		return func(s *scripted) {
			if s.isAged(10, 0) {
				s.Cost *= factor
			}
		}
	}
	// Each release begins three hours before the end of a day, and a batch fails a little in the last two.
	batchOfDailyRelease := func(s *scripted) {
		s.add("release", fmt.Sprint(int(s.age+20.95)/24), "")
		s.isLow = s.isLow || int(s.age)%24 < 2
	}
	for name, c := range map[string]struct {
		edit script
		want string
	}{
		"nothing":                         {func(*scripted) {}, ""},
		"an outage":                       {failing(2, 0, 1), "failures, 2.0 hours"},
		"what could be chance":            {failing(2, 0, 7), ""},
		"a tool":                          {brokenTool(16, 0), "failures tool find, 16.0 hours"},
		"a tool that has failed for days": {brokenTool(100, 0), "failures tool find, 100.0 hours"},
		"a new version":                   {badVersion(30, 0, 10), "low_scores prompt support 2, 30.0 hours"},
		"a version with all traces":       {badVersion(80, 0, 1), "low_scores, 80.0 hours"},
		"too little latency":              {slower(10, 0, 1.5), ""},
		"enough latency":                  {slower(10, 0, 1.7), "latency, 10.0 hours"},
		"too little cost":                 {costlier(1.25), ""},
		"enough cost":                     {costlier(1.35), "cost, 10.0 hours"},
		"a weekly batch":                  {both(slower(172, 168, 4), slower(4, 0, 4)), ""},
		"far worse than the batch":        {both(slower(172, 168, 2), slower(4, 0, 6)), "latency, 4.0 hours"},
		"the batch of a daily release":    {batchOfDailyRelease, ""},
		"a second outage":                 {both(failing(130, 110, 1), failing(4, 0, 1)), "failures, 4.0 hours"},
		"one angry user":                  {angryUser, ""},
		"one of few users":                {both(func(s *scripted) { s.user = fmt.Sprint(s.index % 18) }, angryUser), "low_scores, 3.0 hours"},
		"no users":                        {both(failing(2, 0, 1), func(s *scripted) { s.user = "" }), "failures, 2.0 hours"},
		"one long session": {func(s *scripted) {
			if s.isAged(3, 0) {
				s.Session = -1
				s.Failed = true
			}
		}, ""},
		"sessions that last for weeks": {both(failing(4, 0, 1), func(s *scripted) { s.Session = int64(s.index % 101) }), "failures, 4.0 hours"},
	} {
		var got []string
		for _, f := range c.edit.onsets(t) {
			age := time.Duration(2*oneWeek - f.Since.AsTime().UnixNano()).Hours()
			got = append(got, fmt.Sprintf("%s, %.1f hours", strings.TrimSpace(f.Measure+" "+causeNames(f.Causes)), age))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAnOnsetNamesItsErrorUnlessItIsRedacted(t *testing.T) {
	f := brokenTool(16, 0).onsets(t)[0]
	const figures = "Since about 1970-01-14 08:00 UTC: 32 of 32 traces (100%), against 0 of 640 traces (0%) before."
	if want := figures + " The commonest error is: secret refused"; f.Detail != want {
		t.Errorf("got %q, want %q", f.Detail, want)
	}
	if got := Redacted(f).Detail; got != figures {
		t.Errorf("redacted: got %q, want %q", got, figures)
	}
}

func TestARedactedSourceHasNoSecrets(t *testing.T) {
	for recorded, want := range map[string]string{
		"https://kb.example/a?token=secret":   "https://kb.example/a",
		"https://u:secret@kb.example/@a#key":  "https://kb.example/@a",
		"/files/a.pdf?signature=se\ncret&b=2": "/files/a.pdf",
		"help/a.md":                           "help/a.md",
	} {
		finding := func(name string) *pb.ChangeFinding {
			return &pb.ChangeFinding{Title: "More low scores, with the source " + name, Causes: []*pb.RiseCause{{Kind: "source", Name: name}}}
		}
		f := finding(recorded)
		f.TraceIds = []string{"t"}
		if got := Redacted(f); !proto.Equal(got, finding(want)) || f.Causes[0].Name != recorded {
			t.Errorf("%q: got %v from %v, want a copy with %q", recorded, got, f, want)
		}
	}
}

// open returns what an alert knows of a finding at the end of the fortnight.
func open(f *pb.ChangeFinding) OpenOnset {
	o := OpenOnset{
		Measure: f.Measure, IsScore: func(name string) bool { return name == f.Score },
		Since: f.Since.AsTime(), Checked: time.Unix(0, 2*oneWeek), Baseline: meanOf(f.Baseline), Current: meanOf(f.Current),
	}
	for _, c := range f.Causes {
		o.IsGroup = func(kind, name, version string) bool { return kind == c.Kind && name == c.Name && version == c.Version }
	}
	return o
}

func TestAnOnsetEndsOnlyWithARecovery(t *testing.T) {
	const forever = -1000
	hung := func(s *scripted) { s.Abandoned = s.isAged(4, 0) && !s.Failed }
	for name, c := range map[string]struct {
		edit script
		// hours is the time since the check.
		hours int64
		want  string
	}{
		"a repaired tool":                {brokenTool(16, 0), 10, "Now 0 of 20 traces (0%)."},
		"too few sessions":               {brokenTool(16, 0), 9, ""},
		"a late repair":                  {brokenTool(16, -50), 66, "Now 0 of 32 traces (0%)."},
		"a fault that became the past":   {brokenTool(16, forever), 167, ""},
		"half of the rise remains":       {both(failing(10, 0, 1), failing(0, forever, 2)), 24, ""},
		"a fifth of the rise remains":    {both(failing(10, 0, 1), failing(0, forever, 5)), 10, "Now 5 of 20 traces (25%)."},
		"usual latency":                  {slower(10, 0, 3), 2, "Now 1.029s on average in 20 traces."},
		"no trace is abandoned any more": {hung, 3, "Now 0 of 20 traces (0%)."},
		"a withdrawn version":            {badVersion(30, 0, 10), 24, "It is no longer in use. Without it: 24 of 240 traces (10%)."},
		"a version that may only pause":  {badVersion(30, 0, 10), 12, ""},
		"a version that stays":           {badVersion(30, forever, 10), 48, ""},
	} {
		found := c.edit.onsets(t)[0]
		state, err := c.edit.until(c.hours).Follow(open(found))
		if err != nil {
			t.Fatal(err)
		}
		if state.Recovery != c.want {
			t.Errorf("%s: got %q, want %q", name, state.Recovery, c.want)
		}
		if state.Finding.GetTitle() != found.Title || !proto.Equal(state.Finding.GetCurrent(), found.Current) {
			t.Errorf("%s: got the finding %v, want it like %v", name, state.Finding, found)
		}
	}
}

func TestAnOnsetWhoseTracesAreGoneHasNoState(t *testing.T) {
	state, err := script(func(*scripted) {}).until(24).Follow(open(brokenTool(16, 0).onsets(t)[0]))
	if err != nil || state != (OnsetState{}) {
		t.Errorf("got %v and %v, want neither a finding nor a recovery", state, err)
	}
}

func TestAnOnsetOfAllTracesLastsWhileItsToolFails(t *testing.T) {
	for repaired, want := range map[float64]string{0: "Now 0 of 20 traces (0%).", -1000: ""} {
		// Every trace of the last six hours has the tool, and a tenth of all others.
		edit := script(func(s *scripted) {
			s.Failed = false
			if s.index%10 == 0 || s.isAged(6, 0) {
				s.Origin = s.add("tool", "find", "")
				s.Failed = s.isAged(6, repaired)
			}
		})
		o := OpenOnset{Measure: failures, Since: time.Unix(0, 2*oneWeek-6*oneHour), Checked: time.Unix(0, 2*oneWeek), Current: 1}
		if state, err := edit.until(10).Follow(o); err != nil || state.Recovery != want {
			t.Errorf("repaired at the age %v: got %q and %v, want %q", repaired, state.Recovery, err, want)
		}
	}
}

func TestAnOnsetWhoseFailedTracesWereErasedEndsWithARecovery(t *testing.T) {
	o := open(brokenTool(16, 0).onsets(t)[0])
	for name, c := range map[string]struct {
		edit        script
		isRecovered bool
	}{"repaired": {brokenTool(0, 0), true}, "still broken": {brokenTool(0, -1000), false}} {
		state, err := c.edit.until(10).Follow(o)
		if err != nil || state.Finding != nil || (state.Recovery != "") != c.isRecovered {
			t.Errorf("%s: got %v and %v", name, state, err)
		}
	}
}
