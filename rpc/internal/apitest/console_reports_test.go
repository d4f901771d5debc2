//test:norace-file

package apitest

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// startNow starts a server whose clock begins an hour ago, within the console's default periods.
func startNow(t *testing.T) *rig {
	t.Helper()
	log := fixture.NewLog(t)
	log.Stamp = time.Now().Add(-time.Hour).UnixNano()
	return startOn(t, log)
}

// spendAs records a call of a user that shows a text, and whose cost follows its tokens.
func (r *rig) spendAs(user, text string, tokens int, edits obj) {
	r.t.Helper()
	call := obj{
		"session_key": text, "session_metadata": obj{"user": user}, "model": "gpt-4o", "input": "crack " + text, "output": text,
		"usage": obj{"prompt_tokens": tokens, "completion_tokens": 1},
	}
	maps.Copy(call, edits)
	r.record(call)
}

func TestConsolePrintsEachWarningOfItsRepliesOnce(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	w.spendAs("ada", "walnut", 10, obj{"service_tier": "rush"})
	for _, page := range []string{"usage", "cache", "health", "calls?group_by=model", "prompts"} {
		warnings := w.page(page).matches(`<p class="alert warn">([^<]*service tier[^<]*)`)
		if len(warnings) != 1 {
			t.Errorf("%s has the warnings %q, want one about the tier", page, warnings)
		}
	}
	w.page("sessions").without("service tier")
}

func TestConsoleUsageCountsExperimentsAndTheOtherPagesSayThatTheyDoNot(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	w.spendAs("ada", "walnut", 10, nil)
	w.spendAs("ada", "almond", 10, obj{"environment": "experiment"})
	const note = "Experiments are left out"
	for _, page := range []string{"usage", "cache"} {
		report := w.page(page, ">2</a>").without(note)
		w.page(report.matches(`Model calls</dt><dd><a [^>]*href="([^"]*)">2<`)[0]).without(note).wantNuts("walnut almond")
		w.page(report.matches(`<a href="(calls[^"]*)"`)[0], note).wantNuts("walnut") // in the navigation
	}
	for _, page := range []string{"health", "traces", "sessions", "scores"} {
		w.page(page, note)
	}
}

func TestConsoleReportsHaveTheSameDays(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	for nut, age := range map[string]time.Duration{"walnut": 168*time.Hour + 5*time.Minute, "almond": 168*time.Hour - 20*time.Minute} {
		at := time.Now().Add(-age)
		w.spendAs("ada", nut, 10, obj{"start_time": at, "end_time": at})
	}
	w.page("health?days=7").wantNuts("almond")
	for _, page := range []string{"usage?days=7", "cache?days=7"} {
		w.page(w.page(page).matches(`Model calls</dt><dd><a [^>]*href="([^"]*)">1<`)[0]).wantNuts("almond")
	}
}

func TestConsoleRanksUsersByCostAndLinksToEach(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		users    []string
		isMasked bool
	}{
		"plain":  {users: []string{"ada", "bob", "bob "}},
		"masked": {users: []string{"ada@example.com", "bob@example.com", "eve@example.com"}, isMasked: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startNow(t)
			if c.isMasked {
				r.redact()
			}
			for i, nut := range consoleNuts {
				r.spendAs(c.users[i], nut, 1000*(i+1), nil)
			}
			r.spendAs(c.users[0], "cheap", 1, nil)
			w := r.browser()
			for _, page := range []string{"usage", "calls?group_by=user&order_by=cost"} {
				table := w.page(page)
				table.text = table.matches(`(?s)<th>By user(.*?)</table>`)[0]
				links := table.matches(`class="row" href="([^"]*)"`)
				if len(links) != len(consoleNuts) {
					t.Fatalf("%s has the users %q", page, links)
				}
				for i, nut := range slices.Backward(consoleNuts) {
					_, query, _ := strings.Cut(links[len(links)-1-i], "?")
					for _, list := range []string{"sessions?", "calls?", "traces?", "search?q=crack&"} {
						w.page(list + query).without("ignored: ").wantNuts(nut)
					}
					w.page("usage?"+query, "By user").without("No calls")
				}
			}
		})
	}
}

func TestConsoleListsNameTheUserAndKeepTheFilters(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	w.spendAs("ada", "walnut", 10, nil)
	w.spendAs("bob", "almond", 10, nil)
	for _, page := range []string{"sessions?user=ada+", "search?q=crack&user=+ada"} {
		list := w.page(page, "user <bdi>ada</bdi>")
		list.wantNuts("walnut")
		session := w.page(list.matches(`class="row"[^>]* href="([^"]*)"`)[0], "Timeline", `<a href="calls?user=ada"`)
		for _, view := range []webReply{session, w.page(session.matches(`href="([^"]*)">Graph<`)[0])} {
			w.page(view.matches(`"Breadcrumb"><a href="([^"]*)"`)[0], "<h1>Sessions").wantNuts("walnut")
		}
	}
}

func TestConsoleShowsTheFormForAPeriodThatEndsBeforeItBegins(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	for page := range strings.FieldsSeq("usage cache health sessions traces graph calls tool-calls scores search") {
		for _, to := range []string{"2018-01-01", "2018-01-04"} {
			w.call(fmt.Sprintf("GET /ui/%s?from=2018-01-05&to=%s&user=ada", page, to), "").
				want(400, "From is later than To", `action="`+page+`"`, `name="from" value="2018-01-05"`, `name="user" value="ada"`)
		}
	}
	w.call("GET /ui/calls?after=1d&before=2d", "").want(400, "After is later than Before")
	w.call("GET /ui/health?from=2200-01-01", "").want(400, "begins in the future", `id="filters"`)
}

func TestConsoleAddressWithTimesSelectsTheSameInAnotherZone(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	w.spendAs("ada", "walnut", 10, obj{"start_time": "2018-12-30T23:30:00Z", "end_time": "2018-12-30T23:30:01Z"})
	open := func(address, zone string) webReply {
		return w.call("GET "+address, "", "Cookie", "memory_graph_zone="+zone).want(200)
	}
	const address, chip = "/ui/search?q=crack&to=2018-12-30", "time zone <b>"
	open(address, "Europe/Berlin").wantNuts("")
	shared := open(address, "UTC").without(chip).Request.URL.RequestURI()
	open(shared, "Europe/Berlin").want(200, chip).wantNuts("walnut")
	if got := open("/ui/search?q=crack&to=", "UTC").Request.URL.RawQuery; got != "q=crack&to=" {
		t.Errorf("an address without times became %s", got)
	}
}

func TestConsoleKeepsThePeriodFromReportToReport(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	const links = `<a href="((?:health|usage|cache|traces)[^"]*)"[^>]*><svg`
	for _, page := range []string{"health", "usage", "cache"} {
		w.page(page+"?days=90", `aria-current="true">90 days`).wantMatches(links, "health?days=90", "usage?days=90", "cache?days=90", "traces")
	}
	w.page("usage?days=all").wantMatches(links, "health", "usage?days=all", "cache?days=all", "traces")
	w.page("traces?days=90").wantMatches(links, "health", "usage", "cache", "traces")
	w.call("GET /ui/usage?days=x", "").want(400).wantMatches(links, "health", "usage", "cache", "traces")
}

func TestConsoleRanksTheDearestModelFirst(t *testing.T) {
	t.Parallel()
	w := startNow(t).browser()
	w.spendAs("ada", "walnut", 1000, nil)
	w.spendAs("ada", "almond", 2000, obj{"model": "gpt-4o-mini"})
	w.page("usage").wantMatches(`data-item>(gpt[^<]*)`, "gpt-4o", "gpt-4o-mini")
	w.page("usage?metric=tokens").wantMatches(`data-item>(gpt[^<]*)`, "gpt-4o-mini", "gpt-4o")
}

func TestConsoleNamesTheUserOfEachRow(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordOn("2018-11-10", "m", "pecan")
	w.record(obj{"input": "anonymous", "output": "a"})
	for _, page := range []string{"traces", "calls", "tool-calls"} {
		w.page(page).wantMatches(`user <bdi>([^<]*)`, "ada")
	}
}

func TestConsoleHasNoFirstRunGuideAfterARestart(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"input": "q", "output": "a"})
	startOn(t, r.log).browser().page("senders", "since the last start", "<summary><b>Connect another").without("Nothing has arrived")
}
