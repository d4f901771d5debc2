package story

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"
)

// world is one run of a story: the server, the model, and the differences between them.
type world struct {
	*server
	judge
	story    Story
	epoch    time.Time
	steps    int
	sessions []*session
	// returners are not among the sessions.
	returners []*returner
	// owners finds a session by its model, its markers and the server's ids.
	owners map[string]*session
	// alertID is that of the silent tenant's alert, once it is known.
	alertID string
	// judged counts the traces under the score rule.
	judged int
	// extracted counts the facts that the user of readExtraction has stated.
	extracted             int
	masking, quarantining bool
	sharing
	chatFiles
	chains
	// hasPhotos is true if the cluster has the call of files_test.go.
	hasPhotos bool
}

// session is a modelled session with the ids that the server gave it.
type session struct {
	*Session
	lacks                   Features
	unsent                  []part
	ids, experimentSessions []string
	responses               map[string]string // by callKey
	traceIDs                map[string]string // by the id of the answer
	// arrived is set once the session has been checked. Until then, its way in is the cause of its failures.
	arrived bool
	// excluded is set if the session arrived with wrong calls or a wrong owner, which would make most answers wrong.
	excluded bool
	// orphaned is set if what derives from the session was imported into another cluster after the session had expired.
	orphaned bool
	// folded is set once retention has added the session to the daily totals. They name no user, so an erasure leaves them.
	folded bool
	// quarantined is set if a quarantine covers the session.
	quarantined bool
	// recorded is what its parts added to the recorded calls of all senders.
	recorded int
	imported bool
}

// play runs a story on new servers, and returns the first failure of each kind.
func play(t *testing.T, binary string, story Story, transport http.RoundTripper) (failures map[string]failure) {
	w := &world{
		server: &server{ctx: t.Context(), binary: binary, dir: t.TempDir(), client: &http.Client{Transport: transport}},
		judge:  judge{failures: map[string]failure{}, wrong: map[string]bool{}},
		story:  story,
		epoch:  time.Now().UTC().Truncate(day).Add(-Days * day),
		owners: map[string]*session{},
	}
	failures = w.failures
	model := httptest.NewServer(http.HandlerFunc(passEveryAnswer))
	defer model.Close()
	w.evaluationURL = model.URL
	extractor := httptest.NewServer(http.HandlerFunc(extractCollections))
	defer extractor.Close()
	w.extractionURL = extractor.URL
	defer os.RemoveAll(w.dir) // a long run must not fill the disk
	defer w.kill()
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case aborted:
			failures[w.event+" aborted"] = failure{Suspect{Event: w.event}, cause.Error()}
		default:
			panic(cause)
		}
	}()
	w.start()
	for _, step := range story.Steps {
		w.step(step)
	}
	return failures
}

func (w *world) start() {
	w.event = "start"
	w.vault = w.tempDir()
	if slices.ContainsFunc(w.story.Steps, func(s Step) bool { return s.Event == newLeader }) {
		w.startCluster()
	} else {
		w.startNode(w.tempDir())
	}
	w.setPrices()
}

const experimentModel = "candidate"

func (w *world) setPrices() {
	models := []string{experimentModel, interactionModel}
	for _, step := range w.story.Steps {
		for _, c := range step.Conversations {
			models = append(models, NewSession(c, w.epoch).Model)
		}
	}
	for _, step := range w.story.Steps {
		for _, c := range returningConversations(step) {
			models = append(models, NewSession(c, w.epoch).Model)
		}
	}
	w.post("/v1/prices", object{"prices": each(models, func(model string) object {
		return object{"model": model, "input": InputPrice, "cached_input": CachedPrice, "output": OutputPrice}
	})})
}

func (w *world) step(step Step) {
	w.event = cmp.Or(step.Event, "arrival")
	w.steps++
	arriving := each(step.Conversations, w.newSession)
	if i := slices.IndexFunc(events, func(e event) bool { return e.Name == step.Event }); i >= 0 {
		for _, s := range arriving {
			if s.Has(Late) && events[i].transparent {
				w.send(s, len(s.unsent)/2)
			}
		}
		events[i].apply(w)
	}
	for _, s := range arriving {
		s.Masked = w.masking
		s.quarantined = w.quarantining
		w.send(s, len(s.unsent))
		w.learnIDs(s)
		w.annotate(s)
		w.sessions = append(w.sessions, s)
	}
	w.startReturners(step)
	w.comeBack()
	w.share()
	w.importChatFiles()
	w.importAsCalls()
	w.continueChains()
	w.leaveUnanswered()
	w.importTimedLog()
	for _, read := range waysOut {
		read(w)
	}
	for _, s := range arriving {
		s.arrived = true
	}
}

func (w *world) newSession(c Conversation) *session {
	way := waysIn[slices.IndexFunc(waysIn, func(way wayIn) bool { return way.name == c.Way })]
	s := &session{Session: NewSession(c, w.epoch), lacks: way.lacks, responses: map[string]string{}, traceIDs: map[string]string{}}
	s.unsent = disturb(way.report(s.Session), c, w.story.Seed)
	s.imported = s.unsent[0].via == viaFile
	w.owners[s.Model] = s
	w.owners[s.DatedModel] = s
	for marker := range s.Texts {
		w.owners[marker] = s
	}
	return s
}

func (w *world) send(s *session, parts int) {
	before := w.recordedCalls()
	w.deliver(s.unsent[:parts], s.Has(Split))
	s.recorded += w.recordedCalls() - before
	s.unsent = s.unsent[parts:]
}

// learnIDs reads the ids once. No event may change them.
func (w *world) learnIDs(s *session) {
	for _, call := range w.pages("/v1/calls?requested_model="+s.Model, "calls") {
		s.responses[listedCallKey(call)] = call.text("response_id")
		if id := call.text("session_id"); !slices.Contains(s.ids, id) {
			s.ids = append(s.ids, id)
			w.owners[id] = s
		}
	}
	for _, id := range s.ids {
		for _, trace := range w.pages("/v1/traces?session_id="+id, "traces") {
			s.traceIDs[trace.text("response_id")] = trace.text("trace_id")
			w.owners[trace.text("trace_id")] = s
		}
	}
}

func (s *session) responseID(c *Call) string { return s.responses[callKey(c)] }

func (s *session) traceID(t *Trace) string { return s.traceIDs[s.responseID(t.Answer())] }

// name is that of a turn's memory, score, dataset, item and run.
func name(t *Trace) string { return fmt.Sprint("turn-", t.ID) }

// cueOf returns the cue of a turn's memory. No text has this word.
func cueOf(t *Trace) string { return fmt.Sprint("cue", t.ID) }

func scoreValue(t *Trace) float64 { return float64(1+t.ID%4) / 4 }

// annotate adds the records that refer to answers: memories, scores and experiments.
func (w *world) annotate(s *session) {
	for _, t := range s.Traces {
		id := s.responseID(t.Answer())
		if id == "" {
			continue // the list of calls reports it
		}
		if t.Has(Memory) {
			w.post("/v1/memories", object{
				"namespace": []string{"facts"}, "key": name(t), "text": t.Memory, "source_ids": []string{id},
				"metadata": object{"user_id": s.User, "cues": cueOf(t)},
			})
		}
		if t.Has(Score) {
			score := object{"id": name(t), "name": "helpful", "value": scoreValue(t), "comment": t.Comment, "timestamp": t.End}
			if s.traceID(t) == traceID(t) && t.ID%2 == 0 {
				score["trace_id"] = traceID(t)
			} else {
				score["response_id"] = id
			}
			w.post("/v1/scores", score)
		}
		w.replay(s, t)
		if t.Has(Experiment) {
			w.experiment(s, t)
		}
	}
}

// experiment makes a dataset item of an answer, and asks another model its question.
func (w *world) experiment(s *session, t *Trace) {
	w.post("/v1/datasets", object{"name": name(t)})
	w.post("/v1/dataset-items", object{"dataset": name(t), "id": name(t), "source_response_id": s.responseID(t.Answer())})
	call := w.post("/v1/calls", object{
		"session_key": name(t), "call_id": name(t), "model": experimentModel,
		"input": t.Question, "output": t.ExperimentOutput, "usage": openAIUsage(t.Answer()),
	})
	s.experimentSessions = append(s.experimentSessions, call.text("session_id"))
	w.post("/v1/dataset-runs", object{
		"run":   object{"dataset": name(t), "name": name(t)},
		"items": []object{{"item_id": name(t), "call_ids": []string{name(t)}, "scores": object{"correct": scoreValue(t)}}},
	})
}

// withText is like in, without the sessions whose way in sends no messages.
func (w *world) withText(states ...State) []*session {
	return slices.DeleteFunc(w.in(states...), func(s *session) bool { return s.lacks.Has(Text) })
}

// in returns the sessions to check that are in one of the states, or in any state if none is given.
func (w *world) in(states ...State) []*session {
	return slices.DeleteFunc(slices.Clone(w.sessions), func(s *session) bool {
		return s.excluded || len(states) > 0 && !slices.Contains(states, s.State)
	})
}
