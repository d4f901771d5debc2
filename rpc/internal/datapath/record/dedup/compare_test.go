package dedup

import (
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A change makes a report differ from the one that newSide returns.
type change func(*side)

// newSide returns the complete report of a call that takes two seconds.
func newSide(changes ...change) side {
	s := side{
		CallReport: &pb.CallReport{Question: []byte("question"), Answer: []byte("answer"), PlainQuestion: true, PlainAnswer: true},
		model:      "gpt-4o", callID: "chatcmpl-1", promptTokens: 100, completionTokens: 20, messages: 2,
	}
	during(0, 2000)(&s)
	for _, apply := range changes {
		apply(&s)
	}
	return s
}

// during dates a report, in milliseconds from an arbitrary time.
func during(start, end int64) change {
	at := func(ms int64) int64 { return time.UnixMilli(1_772_366_400_000 + ms).UnixNano() }
	return func(s *side) {
		s.Start, s.End = at(start), at(end)
		s.start, s.end = s.Start, s.End
	}
}

// arrived makes a report undated.
func arrived(ms int64) change {
	return func(s *side) {
		during(ms, ms)(s)
		s.Start, s.End = 0, 0
	}
}

func withID(id string) change      { return func(s *side) { s.callID = id } }
func withModel(name string) change { return func(s *side) { s.model = name } }
func otherQuestion(s *side)        { s.Question = []byte("other question") }
func otherAnswer(s *side)          { s.Answer = []byte("other answer") }
func otherTokens(s *side)          { s.completionTokens++ }
func noTexts(s *side)              { s.Question, s.Answer = nil, nil }
func noTokens(s *side)             { s.promptTokens, s.completionTokens = 0, 0 }

func failed(s *side) {
	noTokens(s)
	s.Answer = nil
	s.failed = true
}

func spanBelow(parent uint32) change {
	return func(s *side) { s.Span, s.ParentSpan = parent+1, parent }
}

func TestTheRulesOfComparingReports(t *testing.T) {
	const linked, unlinked = true, false
	noID := withID("")
	for _, test := range []struct {
		rule   string
		a, b   side
		linked bool
		want   verdict
	}{
		{"equal reports of one trace are one call",
			newSide(), newSide(), linked, oneCall},
		{"equal reports at one time are one call without a common trace",
			newSide(), newSide(noID), unlinked, oneCall},
		{"in one trace, overlapping times are enough",
			newSide(), newSide(noID, during(500, 2500)), linked, oneCall},
		{"without a common trace, overlapping times are not",
			newSide(), newSide(noID, during(500, 2500)), unlinked, differentCalls},
		{"equal token counts identify a call whose texts were not recorded",
			newSide(), newSide(noID, noTexts), unlinked, oneCall},

		{"two ids of one form are two calls",
			newSide(), newSide(withID("chatcmpl-2")), linked, differentCalls},
		{"an id that a library invented separates nothing",
			newSide(), newSide(withID("run-1-2")), linked, oneCall},
		{"a failed attempt is not its retry",
			newSide(), newSide(noID, failed), linked, differentCalls},
		{"two reports of one failure are one call",
			newSide(failed), newSide(noID, failed), linked, oneCall},
		{"another question with another answer is another call",
			newSide(), newSide(noID, otherQuestion, otherAnswer), linked, differentCalls},
		{"another answer with other token counts is another call",
			newSide(), newSide(noID, otherAnswer, otherTokens), unlinked, differentCalls},

		{"spans of two requests stay two calls, however alike",
			newSide(spanBelow(10)), newSide(noID, spanBelow(20), during(500, 1500)), unlinked, differentCalls},
		{"spans of two requests are one call if they share an id",
			newSide(spanBelow(10)), newSide(spanBelow(20)), unlinked, oneCall},
		{"a span directly below another needs no other evidence",
			newSide(spanBelow(10)), newSide(noID, noTexts, noTokens, spanBelow(11)), linked, oneCall},

		{"another model is doubtful",
			newSide(), newSide(withModel("gpt-4o-mini")), linked, likelySameCall},
		{"another answer with equal token counts is doubtful",
			newSide(), newSide(noID, otherAnswer), linked, likelySameCall},
		{"an undated report is doubtful",
			newSide(), newSide(arrived(3000)), linked, likelySameCall},
		{"a common trace and time alone are doubtful",
			newSide(), newSide(noID, noTexts, noTokens), linked, likelySameCall},
		{"a common time alone is no evidence",
			newSide(), newSide(noID, noTexts, noTokens), unlinked, differentCalls},
	} {
		if got := compareReports(test.a, test.b, test.linked).verdict; got != test.want {
			t.Errorf("%s: verdict %d, want %d", test.rule, got, test.want)
		}
		if got := compareReports(test.b, test.a, test.linked).verdict; got != test.want {
			t.Errorf("%s, in the other order: verdict %d, want %d", test.rule, got, test.want)
		}
	}
}

func TestHowTwoTimesFit(t *testing.T) {
	for _, test := range []struct {
		rule string
		time change
		want timeFit
	}{
		{"the same times", during(0, 2000), simultaneous},
		{"a clock that is a little ahead", during(40, 2040), simultaneous},
		{"a report that ends early", during(100, 1000), contained},
		{"half in common", during(1000, 3000), overlapping},
		{"less than half in common", during(1100, 3100), disjoint},
		{"an instant at the end", during(2000, 2000), simultaneous},
		{"an arrival five seconds later", arrived(7000), nearby},
		{"a later arrival", arrived(7001), disjoint},
	} {
		if got := compareTimes(newSide(), newSide(test.time)); got != test.want {
			t.Errorf("%s: fit %d, want %d", test.rule, got, test.want)
		}
	}
}

func TestAShiftedReportAgreesInAllButItsTime(t *testing.T) {
	const hour = 3_600_000
	later := during(60_000, 62_000)
	for _, test := range []struct {
		rule  string
		other side
		want  bool
	}{
		{"a minute later", newSide(later), true},
		{"dated by its arrival", newSide(arrived(60_000)), true},
		{"more than an hour later", newSide(during(hour+1, hour+2001)), false},
		{"twice as long", newSide(during(60_000, 64_000)), false},
		{"another answer", newSide(later, otherAnswer), false},
		{"other token counts", newSide(later, otherTokens), false},
		{"no texts", newSide(later, noTexts), false},
	} {
		if got := isShifted(newSide(), test.other); got != test.want {
			t.Errorf("%s: shifted is %v, want %v", test.rule, got, test.want)
		}
	}
}

func TestWhichNamesMayBeOneModel(t *testing.T) {
	for _, test := range []struct {
		a, b string
		want bool
	}{
		{"gpt-4o", "", true},
		{"gpt-4o", "openai/GPT-4o", true},
		{"gpt-4o", "gpt-4o-2024-08-06", true},
		{"claude-3.5-sonnet-latest", "claude-3-5-sonnet@20240620", true},
		{"gpt-4o", "gpt-4o-mini", false},
		{"gpt-4", "gpt-4o", false},
		{"gpt-4", "gpt-4.1", false},
	} {
		if got := MaySameModel(test.a, test.b); got != test.want {
			t.Errorf("%q and %q: got %v, want %v", test.a, test.b, got, test.want)
		}
	}
}
