//test:norace-file

package apitest

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// spend moves the clock by some hours. In each, one of 40 users makes a call of the application shop for 0.125 USD, and
// a call is made for each edit.
func (a *alertRig) spend(hours int, edits ...obj) {
	var calls []obj
	for range hours {
		at := a.clock().Add(time.Minute)
		a.now.Add(int64(time.Hour))
		for _, edit := range append([]obj{{}}, edits...) {
			a.calls++
			call := obj{
				"session_key": fmt.Sprint("s", a.calls), "session_metadata": obj{"user": fmt.Sprint("user", a.calls%40)},
				"model": "gpt-4o", "input": "q", "output": "a", "start_time": at, "end_time": at,
				"service": "shop", "environment": "production", "usage": tokensFor(0.125),
			}
			for name, value := range edit {
				call[name] = value
			}
			calls = append(calls, call)
		}
	}
	a.browser().call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200).without(`"error"`)
}

// tokensFor returns the usage for which gpt-4o costs an amount.
func tokensFor(dollars float64) obj { return obj{"prompt_tokens": int(dollars / 2.5 * 1e6)} }

// startSpending returns a rig whose clock is 20 minutes past an hour, with 13 days that cost 3 USD each.
func startSpending(t *testing.T) *alertRig {
	a := startAlerts(t)
	a.now.Store(a.clock().Truncate(time.Hour).Add(20 * time.Minute).UnixNano())
	a.spend(13 * 24)
	a.wantTold()
	return a
}

func TestARunawayUserGetsOneFiringAndOneResolvedMessage(t *testing.T) {
	t.Parallel()
	a := startSpending(t)
	since := a.clock().Format("2006-01-02 15") + ":00 UTC"
	loop := obj{"service": "agent", "session_metadata": obj{"user": "runaway"}, "usage": tokensFor(14.875)}
	a.spend(1, loop)
	a.wantTold("firing Higher spending, with the application agent. Since about " + since +
		": 15.00 USD within 24 hours, against 3.00 USD on the dearest of 13 earlier days.")
	for range 5 {
		a.spend(1, loop)
		a.wantTold()
	}
	if got := a.metric("memory_graph_alerts_open", "measure", "spending"); got != 1 {
		t.Errorf("the gauge is %v, want 1", got)
	}
	a.browser().call("GET /v1/alerts", "").want(200, `"firing"`, "with the application agent").without("runaway")
	a.wantHealthToLeadTo("runaway")
	for range 4 {
		a.spend(5)
		a.wantTold()
	}
	a.spend(4)
	a.wantTold("resolved Resolved: Higher spending, with the application agent. From about " + since)
	for range 8 {
		a.spend(24)
		a.wantTold()
	}
}

// wantHealthToLeadTo follows Health's link to the users by cost, and wants a user first.
func (a *alertRig) wantHealthToLeadTo(user string) {
	a.t.Helper()
	health := a.browser().call("GET /ui/t/default/health?before="+a.clock().Format(time.RFC3339), "").want(200, "Higher spending")
	link := regexp.MustCompile(`href="([^"]*)">Open the users by cost`).FindStringSubmatch(health.text)
	if link == nil {
		a.t.Fatalf("Health has no link to the users: %s", health.text)
	}
	users := a.browser().call("GET /ui/t/default/"+html.UnescapeString(link[1]), "").want(200, "By user").without("ignored:")
	if _, rows, _ := strings.Cut(users.text, "data-item>"); !strings.HasPrefix(rows, user+"<") {
		a.t.Errorf("got %.200s, want the user %s first", rows, user)
	}
}

func TestExperimentsAndExtractionCountAsSpending(t *testing.T) {
	t.Parallel()
	billed := map[string]string{"an experiment": "Not stated", "extraction": "tester"}
	for name, edit := range map[string]obj{"an experiment": {"environment": "experiment"}, "extraction": {"service": stored.ExtractionService}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startSpending(t)
			edit["usage"] = tokensFor(15)
			edit["session_metadata"] = obj{"user": "tester"}
			a.spend(1, edit)
			a.wantTold("firing Higher spending, with the application ")
			a.wantHealthToLeadTo(billed[name])
		})
	}
}

func TestARiseOfCostAndSpendingIsOneAlert(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		dollars float64
		first   string
	}{"cost is found first": {0.5, "firing Higher cost"}, "spending is found first": {10, "firing Higher spending"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startSpending(t)
			dear := obj{"usage": tokensFor(c.dollars)}
			if c.dollars < 1 {
				a.spend(2, dear, dear, dear, dear, dear)
			} else {
				a.spend(1, dear)
			}
			a.wantTold(c.first)
			for range 3 {
				a.spend(9, dear, dear, dear, dear, dear)
				a.wantTold()
			}
			a.spend(48)
			a.wantTold("resolved Resolved: Higher cost")
			a.spend(48)
			a.wantTold()
		})
	}
}
