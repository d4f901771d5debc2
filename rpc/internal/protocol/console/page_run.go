package console

// This file serves Run on dataset: the runs of a prompt version and of its baseline, which end on their comparison.

import (
	"cmp"
	"net/url"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	maxRunChoices  = 1000
	maxRunJudges   = 10
	maxRepetitions = 20
	// The baselines that are no version.
	baselineItems = "items"
	baselineNone  = "none"
)

type runReport struct {
	Run                  string
	RunID                string `json:"run_id"`
	Results, New, Failed int
	Stored               int `json:"already_stored"`
}

// hasFailedItems reports whether a run reached its last item, but with failures.
func (r runReport) hasFailedItems() bool { return r.Failed > 0 && r.New+r.Stored >= r.Results }

// ResultsLink returns the page of the run, or of the comparison of both; "" if no run was created.
func (reports taskReports) ResultsLink() string {
	if len(reports) == 0 {
		return ""
	}
	query := url.Values{"baseline": {reports[0].RunID}}
	if len(reports) > 1 {
		query.Set("candidate", reports[1].RunID)
	}
	return "dataset-results?" + query.Encode()
}

type runForm struct {
	Prompt   *pb.Prompt
	Datasets []*pb.Dataset
	// Versions are the prompt's other versions, newest first.
	Versions   []int32
	Production int32
	Baseline   string
	judges     []string
}

// HasJudge reports whether a judge is selected.
func (f runForm) HasJudge(name string) bool { return slices.Contains(f.judges, name) }

func (c *console) readRunForm(v *visit) (form runForm, err error) {
	form.Prompt, err = c.findVersion(v, nil, v.Param("version"))
	if err != nil {
		return form, err
	}
	if form.Prompt.Version == 0 {
		return form, badRequest("This is a plain template. Save it as a version first.")
	}
	datasets, err := c.datasets().ListDatasets(v.ctx, &pb.ListDatasetsRequest{Limit: maxRunChoices})
	if err != nil {
		return form, err
	}
	if datasets.NextPageToken != "" {
		v.noteCut("Only the first %s datasets are offered.", count(len(datasets.Datasets)))
	}
	form.Datasets = datasets.Datasets
	list, err := c.prompts().ListPrompts(v.ctx, &pb.ListPromptsRequest{Name: form.Prompt.Name, Limit: 1})
	summary := cmp.Or(list.GetPrompts()...)
	form.Production = summary.GetLabels()["production"]
	form.Versions = slices.DeleteFunc(summary.GetVersions(), func(version int32) bool { return version == form.Prompt.Version })
	slices.Reverse(form.Versions)
	form.Baseline = v.Typed("baseline", form.defaultBaseline())
	form.judges = selectedJudges(v)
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

func selectedJudges(v *visit) (judges []string) {
	if !v.Submitted("dataset") {
		return []string{"correctness"}
	}
	for _, name := range slices.Concat(v.r.PostForm["judge"], strings.Split(v.field("other_judges"), ",")) {
		if strings.TrimSpace(name) != "" {
			judges = append(judges, strings.TrimSpace(name))
		}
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
	p := c.newPlan(v, "run", "Run on dataset", configuredModel(version))
	p.auditMethod = "ConsoleRunDataset"
	p.nodeIDs = []string{version.Id}
	p.subject = []any{version.Id, version.CreatedAt}
	p.conclude = func(state *workState) string { return c.concludeRun(v, state) }
	p.Form = form
	words := []string{
		"dataset", "run", v.Typed("dataset", "DATASET"),
		"--prompt", version.Name, "--prompt-version", version.TemplateVersion, "--model", cmp.Or(p.Model, "MODEL"),
	}
	for _, name := range form.judges {
		words = append(words, "--judge", name)
	}
	p.Command = v.Command(words...)
	for _, dataset := range form.Datasets {
		if dataset.Name == v.field("dataset") {
			p.nodeIDs = append(p.nodeIDs, dataset.Id)
		}
	}
	if v.Submitted("dataset") {
		p.tasks, p.invalid = form.tasks(v, p.Model)
	}
	return p, nil
}

// tasks returns the run of the baseline, if there is one, and that of the version.
func (f runForm) tasks(v *visit, model string) ([]Task, error) {
	repetitions, err := strconv.ParseInt(v.Typed("repetitions", "1"), 10, 32)
	if err != nil || repetitions < 1 || repetitions > maxRepetitions {
		return nil, badRequest("Repetitions must be 1 to %d.", maxRepetitions)
	}
	if len(f.judges) > maxRunJudges {
		return nil, badRequest("A run takes at most %d judges.", maxRunJudges)
	}
	candidate := RunTask{
		Dataset: v.field("dataset"), Name: v.trimmed("run"), Repetitions: int32(repetitions),
		Prompt: &pb.PromptRequest{Name: f.Prompt.Name, Version: &f.Prompt.Version},
		Judges: f.judges, JudgeModel: v.field("judge_model"),
	}
	baseline := candidate
	if candidate.Name != "" {
		baseline.Name += "-baseline"
	}
	version, err := strconv.ParseInt(f.Baseline, 10, 32)
	switch {
	case f.Baseline == baselineNone:
		return []Task{{Run: &candidate, Model: model}}, nil
	case f.Baseline == baselineItems:
		baseline.Prompt = nil
	case err != nil:
		return nil, badRequest("The baseline must be a version's number, not %.40q.", f.Baseline)
	default:
		baseline.Prompt = &pb.PromptRequest{Name: f.Prompt.Name, Version: new(int32(version))}
	}
	return []Task{{Run: &baseline, Model: model}, {Run: &candidate, Model: model}}, nil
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
