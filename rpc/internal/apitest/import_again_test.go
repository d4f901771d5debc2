//test:norace-file

package apitest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// A deskChat has a turn every minute. Every second answer is "OK", and each has 100 input and 5 output tokens.
type deskChat struct {
	chatRig
	id, user, model string
	zone            *time.Location
}

func (c deskChat) turn(n int) (question, answer string, at time.Time) {
	answer = []string{"OK", fmt.Sprint("Answer ", n)}[n%2]
	return fmt.Sprint("Question ", n), answer, time.Date(2025, 3, 1, 12, n, 0, 0, c.zone)
}

// record records a turn live, with retrieved text in its prompt.
func (c deskChat) record(n int) {
	question, answer, at := c.turn(n)
	c.recordJSON(fmt.Sprintf(`{"session_key":%q,"session_metadata":{"user_id":%q},"model":%q,"input":"Context. %s","output":%q,
		"start_time":%q,"usage":{"prompt_tokens":100,"completion_tokens":5}}`,
		c.id, c.user, c.model, question, answer, at.Add(-time.Second).Format(time.RFC3339)))
}

// load imports the turns from first to before end, in the way that some words describe, and returns the reports.
func (c deskChat) load(first, end int, way string) string {
	has := func(word string) bool { return strings.Contains(way, word) }
	file := "conversation_id,user_id,question,answer,created_at,model,prompt_tokens,reply_tokens\n"
	for n := first; n < end; n++ {
		question, answer, at := c.turn(n)
		stamp := at.Format(time.DateTime)
		switch {
		case has("undated"):
			stamp = ""
		case has("offset"):
			stamp = at.Format(time.RFC3339)
		case has("later"):
			stamp = at.Add(time.Hour).Format(time.DateTime)
		}
		file += fmt.Sprintf("%s,%s,%s,%s,%s,%s,100,5\n", c.id, c.user, question, answer, stamp, c.model)
	}
	o := importer.Options{AsCalls: has("calls"), Strict: has("strict")}
	if has("zone") {
		o.Timezone = c.zone
	}
	if has("column") {
		o.Meanings = []string{"reply_tokens=completion_tokens"}
	}
	_, reports := c.importChats(file, o)
	return reports
}

func (c deskChat) counts() (calls, outputTokens int) {
	req := &pb.UsageRequest{User: c.user, Model: &c.model}
	total := must[*pb.UsageResponse](c.t)(graphgrpc.NewUsageServiceClient(c.conn).Usage(c.ctx(), req)).Total
	return int(total.GetCalls()), int(total.GetCompletionTokens())
}

const (
	twoVersions = "beside another version"
	notStored   = "were not stored"
)

func TestImportAgain(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	tests := []struct {
		first, second string
		calls, tokens int
		report        string
		needsID       bool
	}{
		{"", "column strict", 3, 15, "", false},
		{"column", "", 3, 15, "", true},
		{"", "zone", 3, 0, notStored, false},
		{"", "zone column strict", 3, 15, notStored, false},
		{"column", "later column strict", 6, 30, twoVersions, true},
		{"calls", "calls column strict", 3, 15, "", false},
		{"calls column", "calls", 3, 15, "", true},
		{"calls undated", "calls undated column", 3, 15, "", true},
		{"calls undated", "calls column", 3, 15, notStored, true},
		{"calls", "calls zone", 3, 0, notStored, false},
		{"calls", "calls zone column strict", 3, 15, notStored, false},
		{"calls", "calls zone later", 6, 0, twoVersions, true},
		{"calls", "calls zone offset", 6, 0, twoVersions, true},
		{"calls zone", "calls", 6, 0, twoVersions, true},
		{"calls", "", 3, 0, "", false},
		{"calls", "zone column strict", 3, 15, notStored, false},
		{"live", "calls zone", 3, 15, "", true},
		{"live", "calls undated", 3, 15, "", true},
		{"live", "zone", 3, 15, "", true},
		{"live", "calls", 6, 15, twoVersions, true},
	}
	for i, tt := range tests {
		for _, id := range []string{fmt.Sprint("desk-", i), fmt.Sprint(i + 1), ""} {
			if id == "" && tt.needsID {
				continue
			}
			c := deskChat{r, id, fmt.Sprint("user-", i, "-", id), "small", time.FixedZone("", -5*3600)}
			if tt.first == "live" {
				for n := range 3 {
					c.record(n)
				}
			} else {
				c.load(0, 3, tt.first)
			}
			reports := c.load(0, 3, tt.second)
			c.load(0, 3, tt.second)
			if calls, tokens := c.counts(); calls != tt.calls || tokens != tt.tokens {
				t.Errorf("%+v with the id %q: got %d calls and %d tokens", tt, id, calls, tokens)
			}
			for _, report := range []string{twoVersions, notStored, "skipped:"} {
				if strings.Contains(reports, report) != (report == tt.report) {
					t.Errorf("%+v with the id %q: got the reports %q", tt, id, reports)
				}
			}
		}
	}
}

func TestImportAgainUsesALiveCallOnce(t *testing.T) {
	t.Parallel()
	c := deskChat{chatRig{startNodes(t, 1)[0]}, "desk", "ada", "small", time.UTC}
	c.record(2)
	c.load(0, 1, "calls") // an "OK" to another question, two minutes earlier
	if calls, _ := c.counts(); calls != 2 {
		t.Errorf("got %d calls, want 2", calls)
	}
	c.load(2, 3, "calls")
	const repeated = "conversation_id,question,answer,created_at,model\ndesk,Question 2,OK,2025-03-01T12:02:10Z,small\n"
	c.importChats(repeated, importer.Options{AsCalls: true})
	reports := c.load(0, 4, "")
	if calls, _ := c.counts(); calls != 5 || strings.Contains(reports, "skipped:") {
		t.Errorf("got %d calls and %q, want the 4 of the file and the repeated answer", calls, reports)
	}
}

// Two models give equal answers at equal times. An import may leave out an answer only with a problem, and may add a second
// copy only with a note.
func TestImportAgainInRandomWays(t *testing.T) {
	t.Parallel()
	const turns = 5
	r := chatRig{startNodes(t, 1)[0]}
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(values ...string) string { return values[random.IntN(len(values))] }
		zone := time.FixedZone("", []int{0, 9 * 3600, -5 * 3600, 19800}[random.IntN(4)])
		c := deskChat{r, fmt.Sprint(pick("desk-", "1"), seed), fmt.Sprint("user-", seed), "small", zone}
		accepted := map[string]map[int]bool{"small": {}, "large": {}}
		for _, n := range random.Perm(turns)[:random.IntN(2)*random.IntN(turns+1)] {
			c.record(n)
			accepted[c.model][n] = true
		}
		history := fmt.Sprintf("seed %d, id %s, live %v\n", seed, c.id, accepted[c.model])
		copies := map[string]int{}
		for step := range 6 {
			c.model = pick("small", "small", "large")
			way := pick("calls ", "calls ", "") + pick("zone ", "") + pick("column", "")
			end := 1 + random.IntN(turns)
			reports := c.load(0, end, way)
			history += fmt.Sprintf("> %d turns of %s, %s\n%s", end, c.model, cmp.Or(way, "plain"), reports)
			if !strings.Contains(reports, "skipped:") {
				for n := range end {
					accepted[c.model][n] = true
				}
			}
			if later := 100 + step; random.IntN(4) == 0 {
				c.record(later)
				accepted[c.model][later] = true
			}
			calls, _ := c.counts()
			extra := calls - len(accepted[c.model])
			if extra < 0 || extra > copies[c.model] && !strings.Contains(reports, "both count") {
				t.Errorf("got %d calls for %d answers: %s", calls, len(accepted[c.model]), history)
				break
			}
			copies[c.model] = extra
		}
	}
}
