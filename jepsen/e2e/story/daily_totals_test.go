package story

// This file adds a survey that expires and is imported again, its score's definition, and a near miss of the erasure.

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const surveyModel = "survey-model"

// surveyLabels has the answer of each respondent.
var surveyLabels = []string{"shared", "shared", "defined", "My name is Respondent Three"}

// importSurvey imports a conversation for each respondent, from the first day of the story.
func (w *world) importSurvey() {
	at := w.epoch.Add(time.Hour).Format(time.RFC3339)
	rows := "session_id,user_id,role,content,created_at,model\n"
	for i := range len(surveyLabels) - 1 {
		rows += fmt.Sprintf("survey%[1]d,respondent%[1]d,user,Hello,%[2]s,\n", i, at)
		rows += fmt.Sprintf("survey%[1]d,respondent%[1]d,assistant,How was it?,%[2]s,%[3]s\n", i, at, surveyModel)
	}
	w.command("import", "--strict", w.tempFile("survey.csv", rows))

	// The last respondent's chat has one more message in each file, which changes the ids that the importer derives.
	messages := []object{
		{"role": "user", "content": "Hello", "created_at": at},
		{"role": "assistant", "content": "How was it?", "created_at": at, "model": surveyModel},
	}
	for i := range w.steps {
		messages = append(messages, object{"role": "user", "content": fmt.Sprint("Remark ", i), "created_at": at})
	}
	chat := object{"conversation_id": "grown-survey", "user_id": "last-respondent", "messages": messages}
	w.command("import", "--strict", w.tempFile("survey.json", encode(chat)))
}

func (w *world) surveyCalls() []object { return w.get("/v1/calls?model=" + surveyModel).list("calls") }

// startSurvey scores the imported survey, before the retention policy.
func (w *world) startSurvey() {
	w.command("score", "define", "survey", "--good-label", "defined")
	w.command("score", "define", "helpful", "--direction", "higher", "--threshold", fmt.Sprint(helpfulThreshold))
	for i, call := range w.surveyCalls() {
		w.post("/v1/scores", object{"id": fmt.Sprint("survey", i), "name": "survey", "value": surveyLabels[i], "response_id": call.text("response_id")})
	}
}

func (w *world) awaitSurveyExpiry() {
	w.await(func() error {
		if len(w.surveyCalls()) > 0 {
			return errors.New("the survey has not expired")
		}
		return nil
	})
	w.surveyExpired = true
}

// readSurvey checks that another import changes no total, and that the totals have no free text.
func readSurvey(w *world) {
	if !w.surveyExpired {
		return
	}
	w.importSurvey()
	total := w.get("/v1/usage?model=" + surveyModel)
	for path, want := range map[string]float64{
		"calls": 4, "scores.survey.labels.shared": 2, "scores.survey.labels.defined": 1, "scores.survey.labels.other": 1,
	} {
		w.fields(nil, "survey", path, object{"total": total.number("total." + path)}, object{"total": want})
	}
	definitions := groupBy(w.get("/v1/score-definitions").list("definitions"), member("name"))
	w.count(nil, "score-definitions", "survey", len(definitions["survey"]), true)
}

// eraseBesideNearMiss runs an erasure, which must list and keep a memory that has the subject only in its namespace.
func (w *world) eraseBesideNearMiss(args []string) {
	id := w.post("/v1/memories", object{"namespace": []string{"near", w.story.Subject}, "key": "k", "text": "Kept."}).text("id")
	receipt := filepath.Join(w.tempDir(), "receipt.json")
	w.count(nil, "dry-run:near-miss", id, strings.Count(w.command(append(args, "--dry-run")...), id), true)
	var started object
	check(json.Unmarshal([]byte(w.command(append(args, "--wait=false", "-o", "json")...)), &started))
	erasure := started.text("erasure_id")
	w.await(func() error {
		if shown := w.get("/v1/erasures/" + erasure); shown.text("state") != "incomplete" {
			return fmt.Errorf("the erasure does not wait for a decision: %v", shown)
		}
		return nil
	})
	w.count(nil, "receipt:near-miss", id, strings.Count(w.command("erase", "show", erasure, "--receipt"), id), true)
	list := strings.Join(strings.Fields(w.command("erase", "finish", erasure, "--dry-run")), " ")
	w.count(nil, "finish:undecided", id, strings.Count(list, "undecided memory "+id), true)
	w.command("erase", "finish", erasure, "--keep-all", "--receipt", receipt) // the model keeps other sessions with the same words
	w.count(nil, "finish:near-miss", id, strings.Count(string(must(os.ReadFile(receipt))), id), true)
	w.count(nil, "finish:state", erasure, strings.Count(w.get("/v1/erasures/"+erasure).text("state"), "done"), true)
	w.get("/v1/memories/" + id)
}
