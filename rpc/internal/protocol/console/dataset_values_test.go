package console

import (
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestJSONShowsItsVisibleCharacters(t *testing.T) {
	for text, want := range map[string]string{
		`{"\u6771":"Gr\u00F6\u00dfe \ud83d\ude42"}`: `{"東":"Größe 🙂"}`,
		`[[1, "\u6771\u4e`:                          `[[1, "東\u4e`,
		`find({"a":"\u6771"})`:                      `find({"a":"東"})`,
		`"\u6771"`:                                  `"東"`,
		`["\\u6771\\\u6771"]`:                       `["\\u6771\\東"]`,
		`["\u0022\u005c\u0000\u202e\ud83d"]`:        `["\u0022\u005c\u0000\u202e\ud83d"]`,
		`"\u6771" means what?`:                      `"\u6771" means what?`,
	} {
		if got := readableJSON(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	if got := newFormatter().data(`["\u003cb\u003e"]`); !strings.Contains(string(got), "&lt;b&gt;") {
		t.Errorf("decoded markup is not escaped: %s", got)
	}
}

func TestAnInputIsNamedByItsQuestion(t *testing.T) {
	const call = `{"role":"assistant","content":[{"type":"tool_use","id":"1","name":"f","input":{}}]}`
	const result = `{"role":"user","content":[{"type":"tool_result","tool_use_id":"1","content":"55.0"}]}`
	b := new(console).newBuilder(&visit{zone: time.UTC}, wholeLimits)
	for value, want := range map[string]string{
		``:                                  "",
		`null`:                              "",
		`"2*3*4"`:                           "2*3*4",
		`12345678901234567890`:              "12345678901234567890",
		`["a","b"]`:                         `["a","b"]`,
		`{"messages":[]}`:                   `{"messages":[]}`,
		`{"type":"refund","id":7}`:          `{"type":"refund","id":7}`,
		`{"input":"a","context":"b"}`:       `{"input":"a","context":"b"}`,
		`{"context":"b","question":"q"}`:    "q",
		`[{"role":"system","content":"s"}]`: "s",
		`{"contents":[{"parts":[{"text":"q"}]}]}`:       "q",
		`{"messages":[{"type":"human","content":"q"}]}`: "q",

		`[{"role":"user","content":"q"},` + call + `,` + result + `]`: "q",
	} {
		if got := questionOf(value); got != want {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
		if asked := b.inputTurn(parseInput(value)).Asked; !strings.Contains(asked.Summary, want) {
			t.Errorf("%s: the item opens with %q, want %q", value, asked.Summary, want)
		}
	}
}

func TestTheChartOfAFindingIsFirstEvenForARareScore(t *testing.T) {
	scores := map[string]*pb.ScoreSummary{}
	for i, name := range strings.Fields("rare a b c d e f g") {
		scores[name] = &pb.ScoreSummary{Count: int64(i + 1), Mean: new(0.5)}
	}
	total := &pb.HealthPoint{Usage: &pb.UsageRow{Scores: scores}}
	h := &healthView{
		v: &visit{zone: time.UTC}, Period: &pb.PeriodRequest{}, HealthReport: &pb.HealthReport{Total: total, PreviousTotal: total},
		Changes: &pb.ListChangesResponse{Findings: []*pb.ChangeFinding{{Score: "rare"}}},
	}
	if charts := h.trends(); charts[0].Key != "score:rare" || charts[1].Key != "traces" {
		t.Errorf("the charts begin with %s and %s", charts[0].Key, charts[1].Key)
	}
}
