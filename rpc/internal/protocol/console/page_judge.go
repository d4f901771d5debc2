package console

// This file serves Judge: `score run` on the selected traces.

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
)

const maxJudgedTraces = 500

// judgeParameters preset the form. `reviewed` selects the traces that people have given the score of that name.
var judgeParameters = []string{"judge", "judge_model", "reviewed"}

type judgeForm struct {
	Judge, ReviewScore string
	TraceIDs           []string
	Replace            bool
	// Labels are those of the judge's prompt, if it is stored.
	Labels map[string]int32
}

func (c *console) planJudge(v *visit) (*plan, error) {
	v.Section = "traces"
	judge := cmp.Or(v.field("judge"), v.Param("judge"), cmp.Or(v.TrafficJudges(c.models())...), builtInJudges[0])
	selected, ids, err := c.tracesToJudge(v, judge)
	if err != nil {
		return nil, err
	}
	form := judgeForm{Judge: judge, TraceIDs: ids, ReviewScore: v.Param("reviewed"), Replace: v.Submitted("replace")}
	prompts, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Name: form.Judge, Limit: 1})
	if err != nil {
		return nil, err
	}
	form.Labels = cmp.Or(prompts.Prompts...).GetLabels()
	version := cmp.Or(form.Labels["production"], form.Labels["latest"])
	prompt, _ := c.prompts().GetPrompt(v.ctx, &pb.PromptRequest{Name: form.Judge, Version: &version}) // a built-in judge needs none
	p := c.newPlan(v, "judge", "Judge traces", cmp.Or(configuredModel(prompt), v.Param("judge_model")))
	p.auditMethod = "ConsoleJudge"
	p.IsFree = evaluate.KindOf(prompt.GetVariables()) == evaluate.Check
	model := cmp.Or(p.Model, "MODEL")
	if p.IsFree {
		model = ""
		p.Warnings = nil // they concern the model
	}
	p.nodeIDs = nonEmpty([]string{prompt.GetId()})
	p.Form = form
	p.Command = v.Command(form.command(model, selected)...)
	score := scoreOptions(form.Judge, form.ReviewScore, ids)
	score.Replace = form.Replace
	p.tasks = []Task{{Score: score, Model: p.Model}}
	p.conclude = func(state *workState) string {
		c.hideErrorsOfDeletedTraces(v, ids, state)
		return ""
	}
	if len(ids) == 0 || len(ids) > maxJudgedTraces {
		p.invalid = badRequest("Select 1 to %d traces.", maxJudgedTraces)
	}
	return p, nil
}

// tracesToJudge returns the address's filter and its traces. The form keeps their ids, so new traffic does not outdate its estimate.
func (c *console) tracesToJudge(v *visit, judge string) (selected *pb.ListTracesRequest, ids []string, err error) {
	ids = v.r.PostForm["trace_id"]
	if name := v.Param("reviewed"); name != "" {
		if len(ids) == 0 {
			ids, err = c.reviewedTraces(v.ctx, v, name, evaluate.ReadsSessions(v.ctx, c.cfg.Conn, judge))
		}
		if len(ids) == 0 && err == nil {
			err = badRequest("No trace has a review named %.64q.", name)
		}
		return &pb.ListTracesRequest{TraceIds: ids}, ids, err
	}
	selected, err = c.traceFilter(v)
	if err != nil || len(ids) > 0 {
		return selected, ids, err
	}
	req := proto.CloneOf(selected)
	req.Limit = maxJudgedTraces
	req.WithoutContent = true
	list, err := c.traces.ListTraces(v.ctx, req)
	for _, trace := range list.GetTraces() {
		ids = append(ids, trace.TraceId)
	}
	if list.GetNextPageToken() != "" {
		v.noteCut("This page judges only the newest %s of the filter. The command judges all.", plural(len(ids), "trace"))
	}
	return selected, ids, err
}

// hideErrorsOfDeletedTraces removes the texts that may quote an erased user.
func (c *console) hideErrorsOfDeletedTraces(v *visit, ids []string, state *workState) {
	list, err := c.traces.ListTraces(v.ctx, &pb.ListTracesRequest{TraceIds: ids, Limit: maxJudgedTraces, WithoutContent: true})
	if err == nil && len(list.Traces) == len(ids) {
		return
	}
	for i := range state.Reports {
		state.Reports[i].Warnings = nil
	}
	if state.Failure != "" {
		state.Failure = "Not all traces were scored. The details are not shown, because some traces have been deleted."
	}
}

func (f judgeForm) command(model string, selected *pb.ListTracesRequest) []string {
	words := []string{"score", "run", f.Judge}
	if model != "" {
		words = append(words, "--model", model)
	}
	if f.Replace {
		words = append(words, "--replace")
	}
	if f.ReviewScore != "" {
		words = append(words, "--review-score", f.ReviewScore)
	}
	excludesByDefault := selected.Environment == nil && len(selected.TraceIds) == 0
	if excludesByDefault && selected.ExcludeEnvironment == "" {
		words = append(words, "--exclude-environment", "")
	}
	return append(words, selectionFlags(selected)...)
}

// flagOfField has the flags of `score run` that are not named after their field.
var flagOfField = map[protoreflect.Name]string{
	"session_id": "session", "session_key": "session", "tags": "tag", "edges": "edge", "trace_ids": "trace", "model": "trace-model",
}

func selectionFlags(selected *pb.ListTracesRequest) []string {
	var flags [][]string
	for field, value := range selected.ProtoReflect().Range {
		flag := "--" + cmp.Or(flagOfField[field.Name()], strings.ReplaceAll(string(field.Name()), "_", "-"))
		switch typed := value.Interface().(type) {
		case protoreflect.Map:
			for key, entry := range typed.Range {
				flags = append(flags, []string{flag, key.String() + "=" + entry.String()})
			}
		case protoreflect.List:
			for i := range typed.Len() {
				flags = append(flags, []string{flag, typed.Get(i).String()})
			}
		case protoreflect.Message:
			at, _ := typed.Interface().(*timestamppb.Timestamp) // no filter has another type
			flags = append(flags, []string{flag, at.AsTime().Format(time.RFC3339Nano)})
		case bool:
			flags = append(flags, []string{flag + "=" + value.String()})
		default:
			flags = append(flags, []string{flag, value.String()})
		}
	}
	slices.SortFunc(flags, slices.Compare)
	return slices.Concat(flags...)
}
