package console

// This file serves Test the cause: replays of a call without each of its sources.

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

type testReport struct {
	Summary   string
	Undecided []string
	Findings  []struct {
		Key, Evidence string
		AnswerWithout string `json:"answer_without"`
		Reached       *struct {
			Responses, Memories, Sessions int
			AtLeast                       bool `json:"at_least"`
		}
	}
	Variants []struct {
		Name                    string
		UsualAnswer             string `json:"usual_answer"`
		UndecidedReason         string `json:"undecided_reason"`
		Bad, Decided, Undecided int
	}
}

type causeForm struct {
	*pb.GetContextResponse
	Judge string
}

// Source returns the source that has a key.
func (f causeForm) Source(key string) *pb.ContextSource {
	for _, source := range f.Sources {
		if source.Key == key {
			return source
		}
	}
	return &pb.ContextSource{Key: key}
}

// Answer returns the text of the recorded answer.
func (f causeForm) Answer() string { return f.Output.GetFields()["content"].GetStringValue() }

// QuarantineLink returns the page that previews the quarantine of a source.
func (causeForm) QuarantineLink(source *pb.ContextSource) string {
	if slices.Contains(source.NodeIds, source.Key) {
		return "quarantines?node_id=" + url.QueryEscape(source.Key)
	}
	return "quarantines?source=" + url.QueryEscape(source.Key)
}

func (c *console) planCause(v *visit) (*plan, error) {
	v.Section = "traces"
	call, err := c.readReplayable(v, v.Param("call"))
	if err != nil {
		return nil, err
	}
	form := causeForm{GetContextResponse: call, Judge: strings.TrimSpace(v.Typed("judge", "same-claim"))}
	p := c.newPlan(v, "cause", "Test the cause", call.RequestedModel, call.Model)
	p.auditMethod = "ConsoleTestCause"
	p.nodeIDs = []string{call.ResponseId}
	p.subject = quotable(call)
	p.Form = form
	p.Command = v.Command("why", call.ResponseId, "--test", "--judge", "same-claim")
	test := &TestTask{Judge: form.Judge, JudgeModel: v.field("judge_model"), Expected: v.field("expected")}
	if pattern := v.field("bad_if"); pattern != "" {
		test = &TestTask{BadIf: pattern}
	} else if form.Judge == "" {
		p.invalid = badRequest("Name a judge, or give a pattern that a bad answer matches.")
	}
	test.Repeat, err = strconv.Atoi(cmp.Or(v.trimmed("repeat"), "0"))
	if err != nil {
		p.invalid = badRequest("Repeat must be a whole number.")
	}
	p.tasks = []Task{{Test: test, Model: p.Model, Call: call}}
	return p, nil
}
