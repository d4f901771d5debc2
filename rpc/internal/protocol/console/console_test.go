package console

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestProse(t *testing.T) {
	for text, want := range map[string]string{
		"**a** `<b>`":                    "<strong>a</strong> <code>&lt;b&gt;</code>",
		"<rules>\nbe brief\n</rules>":    "&lt;rules&gt;<br>\nbe brief<br>\n&lt;/rules&gt;",
		"[a]: http://localhost/b":        "[a]: http://localhost/b",
		"[a](javascript:b)":              "<p>a (javascript:b)</p>",
		"[a](/ui/signout)":               "<p>a (/ui/signout)</p>",
		"![a](data:image/png;base64,AA)": "<p>Image: a (data:image/png;base64,AA)</p>",
		`![a](http://localhost/"b)`:      `<a href="http://localhost/&#34;b" rel="noopener noreferrer nofollow" target="_blank">Image: a`,
		"```go\nreturn \"<\"\n```":       `<span class="t-keyword">return</span> <span class="t-string">&#34;&lt;&#34;</span>`,
		"|a|\n|-:|\n|1|":                 `<td align="right">1</td>`,
		`{"<":["\"<",12345678901234567890]}`: `<span class="t-name">&#34;&lt;&#34;:</span> [` + "\n    " +
			`<span class="t-string">&#34;\&#34;&lt;&#34;</span>,` + "\n    " + `<span class="t-number">12345678901234567890</span>`,
		strings.Repeat("[", 5000) + strings.Repeat("]", 5000):                                     "<code>[[[",
		strings.Repeat("|a", 200) + "\n" + strings.Repeat("|-", 200) + strings.Repeat("\na", 200): `<div class="plain">|a`,
		strings.Repeat("> - ", 5000) + "a":                                                        `<div class="plain">&gt; -`,
		strings.Repeat("*<*", maxFormattedBytes):                                                  `<div class="plain">*&lt;*`,
	} {
		f := newFormatter()
		f.deadline = time.Now().Add(time.Hour)
		if got := string(f.prose(text)); !strings.Contains(got, want) {
			t.Errorf("%.60q: got %.400s, want %s", text, got, want)
		}
	}
}

func TestNumbers(t *testing.T) {
	got := []string{
		compact(9999), compact(12_340), compact(999_999), millis(999.6), millis(85), millis(119_600), share(0.001),
		cost(nil), cost(&pb.UsageRow{UnpricedCalls: 1}), cost(&pb.UsageRow{Cost: new(1234.5), UnpricedCalls: 1}), cost(&pb.UsageRow{Cost: new(1e-6)}),
	}
	want := []string{"9,999", "12.3k", "1M", "1.0 s", "85 ms", "2 min 0 s", "<1%", "–", "–", "≥ 1,234.50", "<0.0001"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestARecentTimeHasItsHourInANewYear(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	for days, want := range map[int]string{1: "Jan 3, 12:00", 5: "Dec 30, 12:00", 365: "Jan 4, 2026"} {
		at := now.AddDate(0, 0, -days)
		if got := at.Format(shortLayout(at, now)); got != want {
			t.Errorf("%d days ago: got %s, want %s", days, got, want)
		}
	}
}

func TestAPageHasALimitedNumberOfWarnings(t *testing.T) {
	v := &visit{}
	for i := range 2 * maxPageWarnings {
		v.warnings.add("", "again", count(i))
	}
	if got := v.Warnings(); len(got) != maxPageWarnings+1 || got[maxPageWarnings] != "Further warnings are not shown." {
		t.Errorf("got %q", got)
	}
}

func TestSnippetsCountCodePoints(t *testing.T) {
	got := splitSnippet("🙂é tide", []*pb.TextRange{{Start: 3, End: 7}, {Start: 7, End: 99}})
	if diff := cmp.Diff([]run{{"🙂é ", false}, {"tide", true}, {"", false}}, got); diff != "" {
		t.Error(diff)
	}
}

func TestChartStacksModelsByWeek(t *testing.T) {
	row := func(week, model string, calls int64) *pb.UsageRow {
		return &pb.UsageRow{Group: map[string]string{"week": week, "model": model}, Calls: calls}
	}
	u := &usageView{
		Metric: metricNamed("calls"), first: parsePeriod("2026-03-04"), last: parsePeriod("2026-03-16"),
		v: &visit{zone: time.UTC}, selected: &pb.UsageRequest{After: timestamppb.New(parsePeriod("2026-03-04"))},
		Breakdowns: []breakdown{{Rows: []breakdownRow{
			{figures: figures{UsageRow: row("", "a", 4)}, Name: "a"}, {figures: figures{UsageRow: row("", "", 2)}},
		}}},
	}
	got := u.chart("week", []*pb.UsageRow{row("2026-03-02", "a", 4), row("2026-03-02", "", 2), row("2026-03-16", "a", 7)})
	if len(got.Columns) != 3 || got.Ticks[0] != "8" || got.Columns[0].Link != "calls?after=2026-03-04&before=2026-03-09&experiments=1" {
		t.Fatalf("got %+v", got)
	}
	if diff := cmp.Diff([]block{{0, 0.5, 0.5}, {1, 0.25, 0.25}}, got.Columns[0].Blocks); diff != "" {
		t.Error(diff)
	}
}

func TestCookiesExpireAndKeepTheirPurpose(t *testing.T) {
	s := &signIn{cfg: Config{CookieKey: func() []byte { return make([]byte, 32) }}}
	roundTrip := func(name string, lifetime time.Duration) string {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, Path, nil)
		if err := s.seal(&visit{w: w, r: r}, name, "value", lifetime); err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Cookie", credentialCookie+"0="+w.Result().Cookies()[0].Value)
		return s.unseal(r, credentialCookie)
	}
	got := []string{roundTrip(credentialCookie, time.Hour), roundTrip(credentialCookie, -time.Hour), roundTrip(flowCookie, time.Hour)}
	if diff := cmp.Diff([]string{"value", "", ""}, got); diff != "" {
		t.Error(diff)
	}
}

func TestTimelineOverlapsCallsThatRanAtOnce(t *testing.T) {
	call := func(end int64, millis float64) *entry {
		return &entry{IsResponse: true, at: time.UnixMilli(end), Millis: millis}
	}
	steps := timeline([]*entry{call(1000, 1000), call(2000, 1000), call(4000, 4000)})
	if steps[1].Offset != 0.25 || steps[2].Offset != 0 || steps[2].Width != 1 {
		t.Errorf("got %+v", steps)
	}
}
