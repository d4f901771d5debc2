package compat

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// This file holds what a clinic's assistant stores from release 0.9.0 on, at feature level 7, and how it continues.
// It has a data directory of its own, because the other ones use an embedding endpoint, which replaces the local model.

// localModel names the local embedding model in stored vectors.
const localModel = "builtin/all-MiniLM-L6-v2"

var frequentAlertChecks = []string{"--alerts", "--alert-interval", "200ms"}

// recordClinic stores an open alert that no webhook has received, and a memory with cues and a local vector.
func recordClinic(t *testing.T, p program, f fixture) {
	args := slices.Concat(timeless, frequentAlertChecks, []string{"--local-embeddings", "--local-embeddings-dir", *modelDir})
	node := p.startNode(t, f.dir+"/clinic", args...)
	a, client := api{address: node.Address()}, p.at(node.Address())

	recordBookings(t, a, "earlier", 200, 90*time.Minute, "")
	recordBookings(t, a, "failing", 30, time.Second, "the calendar is locked")
	alert := awaitAlert(t, a, "firing")
	client.run(t, "cluster", "jobs", "pause", "alerts") // or the alert would expire in any test a week later
	delete(object(alert), "finding")                    // which is computed, and not stored
	writeFile(t, f.dir+"/alert.json", encode(t, alert))

	a.post(t, "/v1/memories", `{"namespace": ["clinic"], "key": "allergy", "text": "Is allergic to penicillin",
		"metadata": {"cues": "prescriptions, infections", "basic": "true"}}`)
	const noSharedWord = "/v1/recall?namespace=clinic&q=Which+antibiotics+should+I+avoid"
	if !eventually(t, stepTimeout, func() bool { return len(list(a.get(t, noSharedWord), "items")) > 0 }) {
		t.Fatal("the memory gets no vector from the local model")
	}
	client.run(t, "cluster", "snapshot")
	client.run(t, "backup", "follow", "--once", "--dir", f.dir+"/clinic-backup")
	f.record(t, client, "clinic.txt", "memory list -n clinic -o json", "GET /v1/usage?group_by=model")
	must(t, node.Kill())
}

// recordBookings stores sessions with one run of a tool each. They go back from now in steps.
func recordBookings(t *testing.T, a api, name string, count int, step time.Duration, failure string) {
	const call = `{"session_key": "%[1]s-%[2]d", "call_id": "%[1]s-%[2]d", "model": "m-9", "start_time": %[3]q, "end_time": %[3]q,
		"input": "Book a visit.", "output": {"role": "assistant", "tool_calls": [
			{"id": "t", "type": "function", "function": {"name": "calendar", "arguments": "{}"}}]},
		"tool_executions": [{"tool_call_id": "t", "result": "done", "error": %[4]q, "start_time": %[3]q, "end_time": %[3]q}]}`
	var calls []string
	now := time.Now().UTC()
	for i := range count {
		at := now.Add(-time.Duration(i) * step).Format(time.RFC3339Nano)
		calls = append(calls, fmt.Sprintf(call, name, i, at, failure))
	}
	a.retry(t, "POST", "/v1/calls:batch", `{"calls": [`+strings.Join(calls, ",")+`]}`)
}

// awaitAlert waits for an alert on failures that has one of the statuses.
func awaitAlert(t *testing.T, a api, statuses ...any) (alert any) {
	t.Helper()
	var alerts []any
	isAwaited := func(alert any) bool {
		return field(alert, "measure") == "failures" && slices.Contains(statuses, field(alert, "status"))
	}
	if !eventually(t, stepTimeout, func() bool {
		alerts = list(a.retry(t, "GET", "/v1/alerts", ""), "alerts")
		return slices.ContainsFunc(alerts, isAwaited)
	}) {
		t.Fatalf("got the alerts %v, want one that is %v", alerts, statuses)
	}
	return alerts[slices.IndexFunc(alerts, isAwaited)]
}

func openClinic(t *testing.T, f fixture) {
	current.run(t, "check", "--data-dir", f.dir+"/clinic")
	continueClinic(t, f, f.dir+"/clinic")
}

func openClinicBackup(t *testing.T, f fixture) {
	current.run(t, "backup", "restore", "--follow", f.dir+"/clinic-backup", "--data-dir", f.dir+"/restored")
	continueClinic(t, f, f.dir+"/restored")
}

// continueClinic needs no model: an endpoint takes the local model's name, so the server compares its vectors with the stored one.
func continueClinic(t *testing.T, f fixture, dataDir string) {
	hook := startWebhook(t)
	node := current.startNode(t, dataDir, slices.Concat(timeless, frequentAlertChecks, embeddingArgs(t, false), []string{
		"--embedding-model", localModel, "--alert-url-file", writeFile(t, f.dir+"/alert.url", hook.url),
	})...)
	a, client := api{address: node.Address()}, current.at(node.Address())
	f.expect(t, client, "clinic.txt")

	recalled := a.retry(t, "GET", "/v1/recall?namespace=clinic&q=prescriptions+infections", "")
	expectJSON(t, "the memory that its cues find", recalled, `{"items": [{"text": "Is allergic to penicillin"}]}`)
	if warnings := fmt.Sprint(list(recalled, "warnings")); !strings.Contains(warnings, "from 384 to 4 dimensions") {
		t.Errorf("got the warnings %s, want one about the size of the stored vector", warnings)
	}

	stored := values(t, readFile(t, f.dir+"/alert.json"))[0]
	object(stored)["unsent"] = true // the release had no webhook
	open := awaitAlert(t, a, "firing")
	expectJSON(t, "the open alert", open, "%s", encode(t, stored))
	expectJSON(t, "its cause", open, `{"finding": {"kind": "onset", "measure": "failures"}}`)

	// The alert is resolved by these calls, or has expired if the fixture is older than a week.
	recordBookings(t, a, "repaired", 40, 0, "")
	client.run(t, "cluster", "jobs", "resume", "alerts")
	ended := awaitAlert(t, a, "resolved", "expired")
	want := []any{"firing", field(ended, "status")}
	if !eventually(t, stepTimeout, func() bool { return slices.Equal(hook.statuses(field(stored, "id")), want) }) {
		t.Errorf("the webhook got %v for the stored alert, want %v", hook.statuses(field(stored, "id")), want)
	}
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", dataDir)
}

// A webhook accepts alerts, and keeps them.
type webhook struct {
	url      string
	mu       sync.Mutex
	messages []any
}

func startWebhook(t *testing.T) *webhook {
	hook := &webhook{}
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var message any
		if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		hook.mu.Lock()
		defer hook.mu.Unlock()
		hook.messages = append(hook.messages, message)
	}))
	t.Cleanup(site.Close)
	hook.url = site.URL
	return hook
}

// statuses returns those of one alert's messages in order, without repeats.
func (h *webhook) statuses(id any) (statuses []any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, message := range h.messages {
		if field(message, "id") == id {
			statuses = append(statuses, field(message, "status"))
		}
	}
	return slices.Compact(statuses)
}
