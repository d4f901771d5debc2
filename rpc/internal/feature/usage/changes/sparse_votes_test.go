package changes

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// sparseVotes draws two weeks of 1,000 traces, with votes on a fifth, of which 12 % are bad. A session has up to 50 traces. In a tenth
// of the sessions, the user votes on most answers, and in another tenth, the user dislikes half of them. The second week has a
// new release, and a tenth of its sessions have a new prompt version.
type sparseVotes struct {
	// Each trace retrieves one of the pages. With oneTopic, all of a session retrieve the same.
	pages    int
	oneTopic bool
	// These are the shares of bad votes of the new version, and of page0 in each week. 0 stands for the usual share.
	canary float64
	page   [2]float64
	// With isLate, the canary has all its sessions in the last two days.
	isLate bool
}

func (s sparseVotes) run(t testing.TB, seed int) *pb.ListChangesResponse {
	reply, err := s.draw(rand.New(rand.NewPCG(uint64(seed), 2))).Compare(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return reply
}

func (s sparseVotes) draw(r *rand.Rand) *Periods {
	const week, traces = 1 << 30, 1000
	sources := map[*Trace][]string{}
	votes := &Score{Name: "helpful", Best: 1}
	p := &Periods{
		Start: week, Scores: []*Score{votes},
		Sources: func(t *Trace) ([]string, error) { return sources[t], nil },
		ID:      func(t *Trace) (string, error) { return fmt.Sprint(t.Session), nil },
	}
	for len(p.Traces) < 2*traces {
		first := len(p.Traces)
		w := first / traces
		turns := int(min(50, math.Pow(1-r.Float64(), -1/1.5)))
		voting := 0.14 + 0.6*indicator(r.IntN(10) == 0)
		low := 0.08 + 0.4*indicator(r.IntN(10) == 0)
		page := r.IntN(s.pages)
		version := "1"
		if r.Float64() < s.canaryShare(float64(first)/traces) {
			version = "2"
		}
		if version == "2" && s.canary > 0 {
			low = s.canary
		}
		for range min(turns, traces-first%traces) {
			t := &Trace{Session: int64(first), Start: int64(w*week + len(p.Traces)%traces), IsCurrent: w == 1, HasCost: true}
			binary.BigEndian.PutUint64(t.Digest[:], r.Uint64())
			t.Failed = r.Float64() < 0.03
			t.Milliseconds = 1000 * math.Exp(0.6*r.NormFloat64())
			t.Tokens = 1000 * math.Exp(0.4*r.NormFloat64())
			t.Cost = t.Tokens / 1e6
			t.Add(p.Factor(Key{Kind: "release", Name: []string{"v1", "v2"}[w]}))
			t.Add(p.Factor(Key{Kind: "prompt", Name: "support", Version: version}))
			t.Add(p.Factor(Key{Kind: "model", Name: "large"}))
			if !s.oneTopic {
				page = r.IntN(s.pages)
			}
			sources[t] = []string{fmt.Sprint("page", page)}
			p.Traces = append(p.Traces, t)
			isBad := r.Float64() < max(low, s.page[w]*indicator(page == 0))
			if r.Float64() < voting {
				votes.Values = append(votes.Values, ScoreValue{Trace: t, IsBad: isBad, BadShare: indicator(isBad), Mean: indicator(!isBad)})
			}
		}
	}
	return p
}

// canaryShare returns the share of the sessions that have the new version, some weeks after the start.
func (s sparseVotes) canaryShare(weeks float64) float64 {
	if s.isLate {
		return 0.35 * indicator(weeks >= 2-2.0/7)
	}
	return 0.1 * indicator(weeks >= 1)
}

//test:norace
func TestSparseVotesRarelyRaiseAnAlarm(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]sparseVotes{
		"unchanged":               {pages: 12},
		"a page for each session": {pages: 12, oneTopic: true},
		"a page that stays bad":   {pages: 12, page: [2]float64{0.6, 0.6}},
	} {
		var alarms []string
		undecided := 0
		for seed := range fortnights {
			reply := s.run(t, seed)
			if len(reply.Findings) > 0 {
				alarms = append(alarms, fmt.Sprintf("seed %d: %s", seed, summary(reply)))
			}
			if undecidedText(reply) != "" {
				undecided++
			}
		}
		t.Logf("%s: %d alarms and %d undecided in %d weeks", name, len(alarms), undecided, fortnights)
		if len(alarms) >= fortnights*5/100 || undecided > fortnights/3 {
			t.Errorf("%s: want alarms in under 5%% of the weeks and a third undecided at most, got %q and %d", name, alarms, undecided)
		}
	}
}

//test:norace
func TestAPageWithSparseVotesIsFound(t *testing.T) {
	t.Parallel()
	for pages, percent := range map[int]int{12: 90, 20: 60} {
		found, _ := sparseVotes{pages: pages, page: [2]float64{0, 0.75}}.count(t, "source page0")
		t.Logf("one of %d pages: found in %d of %d weeks", pages, found, fortnights)
		if found < fortnights*percent/100 {
			t.Errorf("one of %d pages: want it found in %d%% of %d weeks, got %d", pages, percent, fortnights, found)
		}
	}
}

//test:norace
func TestACanaryWithSparseVotesIsFoundOrUndecided(t *testing.T) {
	t.Parallel()
	for isLate, percent := range map[bool]int{false: 70, true: 60} {
		found, undecided := sparseVotes{pages: 12, canary: 0.6, isLate: isLate}.count(t, "prompt support 2")
		t.Logf("late %v: found in %d and undecided in %d of %d weeks", isLate, found, undecided, fortnights)
		if found < fortnights*percent/100 || found+undecided < fortnights*9/10 {
			t.Errorf("late %v: want it found in %d%% of the weeks, and found or undecided in 90%%", isLate, percent)
		}
	}
}

func TestOnlyAVersionThatScoresCannotDecideIsUndecided(t *testing.T) {
	const intro = "helpful: too few scores to decide whether a new version is worse. The prompt support 2 "
	const advice = " A version needs this score in at least 10 sessions, and in more if it looks worse. " +
		"Collect or add scores of this name, and compare again."
	const figures = intro + "has bad scores in %s, against 30 of 300 traces (10%%) without it (rated sessions: %d)." + advice
	// The version has 30 of the second week's 330 sessions. A tenth of the others have a bad vote.
	for name, c := range map[string]struct {
		rated, bad         int
		verdict, undecided string
	}{
		"no votes":       {0, 0, "steady", intro + "has no score yet." + advice},
		"few votes":      {4, 4, "steady", fmt.Sprintf(figures, "4 of 4 traces (100%)", 4)},
		"a little worse": {20, 6, "steady", fmt.Sprintf(figures, "6 of 20 traces (30%)", 20)},
		"as good":        {20, 2, "steady", ""},
		"clearly worse":  {20, 14, "worse", ""},
	} {
		votes := &Score{Name: "helpful"}
		p := &Periods{Start: 330, Scores: []*Score{votes}}
		for i := range 660 {
			trace := &Trace{Session: int64(i), Start: int64(i), IsCurrent: i >= 330}
			p.Traces = append(p.Traces, trace)
			version := "1"
			isRated := true
			isBad := i%11 == 1
			if trace.IsCurrent && i%11 == 0 {
				version = "2"
				isRated = (i-330)/11 < c.rated
				isBad = (i-330)/11 < c.bad
			}
			trace.Add(p.Factor(Key{Kind: "prompt", Name: "support", Version: version}))
			if isRated {
				votes.Values = append(votes.Values, ScoreValue{Trace: trace, IsBad: isBad, BadShare: indicator(isBad)})
			}
		}
		reply, err := p.Compare(t.Context())
		if got := undecidedText(reply); err != nil || got != c.undecided || reply.Verdict != c.verdict {
			t.Errorf("%s: got %s, %q and %v, want %s and %q", name, reply.GetVerdict(), got, err, c.verdict, c.undecided)
		}
	}
}

func undecidedText(reply *pb.ListChangesResponse) (text string) {
	for _, m := range reply.GetUntested() {
		if m.Measure == "canary" {
			text += m.Detail
		}
	}
	return text
}

// count returns in how many weeks a finding of the votes has a cause, and in how many others it is undecided.
func (s sparseVotes) count(t *testing.T, cause string) (found, undecided int) {
	for seed := range fortnights {
		reply := s.run(t, seed)
		isFound := slices.ContainsFunc(reply.Findings, func(f *pb.ChangeFinding) bool {
			return f.Score == "helpful" && strings.Contains(causeNames(f.Causes), cause)
		})
		isUndecided := strings.Contains(undecidedText(reply), cause)
		if isFound && isUndecided {
			t.Errorf("seed %d: %s is both found and undecided", seed, cause)
		}
		found += int(indicator(isFound))
		undecided += int(indicator(isUndecided))
	}
	return found, undecided
}
