package changes

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A charge is what one application spent on one model at an instant.
type charge struct {
	at             int64
	service, model string
	cost           float64
}

func billOf(charges []charge) *Bill {
	each := func(from, to time.Time, visit func(charge)) {
		for _, c := range charges {
			if c.at >= from.UnixNano() && c.at < to.UnixNano() {
				visit(c)
			}
		}
	}
	return &Bill{
		OneIn: 1,
		ByHour: func(from, to time.Time) (map[int64]float64, error) {
			costs := map[int64]float64{}
			each(from, to, func(c charge) { costs[c.at-c.at%oneHour] += c.cost })
			return costs, nil
		},
		ByName: func(kind string, from, to time.Time) (map[string]float64, error) {
			costs := map[string]float64{}
			each(from, to, func(c charge) { costs[map[string]string{"service": c.service, "model": c.model}[kind]] += c.cost })
			return costs, nil
		},
	}
}

// spendingOrigin is hour 0 of these tests.
const spendingOrigin = 100 * oneDay

func atHour(hour float64) int64 { return spendingOrigin + int64(hour*float64(oneHour)) }

// spend returns a charge in the middle of each hour of [from, to).
func spend(from, to int, hourly float64, service, model string) (charges []charge) {
	for hour := from; hour < to; hour++ {
		charges = append(charges, charge{atHour(float64(hour) + 0.5), service, model, hourly})
	}
	return charges
}

// unnamed is spend without an application and a model.
func unnamed(from, to int, hourly float64) []charge { return spend(from, to, hourly, "", "") }

// steady costs 24 a day, from 40 days before hour 0 on.
func steady() []charge { return unnamed(-40*24, 40*24, 1) }

// spendingAt returns the faults of spending that a check lists beside some onsets, the present ones first.
func spendingAt(t testing.TB, p Periods, end int64, onsets ...*pb.ChangeFinding) []*pb.ChangeFinding {
	t.Helper()
	p.End = end
	p.Currency = "USD"
	reply := &pb.ListChangesResponse{Onsets: slices.Clone(onsets)}
	if err := p.addSpending(reply); err != nil {
		t.Fatal(err)
	}
	return slices.Concat(reply.Onsets[len(onsets):], reply.EndedOnsets)
}

// hoursOf returns the times of faults, such as "0-6" for one that has ended and "48-" for a present one.
func hoursOf(faults []*pb.ChangeFinding) string {
	var all []string
	hour := func(t *timestamppb.Timestamp) int64 { return (t.AsTime().UnixNano() - spendingOrigin) / oneHour }
	for _, f := range faults {
		text := fmt.Sprint(hour(f.Since), "-")
		if f.Until != nil {
			text += fmt.Sprint(hour(f.Until))
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

func TestEachRuleOfSpending(t *testing.T) {
	join := slices.Concat[[]charge]
	loop := unnamed(0, 6, 100)
	for _, c := range []struct {
		name    string
		charges []charge
		hour    float64
		want    string
	}{
		{"nothing recorded", nil, 6, ""},
		{"steady days", steady(), 6, ""},
		{"three times the dearest day", join(steady(), unnamed(0, 1, 48)), 1, ""},
		{"over three times", join(steady(), unnamed(0, 1, 49)), 1, "0-"},
		{"within an incomplete hour", join(steady(), loop), 0.6, "0-"},
		{"a rise that takes most of a day to count", join(steady(), unnamed(0, 24, 3)), 17, "0-"},
		{"the dearest day decides, not the mean", join(steady(), unnamed(-200, -199, 40), unnamed(0, 1, 100)), 1, ""},
		{"the fourteenth day before counts", join(steady(), unnamed(-359, -358, 40), unnamed(0, 1, 100)), 1, ""},
		{"the fifteenth does not", join(steady(), unnamed(-360, -359, 40), unnamed(0, 1, 100)), 1, "0-"},
		{"less than one unit more", join(unnamed(-400, 0, 0.001), unnamed(0, 1, 0.99)), 1, ""},
		{"one unit more than free calls", join(unnamed(-400, 0, 0), unnamed(0, 1, 1)), 1, "0-"},
		{"six earlier days", join(unnamed(-7*24+1, 0, 1), loop), 1, ""},
		{"seven earlier days", join(unnamed(-7*24, 0, 1), loop), 1, "0-"},
		{"days without traffic do not count", join(unnamed(-400, -8*24-23, 1), loop), 1, ""},
		{"a loop that is still in the last 24 hours", join(steady(), loop), 29.9, "0-"},
		{"a loop that has left them", join(steady(), loop), 30, "0-6"},
		{"an incomplete hour ends nothing", join(steady(), unnamed(0, 99, 2.05)), 48.1, "0-"},
		{"its own days are no baseline", join(steady(), unnamed(0, 999, 10)), 6 * 24, "0-"},
		{"nor do they bring its end forward", join(steady(), unnamed(0, 72, 10)), 90, "0-"},
		{"nor hide a smaller fault", join(steady(), loop, unnamed(72, 73, 60)), 73, "72- 0-6"},
		{"nor one 14 days later", join(steady(), loop, unnamed(336, 337, 60)), 337, "336-"},
		{"an ended fault is listed for a week", join(steady(), loop), 30 + 7*24, "0-6"},
		{"and no longer", join(steady(), loop), 31 + 7*24, ""},
		{"a week of it is the usual", join(steady(), unnamed(0, 999, 10)), 7*24 + 1, ""},
		{"and the baseline of the next", join(steady(), unnamed(0, 999, 10), unnamed(200, 201, 900)), 201, "200-"},
	} {
		if got := hoursOf(spendingAt(t, Periods{Bill: billOf(c.charges)}, atHour(c.hour))); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// Each change of the list is a message, so it must never change back.
func TestSpendingChangesTheListOnlyAtItsStartAndEnd(t *testing.T) {
	for name, c := range map[string]struct {
		extra []charge
		want  []string
	}{
		"a loop":         {unnamed(0, 6, 100), []string{"", "0-", "0-6", ""}},
		"a lasting rise": {unnamed(0, 999, 10), []string{"", "0-", ""}},
		"an echo":        {slices.Concat(unnamed(0, 1, 5), unnamed(1, 2, 46), unnamed(25, 26, 40)), []string{"", "0-", "0-2", ""}},
	} {
		p := Periods{Bill: billOf(slices.Concat(steady(), c.extra))}
		var got []string
		for hour := -1.3; hour < 25*24; hour += 0.9 {
			got = append(got, hoursOf(spendingAt(t, p, atHour(hour))))
		}
		if got = slices.Compact(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestSpendingNamesWhatHasMostOfTheRise(t *testing.T) {
	join := slices.Concat[[]charge]
	usual := func(service, model string) []charge { return spend(-400, 99, 1, service, model) }
	loop := func(service, model string) []charge { return spend(0, 6, 100, service, model) }
	for _, c := range []struct {
		charges []charge
		want    string
	}{
		{join(usual("shop", "a"), loop("shop", "a")), ", with the application shop"},
		{join(usual("shop", "a"), usual("blog", "a"), loop("blog", "a")), ", with the application blog"},
		{join(usual("shop", "a"), usual("shop", "b"), loop("shop", "b")), ", with the model b"},
		{join(usual("", "a"), loop("", "a")), ", with the model a"},
		{join(usual("shop", "a"), loop("shop", "a"), loop("blog", "b"), loop("wiki", "c")), ""},
	} {
		got := spendingAt(t, Periods{Bill: billOf(c.charges)}, atHour(6))
		if len(got) != 1 || got[0].Title != "Higher spending"+c.want {
			t.Errorf("got %v, want the title to end in %q", got, c.want)
		}
	}
}

func TestSpendingIsPutIntoWords(t *testing.T) {
	p := Periods{Bill: billOf(slices.Concat(steady(), unnamed(0, 6, 100)))}
	for hour, want := range map[float64]string{
		2: "Since about 1970-04-11 00:00 UTC: 202.00 USD within 24 hours, against 24.00 USD on the dearest of 14 earlier days.",
		40: "From about 1970-04-11 00:00 UTC to 1970-04-11 06:00 UTC: 624.00 USD within 24 hours, " +
			"against 24.00 USD on the dearest of 14 earlier days. After it ended: 24.00 USD in 24 hours.",
	} {
		if got := spendingAt(t, p, atHour(hour)); len(got) != 1 || got[0].Detail != want {
			t.Errorf("got %v, want %s", got, want)
		}
	}
}

func TestAFaultOfCostThatExplainsTheRiseIsListedAlone(t *testing.T) {
	// Each hour had one trace that cost 1. For 20 hours, each costs 10.
	var dearer []*Trace
	for _, c := range unnamed(0, 20, 10) {
		dearer = append(dearer, &Trace{Start: c.at, Cost: c.cost, HasCost: true})
	}
	runaway := &Trace{Start: atHour(9.5), Cost: 500, HasCost: true}
	onset := func(measure string, until *timestamppb.Timestamp) *pb.ChangeFinding {
		since := timestamppb.New(time.Unix(0, atHour(0)))
		return &pb.ChangeFinding{Measure: measure, Since: since, Until: until, Baseline: &pb.TraceMeasure{Traces: 100, Value: 100}}
	}
	for name, c := range map[string]struct {
		traces []*Trace
		oneIn  float64
		extra  []charge
		onset  *pb.ChangeFinding
		want   string
	}{
		"explained":                {dearer, 1, nil, onset(cost, nil), ""},
		"in a sample":              {dearer[:5], 4, nil, onset(cost, nil), ""},
		"another measure":          {dearer, 1, nil, onset(latency, nil), "0-"},
		"it ended early":           {dearer, 1, nil, onset(cost, timestamppb.New(time.Unix(0, atHour(2)))), "0-"},
		"an experiment adds more":  {dearer, 1, unnamed(9, 10, 500), onset(cost, nil), "0-"},
		"a runaway trace adds too": {append(slices.Clip(dearer), runaway), 1, unnamed(9, 10, 500), onset(cost, nil), "0-"},
	} {
		p := Periods{Traces: c.traces, Bill: billOf(slices.Concat(steady(), unnamed(0, 20, 9), c.extra))}
		p.Bill.OneIn = c.oneIn
		if got := hoursOf(spendingAt(t, p, atHour(20), c.onset)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestAnUnreadBillIsAnError(t *testing.T) {
	failure := errors.New("unreadable")
	p := Periods{End: atHour(6), Bill: billOf(slices.Concat(steady(), unnamed(0, 6, 100)))}
	p.Bill.ByName = func(string, time.Time, time.Time) (map[string]float64, error) { return nil, failure }
	if err := p.addSpending(&pb.ListChangesResponse{}); !errors.Is(err, failure) {
		t.Errorf("got %v, want %v", err, failure)
	}
}
