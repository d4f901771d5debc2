//go:build linux

package operations

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/e2e/story"
)

func second(n int64) time.Time { return time.Unix(1000+n, 0) }

// nginxLine is an export over HTTP in attemptFormat.
func nginxLine(began, ended int64, node string) string {
	return fmt.Sprintf("%d.000 %d.000 499 /graph/v1/traces %s\n", second(ended).Unix(), ended-began, node)
}

func TestOnlyAnExportInFlightOnTheSilentNodeIsExcused(t *testing.T) {
	onsets := []onset{{node: "n1", from: second(12), to: second(13)}}
	for name, c := range map[string]struct {
		log, sender        string
		acknowledged, want bool
	}{
		"open at the onset":       {log: nginxLine(11, 20, "n1"), sender: "otlp-http", want: true},
		"on another node":         {log: nginxLine(11, 20, "n2"), sender: "otlp-http"},
		"on no node":              {log: nginxLine(11, 20, "-"), sender: "otlp-http"},
		"sent after the onset":    {log: nginxLine(14, 20, "n1"), sender: "otlp-http"},
		"refused before":          {log: nginxLine(10, 11, "n1") + nginxLine(14, 20, "n1"), sender: "otlp-http"},
		"of an earlier export":    {log: nginxLine(5, 15, "n1"), sender: "otlp-http"},
		"of another sender":       {log: nginxLine(11, 20, "n1"), sender: "otlp-grpc"},
		"acknowledged, then lost": {log: nginxLine(11, 20, "n1"), sender: "otlp-http", acknowledged: true},
	} {
		a := &audit{attempts: parseAttempts(t, c.log)}
		loss := delivery{sender: c.sender, Began: second(10), Ended: second(20), Acknowledged: c.acknowledged}
		if got := a.wasInFlight(loss, onsets); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestAuditExplainsEveryMissingCall(t *testing.T) {
	calls := []*story.Call{{Completion: 1}, {Completion: 2}, {Completion: 3}, {Completion: 4}}
	session := &story.Session{Key: "chat", Traces: []*story.Trace{{Calls: calls}}}
	session.Way = "otlp-http"
	failed := &delivery{sender: "otlp-http", Began: second(10), Ended: second(20), Warnings: []string{"read timed out"}}
	a := &audit{
		traffic: &traffic{
			sessions: map[string]*sentSession{"chat": {Session: session, given: second(1)}},
			deliveries: map[callID]*delivery{
				{"chat", 1}: {sender: "otlp-http", Began: second(2), Ended: second(3), Acknowledged: true},
				{"chat", 2}: failed,
				{"chat", 3}: failed,
			},
		},
		phases:   phases{{name: "calm", began: second(0)}, {name: "burst", began: second(15)}},
		attempts: parseAttempts(t, nginxLine(11, 20, "n1")),
		missing:  map[callID]bool{{"chat", 3}: true, {"chat", 4}: true},
	}
	losses := a.losses()
	if len(losses) != 2 {
		t.Fatalf("got %v, want two losses", losses)
	}
	for _, part := range []string{`1.0 s into "calm"`, "queue dropped it", "[chat/4]"} {
		wantPart(t, a.explain(losses[0]), part)
	}
	for _, part := range []string{"gave up after 10.0 s", `5.0 s into "burst"`, "read timed out", "node n1, status 499", "[chat/3]"} {
		wantPart(t, a.explain(losses[1]), part)
	}
	table := strings.Join(strings.Fields(a.String()), " ")
	wantPart(t, table, "burst 2 1 50.00 % 0.00 % 0.0 s 10.0 s")
	wantPart(t, table, "all 4 2 50.00 % 25.00 %")
}
