package changes

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const fortnights = 300

// A session has the rates and typical amounts of its traces.
type session struct {
	week, index int
	// day counts from the start of the first week.
	day                                      int
	model                                    string
	release, prompt, version, source, tag    string
	failure, low, quality, slowness, verbose float64
	// cancelled is the share of traces that are abandoned.
	cancelled float64
}

// A simulation draws two weeks of traces with failures, latency, cost, tokens, two scores and a score of sessions.
type simulation struct {
	sessions [2]int
	// With longTails, a session has up to 200 traces, which share its mood and whose context grows.
	longTails bool
	// dailyNoise is the standard deviation of the logarithm of a day's latency.
	dailyNoise float64
	// cancelled is the share of calls that users cancel.
	cancelled float64
	// With an office, nights and weekends have no traffic, and neither has the final stretch of silence.
	office  *office
	silence time.Duration
	edit    func(*session)
}

func (s simulation) run(t testing.TB, seed int) *pb.ListChangesResponse {
	reply, err := s.draw(rand.New(rand.NewPCG(uint64(seed), 1))).Compare(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

func (s simulation) draw(r *rand.Rand) *Periods {
	const week = 1 << 30
	var sources []string
	p := &Periods{
		Start:   week,
		Scores:  []*Score{{Name: "helpful", Best: 1}, {Name: "quality", Best: 1}, {Name: "solved", Best: 1, OfSessions: true}},
		Sources: func(t *Trace) ([]string, error) { return sources[t.Session:][:1], nil },
		ID:      func(t *Trace) (string, error) { return fmt.Sprint(t.Session), nil },
	}
	for _, score := range p.Scores {
		score.Values = make([]ScoreValue, 0, s.sessions[0]+s.sessions[1])
	}
	rate := func(score int, t *Trace, value float64) {
		p.Scores[score].Values = append(p.Scores[score].Values, ScoreValue{Trace: t, IsBad: value < 0.5, BadShare: indicator(value < 0.5), Mean: value})
	}
	spread := func(sigma float64) float64 { return math.Exp(sigma * r.NormFloat64()) }
	var loads [14]float64
	for day := range loads {
		loads[day] = 1
		if s.dailyNoise > 0 {
			loads[day] = spread(s.dailyNoise)
		}
	}
	for w, sessions := range s.sessions {
		for i := range sessions {
			c := session{
				week: w, index: i, release: []string{"v1", "v2"}[w], prompt: "support", version: "1", source: strconv.Itoa(r.IntN(20) + 5*w),
				failure: 0.03, low: 0.1, quality: 0.8, slowness: spread(0.6), verbose: spread(0.6), day: 7*w + 7*i/sessions, model: "large",
				cancelled: s.cancelled,
			}
			if w == 1 && i%20 == 0 {
				c.version = "2"
			}
			turns := 1
			if s.longTails {
				turns = int(min(200, math.Pow(1-r.Float64(), -1/1.1)))
				c.low = 0.02 + 0.8*indicator(r.IntN(10) == 0)
				c.failure = 0.01 + 0.7*indicator(r.IntN(30) == 0)
				c.quality -= 0.1 * r.ExpFloat64()
				if s.cancelled > 0 { // a fifth of the users cancel, each five times as often
					c.cancelled *= 5 * indicator(r.IntN(5) == 0)
				}
			}
			if s.edit != nil {
				s.edit(&c)
			}
			id := int64(len(sources))
			sources = append(sources, c.source)
			for turn := range turns {
				t := &Trace{Session: id, Start: int64(w*week + i), IsCurrent: w == 1, Failed: r.Float64() < c.failure, HasCost: true}
				t.Factors = make([]*Factor, 0, 6)
				binary.BigEndian.PutUint64(t.Digest[:], r.Uint64())
				t.Milliseconds = 1000 * loads[c.day] * c.slowness * spread(0.6)
				t.Tokens = float64(1000+200*turn) * c.verbose * spread(0.4)
				t.Cost = t.Tokens / 1e6 * spread(0.2)
				t.Add(p.Factor(Key{Kind: "release", Name: c.release}))
				t.Add(p.Factor(Key{Kind: "prompt", Name: c.prompt, Version: c.version}))
				t.Add(p.Factor(Key{Kind: "tag", Name: c.tag}))
				t.Add(p.Factor(Key{Kind: "model", Name: c.model}))
				if c.cancelled > 0 {
					c.drawCancellation(r, p, t)
				}
				p.Traces = append(p.Traces, t)
				rate(0, t, indicator(r.Float64() >= c.low))
				rate(1, t, max(0, min(1, c.quality+0.1*r.NormFloat64())))
			}
			rate(2, p.Traces[len(p.Traces)-1], indicator(r.IntN(4) > 0))
		}
	}
	if s.office != nil {
		s.moveToOfficeHours(r, p)
	}
	return p
}

func (s simulation) moveToOfficeHours(r *rand.Rand, p *Periods) {
	p.Start = int64(7 * 24 * time.Hour)
	end := time.Unix(0, 2*p.Start).UTC()
	byWeek := s.office.starts(r, s.sessions)
	starts := slices.Concat(byWeek[:]...)
	for _, t := range p.Traces {
		t.Start = starts[t.Session]
	}
	isLost := func(t *Trace) bool { return t.Start >= end.Add(-s.silence).UnixNano() }
	p.Traces = slices.DeleteFunc(p.Traces, isLost)
	for _, score := range p.Scores {
		score.Values = slices.DeleteFunc(score.Values, func(v ScoreValue) bool { return isLost(v.Trace) })
	}
	p.Recording = recordingOf(p.Traces, end)
}

// drawCancellation gives a trace its requested model, and may abandon it there, early and without token counts.
func (c *session) drawCancellation(r *rand.Rand, p *Periods, t *Trace) {
	model := p.Factor(Key{Kind: "model", Name: c.model + "-latest", Requested: true})
	t.Add(model)
	if t.Failed || r.Float64() >= c.cancelled {
		return
	}
	t.Abandoned = true
	t.Origin = model
	t.Milliseconds *= r.Float64()
	t.Tokens = 0
	t.HasCost = false
}

func summary(reply *pb.ListChangesResponse) string {
	parts := []string{reply.Verdict}
	for _, f := range reply.Findings {
		parts = append(parts, strings.Join(strings.Fields(fmt.Sprintln(f.Kind, f.Measure, f.Score, causeNames(f.Causes))), " "))
	}
	return strings.Join(parts, ", ")
}

func badCanary(c *session) {
	if c.version == "2" {
		c.low = 0.4
	}
}

func releaseDaily(c *session) { c.release = fmt.Sprint("build", c.day) }

// In an unchanged week, a release, a prompt version and five sources are new, and harmless.
//
//test:norace
func TestUnchangedWeeksRarelyRaiseAnAlarm(t *testing.T) {
	for name, s := range map[string]simulation{
		"independent":     {sessions: [2]int{1000, 1000}},
		"long tails":      {sessions: [2]int{250, 250}, longTails: true},
		"few long tails":  {sessions: [2]int{40, 40}, longTails: true},
		"the first week":  {sessions: [2]int{0, 250}, longTails: true},
		"daily releases":  {sessions: [2]int{1000, 1000}, dailyNoise: 0.1, edit: releaseDaily},
		"cancellations":   {sessions: [2]int{1000, 1000}, cancelled: 0.1},
		"impatient users": {sessions: [2]int{250, 250}, longTails: true, cancelled: 0.1},
		"office hours":    {sessions: [2]int{1000, 1000}, office: &office{variation: 15 * time.Minute}},
		"a small office":  {sessions: [2]int{250, 250}, longTails: true, office: &office{variation: time.Hour}},
	} {
		var alarms []string
		for seed := range fortnights {
			if reply := s.run(t, seed); len(reply.Findings) > 0 {
				alarms = append(alarms, fmt.Sprintf("seed %d: %s", seed, summary(reply)))
			}
		}
		t.Logf("%s: %d alarms in %d weeks", name, len(alarms), fortnights)
		if len(alarms) >= fortnights*5/100 {
			t.Errorf("%s: want alarms in under 5%% of the weeks, got %q", name, alarms)
		}
	}
}

//test:norace
func TestABadCanaryIsFound(t *testing.T) {
	for name, s := range map[string]simulation{
		"independent":    {sessions: [2]int{1000, 1000}, edit: badCanary},
		"the first week": {sessions: [2]int{0, 1000}, edit: badCanary},
		"cancellations":  {sessions: [2]int{1000, 1000}, edit: badCanary, cancelled: 0.1},
	} {
		var missed []int
		for seed := range fortnights {
			reply := s.run(t, seed)
			if !strings.Contains(summary(reply), "helpful prompt support 2") {
				missed = append(missed, seed)
			}
		}
		t.Logf("%s: missed in %d of %d weeks", name, len(missed), fortnights)
		if len(missed) > fortnights/10 {
			t.Errorf("%s: want the canary found in 90%% of the weeks, missed it for the seeds %v", name, missed)
		}
	}
}

// One of 50 pages has 20 answers a week, and their share of low scores rises from 10 to 70 %.
//
//test:norace
func TestAKnownPageThatTurnsBadIsFound(t *testing.T) {
	edit := func(c *session) {
		c.source = fmt.Sprint("page", c.index%50)
		if c.week == 1 && c.source == "page1" {
			c.low = 0.7
		}
	}
	for _, cancelled := range []float64{0, 0.1} {
		s := simulation{sessions: [2]int{1000, 1000}, edit: edit, cancelled: cancelled}
		found := 0
		for seed := range fortnights {
			if strings.Contains(summary(s.run(t, seed))+",", "helpful source page1,") {
				found++
			}
		}
		t.Logf("%v cancelled: found in %d of %d weeks", cancelled, found, fortnights)
		if found < fortnights*9/10 {
			t.Errorf("%v cancelled: want the page found in 90%% of %d weeks, got %d", cancelled, fortnights, found)
		}
	}
}

// Users cancel a tenth of their calls. In the second week, 30 % of the others hang.
//
//test:norace
func TestAHungProviderIsFound(t *testing.T) {
	s := simulation{sessions: [2]int{200, 200}, cancelled: 0.1, edit: change(1, 0, 200, func(c *session) { c.cancelled = 0.37 })}
	found := 0
	for seed := range fortnights {
		if strings.Contains(summary(s.run(t, seed)), "rise abandoned model large-latest") {
			found++
		}
	}
	t.Logf("found in %d of %d weeks", found, fortnights)
	if found < fortnights*9/10 {
		t.Errorf("want the model found in 90%% of %d weeks, got %d", fortnights, found)
	}
}

// change edits the sessions from first to before end, in one week.
func change(week, first, end int, edit func(*session)) func(*session) {
	return func(c *session) {
		if c.week == week && c.index >= first && c.index < end {
			edit(c)
		}
	}
}

//test:norace
func TestFindingsNameTheirKindAndCause(t *testing.T) {
	usual := [2]int{400, 400}
	// legal makes some sessions of each week those of a harder feature, whose prompt may have a new version.
	legal := func(before, now int, newVersion string) func(*session) {
		return func(c *session) {
			if c.index < []int{before, now}[c.week] {
				c.prompt = "legal"
				c.version = []string{"1", newVersion}[c.week]
				c.low = 0.6
			}
		}
	}
	outdated := func(c *session) {
		c.source = "outdated"
		c.low = 0.9
	}
	disliked := func(c *session) {
		c.low = indicator(c.index < 40+120*c.week)
		c.tag = fmt.Sprint(c.low)
	}
	replaced := func(c *session) {
		c.release = "v0"
		c.low = 0.6
	}
	// slowDays has a release every day, and multiplies the latency of some days.
	slowDays := func(factors map[int]float64) func(*session) {
		return func(c *session) {
			releaseDaily(c)
			c.slowness *= max(1, factors[c.day])
		}
	}
	slowCanary := func(c *session) {
		slowDays(map[int]float64{2: 4})(c)
		if c.version == "2" {
			c.slowness *= 3
		}
	}
	// smallModel gives a twentieth of the sessions to a faster model, whose latency is multiplied in the second week.
	smallModel := func(factor float64) func(*session) {
		return func(c *session) {
			if c.index%20 == 1 {
				c.model = "small"
				c.slowness *= []float64{0.2, 0.2 * factor}[c.week]
			}
		}
	}
	alwaysBad := func(c *session) {
		if c.index%10 == 1 {
			c.source = "hard"
			c.low = 0.6
		}
	}
	busy := [2]int{1400, 1400}
	for name, c := range map[string]struct {
		sessions [2]int
		edit     func(*session)
		want     string
	}{
		"slower":           {usual, change(1, 0, 400, func(c *session) { c.slowness *= 10 }), "worse, rise latency release v2"},
		"a slow tail":      {usual, change(1, 0, 50, func(c *session) { c.slowness *= 10 }), "worse, rise latency release v2"},
		"a lower mean":     {usual, change(0, 0, 400, func(c *session) { c.quality = 0.95 }), "worse, rise mean_score quality release v2"},
		"runaways":         {usual, change(1, 1, 3, func(c *session) { c.verbose = 500 }), "worse, runaway cost"},
		"a bad source":     {usual, change(1, 0, 100, outdated), "worse, rise low_scores helpful source outdated"},
		"a rare source":    {[2]int{3000, 3000}, change(1, 0, 30, outdated), "worse, canary low_scores helpful source outdated"},
		"a shift":          {usual, legal(60, 240, "1"), "worse, shift low_scores helpful prompt legal 1"},
		"a hard feature":   {usual, legal(80, 80, "2"), "steady"},
		"a tag of blame":   {usual, disliked, "worse, rise low_scores helpful release v2"},
		"a usual slow day": {busy, slowDays(map[int]float64{2: 2, 9: 2}), "steady"},
		"a slower day":     {busy, slowDays(map[int]float64{2: 2, 3: 2, 9: 3.5}), "worse, canary latency release build9"},
		"more slow days":   {busy, slowDays(map[int]float64{2: 3, 9: 3, 11: 3, 13: 3}), "worse, rise latency"},
		"a slow canary":    {busy, slowCanary, "worse, canary latency prompt support 2"},
		"a slower model":   {busy, smallModel(4), "worse, regression latency model small"},
		"a hard source":    {busy, alwaysBad, "steady"},
		"an even rise":     {busy, change(1, 0, 1400, func(c *session) { c.low = 0.3 }), "worse, rise low_scores helpful release v2"},
		"an early fix":     {[2]int{0, 400}, change(1, 0, 100, replaced), "too_little_data"},
		"few sessions":     {[2]int{15, 15}, nil, "too_little_data"},
		"less traffic":     {[2]int{400, 40}, nil, "steady, traffic traces"},
	} {
		const seeds = 10
		wrong := map[int]string{}
		for seed := range seeds {
			if got := summary(simulation{sessions: c.sessions, edit: c.edit}.run(t, seed)); got != c.want {
				wrong[seed] = got
			}
		}
		if len(wrong) > seeds/5 {
			t.Errorf("%s: got, by seed, %#v, want %q", name, wrong, c.want)
		}
	}
}

//test:norace
func TestABusyWeekSamplesOnlyTheSourcesOfUnscoredMeasures(t *testing.T) {
	reply := simulation{sessions: [2]int{5000, 5000}, edit: change(1, 0, 15, func(c *session) {
		c.source = "outdated"
		c.low = 1
	})}.run(t, 0)
	if got, want := summary(reply), "worse, canary low_scores helpful source outdated"; got != want {
		t.Fatalf("got %q, want %q", got, want)
	}
	if cause := reply.Findings[0].Causes[0]; cause.Estimated || cause.Current.Traces != 15 {
		t.Errorf("got the cause %v, want exactly 15 traces", cause)
	}
	if len(reply.Warnings) != 1 || !strings.HasPrefix(reply.Warnings[0], "for failures, sources were read for a sample") {
		t.Errorf("got the warnings %q, want one of the sample of failures", reply.Warnings)
	}
}

func BenchmarkCompare(b *testing.B) {
	p := simulation{sessions: [2]int{50_000, 50_000}, edit: badCanary}.draw(rand.New(rand.NewPCG(1, 1)))
	for b.Loop() {
		if _, err := p.Compare(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
