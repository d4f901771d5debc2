package console

// This file serves Test the cause: replays of a call without each of its sources.

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

type causeForm struct {
	*pb.GetContextResponse
	Judge      string
	Excerpts   map[string]string
	Unselected map[string]bool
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

// Answer returns the recorded answer, with its tool calls.
func (f causeForm) Answer() *entry { return answerEntry(f.Output.AsMap()) }

// sourceExcerpts returns the beginnings of the last sources, by key.
func (b *builder) sourceExcerpts(sources []*pb.ContextSource) map[string]string {
	const maxExcerpts = 100
	excerpts := map[string]string{}
	for _, source := range sources[max(0, len(sources)-maxExcerpts):] {
		n := b.node(cmp.Or(source.NodeIds...))
		tool := n.GetToolInvocation()
		text := excerpt(cmp.Or(textOf(n), tool.GetError()), 140)
		if tool.GetParameters() != "" {
			text = excerpt(tool.Parameters, 80) + " → " + text
		}
		excerpts[source.Key] = text
	}
	return excerpts
}

// selectSources reads the checkboxes. It returns the selected keys, or none if all sources are selected.
func (f causeForm) selectSources(v *visit) (keys []string, err error) {
	for i, source := range f.Sources {
		switch {
		case !source.Located:
		case !v.Submitted("has_selection"), slices.Contains(v.r.PostForm["source"], strconv.Itoa(i)):
			keys = append(keys, source.Key)
		default:
			f.Unselected[source.Key] = true
		}
	}
	if len(f.Unselected) == 0 {
		return nil, nil
	}
	if len(keys) == 0 {
		return nil, badRequest("Select at least one source.")
	}
	return keys, nil
}

// causeCommand returns the command that makes the same test as the page.
func causeCommand(v *visit, task Task) string {
	words := []string{"why", task.Call.ResponseId, "--test"}
	add := func(flag, value string) {
		if value != "" {
			words = append(words, flag, value)
		}
	}
	add("--judge", task.Test.Judge)
	add("--judge-model", task.Test.JudgeModel)
	add("--expected", task.Test.Expected)
	add("--bad-if", task.Test.BadIf)
	add("--model", task.Model)
	if task.Test.Repeat != 0 {
		add("--repeat", strconv.Itoa(task.Test.Repeat))
	}
	for _, key := range task.Test.Sources {
		add("--only-source", key)
	}
	return v.Command(words...)
}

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
	form := causeForm{
		GetContextResponse: call, Judge: strings.TrimSpace(v.Typed("judge", "same-claim")),
		Excerpts: c.newBuilder(v, previewLimits).sourceExcerpts(call.Sources), Unselected: map[string]bool{},
	}
	p := c.newPlan(v, "cause", "Test the cause", call.RequestedModel, call.Model)
	p.auditMethod = "ConsoleTestCause"
	p.nodeIDs = []string{call.ResponseId}
	p.subject = quotable(call)
	p.Form = form
	test := &evaluate.TestOptions{Judge: form.Judge, JudgeModel: v.field("judge_model"), Expected: v.field("expected")}
	if pattern := v.field("bad_if"); pattern != "" {
		test = &evaluate.TestOptions{BadIf: pattern}
	} else if form.Judge == "" {
		p.invalid = badRequest("Name a judge, or give a pattern that a bad answer matches.")
	}
	test.Repeat, err = strconv.Atoi(cmp.Or(v.trimmed("repeat"), "0"))
	if err != nil {
		p.invalid = badRequest("Repeat must be a whole number.")
	}
	test.Sources, err = form.selectSources(v)
	p.invalid = cmp.Or(p.invalid, err)
	p.tasks = []Task{{Test: test, Model: p.Model, Call: call}}
	p.Command = causeCommand(v, p.tasks[0])
	return p, nil
}
