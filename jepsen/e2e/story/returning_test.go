package story

// This file adds users who come back after each event: to a conversation by each live way in, and to a LangGraph thread.

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A returner is a conversation that is sent again after each event, one turn longer. Each archival gives it another
// session, so it has its own checks.
type returner struct {
	*session
	way wayIn
	// sent has the encoded parts of its last report.
	sent map[string]bool
}

// returningConversations returns a copy of each conversation of a step, with ids that leave space for more turns.
func returningConversations(step Step) []Conversation {
	return each(step.Conversations, func(c Conversation) Conversation {
		offset := 7000 + 3*c.ID
		c.ID += offset
		c.Turns = each(c.Turns, func(t Turn) Turn {
			// A failed or cancelled RecordCall has no id, and another cluster cannot recognize its keyed digest after an import.
			hasNoID := func(f Feature) bool { return (f == Retry || f == Cancel) && strings.HasPrefix(c.Way, "record-") }
			return Turn{Features: slices.DeleteFunc(slices.Clone(t.Features), hasNoID), ID: t.ID + offset}
		})
		return c
	})
}

func (w *world) startReturners(step Step) {
	for _, c := range returningConversations(step) {
		way := waysIn[slices.IndexFunc(waysIn, func(way wayIn) bool { return way.name == c.Way })]
		r := &returner{session: &session{Session: NewSession(c, w.epoch), lacks: way.lacks}, way: way, sent: map[string]bool{}}
		if r.parts()[0].via != viaFile {
			w.returners = append(w.returners, r)
		}
	}
}

func (r *returner) parts() []part {
	parts := r.way.report(r.Session)
	for _, p := range parts {
		if p.via == viaIngestion { // the id of an event must not depend on the number of turns
			p.body["id"] = fmt.Sprintf("%.16x", sha256.Sum256([]byte(encode(p.body["body"]))))
		}
	}
	return parts
}

// comeBack sends the new turn of each returner, whose input has the history, and then the whole conversation again.
func (w *world) comeBack() {
	for _, r := range w.returners {
		if r.State == Erased {
			continue
		}
		c := r.Conversation
		c.Turns = append(c.Turns, Turn{ID: c.ID + len(c.Turns) + 1})
		r.Session = NewSession(c, w.epoch)
		if w.subjectErased && r.User == w.story.Subject {
			r.State = Erased // all its turns are dated before the erasure
		}
		w.acceptsErased = r.State == Erased
		w.deliver(slices.DeleteFunc(r.parts(), func(p part) bool { return r.sent[encode(p.body)] }), c.Has(Split))
		w.checkHistoryDate(r)
		w.deliver(disturb(r.parts(), c, w.story.Seed), false)
		w.acceptsErased = false
		for _, p := range r.parts() {
			r.sent[encode(p.body)] = true
		}
	}
	w.continueThreads()
}

// checkHistoryDate checks that Recall has the first answer, with its own time or none.
func (w *world) checkHistoryDate(r *returner) {
	if r.lacks.Has(Text) || w.quarantining {
		return
	}
	answer := r.Traces[0].Answer()
	marker := firstMarker(answer.Output.Text)
	items := groupBy(w.post("/v1/recall", object{"q": marker, "user": r.User}).list("items"), markerIn("text"))[marker]
	w.count(r.session, "returning-recall", r.Way, len(items), !r.Gone())
	for _, item := range items {
		got := object{"timestamp": cmp.Or(item.text("timestamp"), answer.End.Format(time.RFC3339Nano))}
		w.fields(r.session, "returning-recall", r.Way, got, object{"timestamp": answer.End})
	}
}

// readReturners checks that each call, tool invocation and span counts once, however often it was sent.
func readReturners(w *world) {
	totals := groupBy(w.get("/v1/usage?group_by=requested_model&group_by=day").list("rows"), member("group.requested_model"))
	table := each(slices.Collect(strings.Lines(w.command("export", "--table", "spans"))), decode)
	spans := groupBy(table, member("trace_id"))
	for _, r := range w.returners {
		w.rows(r.session, "returning-usage:"+r.Way, totals[r.Model], member("group.day"), dailyTotals(r.session, nil))
		for _, t := range r.Traces {
			cost := 0.0
			for id, copies := range groupBy(spans[traceID(t)], member("span_id")) {
				w.count(r.session, "returning-spans:"+r.Way, id, len(copies), !r.Gone())
				cost += copies[0].number("cost")
			}
			if len(spans[traceID(t)]) > 0 {
				w.fields(r.session, "returning-spans:"+r.Way, name(t), object{"cost": cost}, object{"cost": Sum(t.Calls...).Cost})
			}
		}
		r.arrived = true
	}
}

// postToReturners archives or restores the sessions of the returners, the threads and the regulars.
func (w *world) postToReturners(action string) {
	keys := slices.Concat(each(w.returners, func(r *returner) string { return r.Key }), each(Users, threadOf), w.regularKeys())
	for _, s := range w.pages("/v1/sessions?", "sessions") {
		isArchived := s.text("metadata.archive_id") != ""
		if slices.Contains(keys, s.text("metadata.session_key")) && isArchived == (action == "restore") {
			w.post("/v1/sessions/"+s.text("id")+"/"+action, object{})
		}
	}
}

func threadOf(user string) string { return fmt.Sprint("thread-", slices.Index(Users, user)) }

// continueThreads makes the requests of LangGraph's checkpointer for one run of each user: it reads the thread, and saves
// the next checkpoint.
func (w *world) continueThreads() {
	checkpointID := func(step int) string { return fmt.Sprintf("step-%02d", step) }
	for _, user := range Users {
		isErased := w.subjectErased && user == w.story.Subject
		var want []row
		for step := 1; step < w.steps && !isErased; step++ {
			want = append(want, row{key: checkpointID(step)})
		}
		thread := w.post("/v1/checkpoints/list", object{"thread": threadOf(user), "namespace": ""})
		w.rows(nil, "thread", thread.list("records"), member("checkpoint_id"), want)
		if isErased {
			continue
		}
		w.post("/v1/checkpoints", object{
			"thread": threadOf(user), "generation": thread.text("generation"), "session_metadata": object{"user_id": user},
			"records": []object{{"checkpoint_id": checkpointID(w.steps), "data": []byte(w.event)}},
		})
	}
}
