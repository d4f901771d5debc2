package story

import "strings"

// replay records the asides and the trials of a turn. Each aside has the turn's name as its agent.
func (w *world) replay(s *session, t *Trace) {
	for _, c := range t.Asides {
		path := "/v1/sessions/" + s.ids[0]
		want := object{"updated_at": w.get(path).text("updated_at")}
		w.post("/v1/calls:aside", object{
			"about": s.traceID(t), "call_id": c.ID, "agent": name(t), "model": experimentModel, "usage": openAIUsage(c),
		})
		w.fields(s, "session-after-aside", s.Key, w.get(path), want)
	}
	for _, c := range t.Trials {
		w.post("/v1/calls", object{
			"session_key": s.Key, "call_id": c.ID, "model": experimentModel, "environment": "experiment", "release": s.Release,
			"input": each(c.Input, openAIMessage), "output": c.Output.Text,
		})
	}
}

// readReplays checks that an aside counts until its user is erased, and that recall returns a trial only on request.
// The other ways out check that neither changes a trace.
func readReplays(w *world) {
	const path = "/v1/usage?environment=experiment&group_by=agent"
	counted := groupBy(w.get(path).list("rows"), member("group.agent"))
	others := groupBy(w.get(path+"&exclude_asides=true").list("rows"), member("group.agent"))
	for _, s := range w.in() {
		for _, t := range s.Traces {
			var want []row
			if t.Has(Replay) && (s.State != Erased || s.folded) {
				want = []row{{key: name(t), fields: object{"calls": len(t.Asides), "cost": Sum(t.Asides...).Cost}}}
			}
			w.rows(s, "asides", counted[name(t)], member("group.agent"), want)
			w.count(s, "usage[exclude_asides]", name(t), len(others[name(t)]), false)
			for _, c := range t.Trials {
				w.recallTrial(s, c.Output.Text, false)
				if !s.quarantined {
					w.recallTrial(s, c.Output.Text, true)
				}
			}
		}
	}
}

func (w *world) recallTrial(s *session, text string, requested bool) {
	block := w.post("/v1/recall", object{"q": text, "user": s.User, "include_experiments": requested}).text("text")
	w.count(s, "recall-trial", text, strings.Count(block, text), requested && s.State == Live)
}
