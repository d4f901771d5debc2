package console

// This file serves Run on dataset: the runs of a prompt version or a model and of its baseline, which end on their comparison.

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
)

const (
	maxRunChoices  = 1000
	maxRunJudges   = 10
	maxRepetitions = 20
	// The baselines that are no version.
	baselineItems = "items"
	baselineNone  = "none"
)

// hasFailedItems reports whether a run reached its last item, but with failures.
func (r taskReport) hasFailedItems() bool {
	return r.Run != nil && r.Run.Failed > 0 && r.Run.New+r.Run.Reused >= r.Run.Results
}

// ResultsLink returns the page of the run, or of the comparison of both; "" if no run was created.
func (reports taskReports) ResultsLink() string {
	if len(reports) == 0 {
		return ""
	}
	query := url.Values{"baseline": {reports[0].Run.RunID}}
	if len(reports) > 1 {
		query.Set("candidate", reports[1].Run.RunID)
	}
	return "dataset-results?" + query.Encode()
}

type runForm struct {
	// Prompt is nil to send the items as they are. Prompts are then offered.
	Prompt   *pb.Prompt
	Prompts  []*pb.PromptSummary
	Datasets []*pb.Dataset
	Dataset  string
	// Preselected is the judge that suits the dataset, or "".
	Preselected string
	// Versions are the prompt's other versions, newest first.
	Versions   []int32
	Production int32
	Baseline   string
	// Variables are those of the version and its baseline. A typed value applies to all items.
	Variables []string
	judges    []string
}

// HasJudge reports whether a judge is selected.
func (f runForm) HasJudge(name string) bool { return slices.Contains(f.judges, name) }

// LatestVersion returns the highest version of a prompt.
func (runForm) LatestVersion(p *pb.PromptSummary) int32 {
	return slices.Max(append([]int32{0}, p.Versions...))
}

func (c *console) readRunForm(v *visit) (form runForm, err error) {
	datasets, err := c.datasets().ListDatasets(v.ctx, &pb.ListDatasetsRequest{Limit: maxRunChoices})
	if err != nil {
		return form, err
	}
	if datasets.NextPageToken != "" {
		v.noteCut("Only the first %s datasets are offered.", count(len(datasets.Datasets)))
	}
	form.Datasets = datasets.Datasets
	initial := cmp.Or(form.Datasets...)
	if v.Param("dataset") != "" {
		initial, err = c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: v.Param("dataset")})
		if err != nil {
			return form, err
		}
		form.Datasets = []*pb.Dataset{initial}
	}
	form.Dataset = v.Typed("dataset", initial.GetName())
	if c.expectsOutputs(v, form.Dataset) {
		form.Preselected = "correctness"
	}
	form.judges = selectedJudges(v, form.Preselected)
	if v.Param("name") != "" || v.Param("version") != "" {
		return c.withVersions(v, form)
	}
	v.Section = "datasets"
	form.Baseline = baselineNone
	if v.field("baseline_model") != "" {
		form.Baseline = baselineItems
	}
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Limit: promptsPerPage})
	form.Prompts = list.GetPrompts()
	return form, err
}

// expectsOutputs reports whether an item on the first page of a dataset has an expected output.
func (c *console) expectsOutputs(v *visit, dataset string) bool {
	req := &pb.ListDatasetItemsRequest{Dataset: dataset, AsJson: true, Limit: maxRunChoices}
	list, _ := c.datasets().ListItems(v.ctx, req) // the estimate reports a failure
	return slices.ContainsFunc(list.GetItems(), func(item *pb.DatasetItem) bool { return unquoted(item.Json.GetExpectedOutput()) != "" })
}

// withVersions adds the version that the address names, and its possible baselines.
func (c *console) withVersions(v *visit, form runForm) (_ runForm, err error) {
	form.Prompt, err = c.findVersion(v, nil, v.Param("version"))
	if err != nil {
		return form, err
	}
	if form.Prompt.Version == 0 {
		return form, badRequest("This is a plain template. Save it as a version first.")
	}
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Name: form.Prompt.Name, Limit: 1})
	summary := cmp.Or(list.GetPrompts()...)
	form.Production = summary.GetLabels()["production"]
	form.Versions = slices.DeleteFunc(summary.GetVersions(), func(version int32) bool { return version == form.Prompt.Version })
	slices.Reverse(form.Versions)
	form.Baseline = v.Typed("baseline", form.defaultBaseline())
	return form, err
}

// defaultBaseline prefers the version in production to the previous one, and that to the items' own messages.
func (f runForm) defaultBaseline() string {
	if slices.Contains(f.Versions, f.Production) {
		return strconv.Itoa(int(f.Production))
	}
	for _, version := range f.Versions {
		if version < f.Prompt.Version {
			return strconv.Itoa(int(version))
		}
	}
	if len(f.Prompt.Variables) > 0 { // such items may have no messages
		return baselineNone
	}
	return baselineItems
}

// selectedJudges lets a preselection that the user has not changed follow the dataset.
func selectedJudges(v *visit, preselected string) (judges []string) {
	for _, name := range slices.Concat(v.r.PostForm["judge"], strings.Split(v.field("other_judges"), ",")) {
		if strings.TrimSpace(name) != "" {
			judges = append(judges, strings.TrimSpace(name))
		}
	}
	judges = slices.Compact(slices.Sorted(slices.Values(judges))) // a typed judge may also be ticked
	isUnchanged := v.Submitted("preselected") && v.field("preselected") == strings.Join(judges, ",")
	if isUnchanged || !v.Submitted("dataset") {
		return strings.Fields(preselected)
	}
	return judges
}

func (c *console) planRun(v *visit) (*plan, error) {
	v.Section = "prompts"
	form, err := c.readRunForm(v)
	if err != nil {
		return nil, err
	}
	version := form.Prompt
	own := c.ownModel(v, version)
	p := c.newPlan(v, "run", "Run on dataset", own)
	p.Model = cmp.Or(p.Model, own, "MODEL") // for the command, if there is no endpoint
	p.auditMethod = "ConsoleRunDataset"
	p.nodeIDs = []string{version.GetId()}
	p.subject = []any{version.GetId(), version.GetCreatedAt()}
	p.conclude = func(state *workState) string { return c.concludeRun(v, state) }
	p.Form = &form
	for _, dataset := range form.Datasets {
		if dataset.Name == v.field("dataset") {
			p.nodeIDs = append(p.nodeIDs, dataset.Id)
		}
	}
	p.tasks, p.invalid = c.planRuns(v, p, &form)
	tasks := p.tasks
	p.commandFor = func(reports taskReports) string { return runCommands(v, tasks, reports) }
	if !v.Submitted("dataset") {
		p.tasks = nil // an estimate reads the whole dataset
	}
	return p, nil
}

// planRuns returns the run of the baseline, if there is one, and that of the candidate.
func (c *console) planRuns(v *visit, p *plan, f *runForm) ([]Task, error) {
	variables := c.typedVariables(v, f, f.Prompt)
	repetitions, err := strconv.ParseInt(v.Typed("repetitions", "1"), 10, 32)
	if err != nil || repetitions < 1 || repetitions > maxRepetitions {
		return nil, badRequest("Repetitions must be 1 to %d.", maxRepetitions)
	}
	if len(f.judges) > maxRunJudges {
		return nil, badRequest("A run takes at most %d judges.", maxRunJudges)
	}
	run := evaluate.DatasetOptions{
		Dataset: cmp.Or(f.Dataset, "DATASET"), Run: v.trimmed("run"), Repetitions: int32(repetitions),
		Judges: f.judges, JudgeModel: v.field("judge_model"), Variables: variables,
	}
	candidate := p.newRun(run, f.Prompt, p.Model)
	if f.Baseline == baselineNone {
		return []Task{candidate}, nil
	}
	version, err := c.readBaseline(v, f)
	if err != nil {
		return nil, err
	}
	model := c.baselineModel(v, p, version, f.Prompt)
	if f.Prompt == nil && model == p.Model {
		return nil, badRequest("Choose another model for the baseline, or none.")
	}
	if model != p.Model {
		candidate.Run.DefaultJudgeModel = model
	}
	if run.Run != "" {
		run.Run += "-baseline"
	}
	run.Variables = c.typedVariables(v, f, version)
	return []Task{p.newRun(run, version, model), candidate}, nil
}

// typedVariables adds the variables of a version, which may be nil, to the form, and returns the values that they have there.
func (c *console) typedVariables(v *visit, f *runForm, version *pb.Prompt) map[string]string {
	resolved := cmp.Or(proto.CloneOf(version), &pb.Prompt{})
	_ = prompt.Resolve(resolved, c.includedPrompts(v)) // the estimate reports a failure
	typed := map[string]string{}
	for _, name := range resolved.Variables[:min(len(resolved.Variables), maxTriedVariables)] {
		if !slices.Contains(f.Variables, name) {
			f.Variables = append(f.Variables, name)
		}
		if value := v.field("variable." + name); value != "" {
			typed[name] = value
		}
	}
	return typed
}

// readBaseline returns nil for the items' own messages.
func (c *console) readBaseline(v *visit, f *runForm) (*pb.Prompt, error) {
	if f.Baseline == baselineItems {
		return nil, nil
	}
	version, err := strconv.ParseInt(f.Baseline, 10, 32)
	if err != nil {
		return nil, badRequest("The baseline must be a version's number, not %.40q.", f.Baseline)
	}
	return c.prompts().GetPrompt(v.ctx, &pb.PromptRequest{Name: f.Prompt.Name, Version: new(int32(version))})
}

// baselineModel prefers the form's model to the baseline's own, and that to the candidate's.
func (c *console) baselineModel(v *visit, p *plan, baseline, candidate *pb.Prompt) string {
	own := c.ownModel(v, baseline)
	if len(p.Models) == 0 {
		return cmp.Or(own, p.Model)
	}
	typed := v.field("baseline_model")
	if typed == "" && own == "" && configuredModel(candidate) != "" {
		p.warn("The baseline names no model, so it also runs on %.80q. To test a change of model, choose the baseline's.", p.Model)
	}
	isSubstituted := typed == "" && own != "" && allowedModel(p.Models, own) == ""
	if isSubstituted && allowedModel(p.Models, configuredModel(candidate)) != "" {
		p.warn("Both versions run on %.80q. To test the change of model, choose the baseline's.", p.Model)
	}
	return p.chooseModel(typed, p.Model, own)
}

// newRun returns the task for a version, which may be nil. The default name is that of `dataset run`, with a number if needed.
func (p *plan) newRun(run evaluate.DatasetOptions, version *pb.Prompt, model string) Task {
	name := model
	if version != nil {
		run.Prompt = &pb.PromptRequest{Name: version.Name, Version: &version.Version}
		name = fmt.Sprintf("%s-v%d-%s", version.Name, version.Version, model)
	}
	run.NumbersName = run.Run == ""
	run.Run = cmp.Or(run.Run, name)
	if own := allowedModel(p.Models, configuredModel(version)); own != "" && own != model {
		p.warn("Version %d names the model %q, but runs on %.80q.", version.GetVersion(), own, model)
	}
	return Task{Run: &run, Model: model}
}

// runCommands returns a line for each run, and one that compares two. The reports, if any, have the chosen names.
func runCommands(v *visit, tasks []Task, reports taskReports) string {
	var lines, names []string
	for i, task := range tasks {
		run := *task.Run
		if i < len(reports) {
			run.Run = reports[i].Run.Run
		}
		names = append(names, run.Run)
		lines = append(lines, v.Command(runWords(run, task.Model)...))
	}
	if len(tasks) == 2 {
		lines = append(lines, v.Command("dataset", "compare", tasks[0].Run.Dataset, names[0], names[1]))
	}
	return strings.Join(lines, "\n")
}

func runWords(r evaluate.DatasetOptions, model string) []string {
	words := []string{"dataset", "run", r.Dataset, r.Run, "--model", model}
	if r.Prompt != nil {
		words = append(words, "--prompt", r.Prompt.Name, "--prompt-version", fmt.Sprint(r.Prompt.GetVersion()))
	}
	words = append(words, variableWords(r.Variables)...)
	if r.Repetitions > 1 {
		words = append(words, "--repetitions", fmt.Sprint(r.Repetitions))
	}
	for _, name := range r.Judges {
		words = append(words, "--judge", name)
	}
	switch {
	case len(r.Judges) == 0:
	case r.JudgeModel != "":
		words = append(words, "--judge-model", r.JudgeModel)
	case r.DefaultJudgeModel != "":
		words = append(words, "--default-judge-model", r.DefaultJudgeModel)
	}
	return words
}

// concludeRun leads to the comparison, unless there is a failure to show. A warning may quote its item, so it goes with the item.
func (c *console) concludeRun(v *visit, state *workState) string {
	if state.Failure == "" {
		return state.Reports.ResultsLink()
	}
	isGone := func(warning taskWarning) bool {
		_, err := c.datasets().GetItem(v.ctx, &pb.DatasetItemRequest{Id: warning.Item})
		return err != nil
	}
	for i, report := range state.Reports {
		state.Reports[i].Warnings = slices.DeleteFunc(slices.Clone(report.Warnings), isGone)
	}
	return ""
}
