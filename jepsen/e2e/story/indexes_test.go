package story

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// readSessionsByCost checks that the ranked list has the sessions of the list by time, sorted by their cost.
func readSessionsByCost(w *world) {
	want := w.pages("/v1/session-summaries?", "sessions")
	slices.SortFunc(want, func(a, b object) int { return cmp.Compare(b.number("usage.cost"), a.number("usage.cost")) })
	outline := func(sessions []object) object {
		return object{
			"ids":   fmt.Sprint(slices.Sorted(slices.Values(each(sessions, member("id"))))),
			"costs": fmt.Sprint(each(sessions, func(s object) float64 { return s.number("usage.cost") })),
		}
	}
	w.fields(nil, "sessions-by-cost", "the list", outline(w.pages("/v1/session-summaries?order_by=cost", "sessions")), outline(want))
}

// readScoreSources checks that the index counts what the graph has for the single sessions.
func readScoreSources(w *world) {
	const path = "/v1/score-sources?name=helpful&below=2&limit=1000"
	add := func(counts, reply object) object {
		counts["answers"] = counts.number("answers") + reply.number("low_responses")
		for _, source := range reply.list("sources") {
			counts["uses"] = counts.number("uses") + source.number("low")
		}
		return counts
	}
	want := object{"answers": 0.0, "uses": 0.0}
	for _, s := range w.pages("/v1/session-summaries?score=helpful%3C2", "sessions") {
		add(want, w.get(path+"&session_id="+s.text("id")))
	}
	for _, clock := range []string{"score", "call"} {
		w.fields(nil, "score-sources", clock, add(object{"uses": 0.0}, w.get(path+"&time_of="+clock)), want)
	}
}

// helpfulThreshold is defined with the survey. It differs from the default.
const helpfulThreshold = 0.8

// readScoreFilters checks the traces that lack a score, and those that its definition calls bad.
func readScoreFilters(w *world) {
	isUnscored := func(t *Trace) bool { return !t.Has(Score) }
	filters := map[string]func(*Trace) bool{"helpful=": isUnscored, "helpful=&with_total=true": isUnscored}
	if w.surveyExpired {
		filters["helpful=@bad"] = func(t *Trace) bool { return t.Has(Score) && scoreValue(t) < helpfulThreshold }
	}
	for _, query := range slices.Sorted(maps.Keys(filters)) {
		got := traceList.byOwner(w, w.pages(traceList.path+"score="+query, traceList.member))
		for _, s := range w.in() {
			var want []row
			for _, t := range s.Traces {
				if !s.Gone() && filters[query](t) {
					want = append(want, row{key: s.traceID(t)})
				}
			}
			w.rows(s, "traces["+query+"]", got[s], traceList.key, want)
		}
	}
}

// readSubjects checks that the dry run of an erasure, which uses the subject index, has the sessions that a scan of all
// sessions finds.
func readSubjects(w *world) {
	sessions := w.pages("/v1/sessions?", "sessions")
	for _, user := range Users {
		status, reply := w.request("POST", "/v1/erasure-preview", encode(object{"erasure": object{"user": user}}))
		if status != http.StatusOK && status != http.StatusNotFound {
			w.fail(nil, "subject-index", "refused", reply)
		}
		found := map[string]int{}
		for _, r := range decode(reply).list("records") {
			if r.text("action") != "review" { // users say the same words, so the sessions of others may be listed
				found[r.text("id")]++
			}
		}
		for _, s := range sessions {
			if named := cmp.Or(s.text("metadata.user_id"), s.text("metadata.user")); slices.Contains(Users, named) {
				w.count(nil, "subject-index", s.text("id"), found[s.text("id")], named == user)
			}
		}
	}
}
