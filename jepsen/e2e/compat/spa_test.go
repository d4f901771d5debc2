package compat

import (
	"fmt"
	"strings"
	"testing"
)

// This file holds what a spa's assistant stores from release 0.8.0 on, at feature level 6, and how it continues.

// recordJudgedCall stores a call of that day in a session of its own, and its score by one version of a judge.
// It returns the session's id.
func (s shop) recordJudgedCall(day string, version int) string {
	call := s.post("/v1/calls", `{"session_key": "spa-%[1]s-USER", "call_id": "spa-%[1]s-USER", "model": "m-8",
		"start_time": "%[1]sT12:00:00Z", "end_time": "%[1]sT12:00:01Z", "input": "Is the sauna open?", "output": "Until ten."}`, day)
	s.post("/v1/scores", `{"name": "polite", "value": 1, "call_id": "spa-%s-USER", "source": "judge",
		"metadata": {"prompt_version": %d, "model": "m-judge"}}`, day, version)
	return field(call, "session_id").(string)
}

// recordSpaSession returns the id of a session whose archive must keep the version of its judge.
func (s shop) recordSpaSession() string {
	return s.recordJudgedCall("2026-08-01", 1)
}

// continueSpa scores a later call with the next version of the judge, and expects a warning that names the archived one.
func continueSpa(t *testing.T, f fixture) {
	node := current.startNode(t, f.dir+"/node", vaultArgs(f.dir)...)
	s := shop{t, api{address: node.Address()}, "archived"}
	s.recordJudgedCall("2026-08-02", 2)
	untested := fmt.Sprint(list(s.get("/v1/usage/changes?after=2026-08-02T00:00:00Z&before=2026-08-03T00:00:00Z"), "untested"))
	if !strings.Contains(untested, "version 1 with m-judge gave 1 scores before") {
		t.Errorf("got %s, want the judge of the archived score", untested)
	}
	must(t, node.Stop(t.Context()))
}
