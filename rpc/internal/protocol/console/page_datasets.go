package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/textdiff"
)

const (
	datasetRows   = 50
	runRows       = 20
	promptRunRows = 5
)

func (c *console) datasets() graphgrpc.DatasetServiceClient {
	return graphgrpc.NewDatasetServiceClient(c.cfg.Conn)
}

// datasetsPage lists the datasets. With the parameter `call` it offers to add that call to one.
func (c *console) datasetsPage(v *visit) error {
	v.Section = "datasets"
	list, err := c.datasets().ListDatasets(v.ctx, &pb.ListDatasetsRequest{PageToken: v.Param("page")})
	if err != nil {
		return err
	}
	return v.show("datasets", "Datasets", list)
}

// addToDataset creates a dataset if it is new, and adds the call, if the address names one.
func (c *console) addToDataset(v *visit) (string, error) {
	d, err := c.datasets().PutDataset(v.ctx, &pb.Dataset{Name: strings.TrimSpace(v.field("dataset"))})
	if err != nil || v.Param("call") == "" {
		return link("datasets", d.GetId()), err
	}
	item := &pb.DatasetItem{Dataset: d.Name, SourceResponseId: v.Param("call"), Archived: new(false)}
	if expected := v.field("expected"); strings.TrimSpace(expected) != "" {
		item.ExpectedOutput = structpb.NewStringValue(expected)
	} else {
		// Unlike PutItem, this does not make the recorded answer the expected one by default.
		req := &pb.AddDatasetItemsRequest{Dataset: d.Name, Ids: []string{v.Param("call")}, ExpectAnswers: v.field("expect_answer") != ""}
		if _, err := c.datasets().AddItems(v.ctx, req); err != nil {
			return "", err
		}
	}
	item, err = c.datasets().PutItem(v.ctx, item)
	return link("dataset-items", item.GetId()), err
}

func (c *console) datasetPage(v *visit) error {
	v.Section = "datasets"
	d, err := c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: v.r.PathValue("id")})
	if err != nil {
		return err
	}
	list, err := c.datasets().ListItems(v.ctx, &pb.ListDatasetItemsRequest{
		Dataset: d.Name, NewestFirst: true, IncludeArchived: v.Param("archived") != "", AsJson: true, Limit: datasetRows, PageToken: v.Param("page"),
	})
	if err != nil {
		return err
	}
	var rows []itemRow
	for _, item := range list.Items {
		question := cmp.Or(questionOf(item.Json.GetInput()), questionOf(item.Json.GetVariables()))
		rows = append(rows, itemRow{DatasetItem: item, Question: question, Expected: messageText(parseOutput(item.Json.GetExpectedOutput()))})
	}
	return v.show("dataset", d.Name, struct {
		Dataset *pb.Dataset
		List    *pb.ListDatasetItemsResponse
		Rows    []itemRow
	}{Dataset: d, List: list, Rows: rows})
}

type itemRow struct {
	*pb.DatasetItem
	Question, Expected string
}

type itemView struct {
	*pb.DatasetItem
	Turn  *turn
	Folds []spanContent
}

func (c *console) datasetItemPage(v *visit) error {
	v.Section = "datasets"
	item, err := c.datasets().GetItem(v.ctx, &pb.DatasetItemRequest{Id: v.r.PathValue("id"), AsJson: true})
	if err != nil {
		return err
	}
	b := c.newBuilder(v, wholeLimits)
	b.itemNodeID = stored.ItemNodeID(item.Id)
	in := parseInput(item.Json.GetInput())
	view := itemView{DatasetItem: item, Turn: b.inputTurn(in)}
	view.Turn.Answered = b.expectedOutput("expected", item.Json.GetExpectedOutput())
	add := func(label, value string, open bool) {
		if text := unquoted(value); text != "" {
			view.Folds = append(view.Folds, spanContent{Label: label, Body: b.data(text), Open: open})
		}
	}
	add("Variables", item.Json.GetVariables(), !in.isChat)
	add("Metadata", item.Json.GetMetadata(), false)
	if len(in.Tools) > 0 {
		add("Tool definitions", message.JSONText(in.Tools), false)
	}
	if in.isChat {
		add("Input as JSON", item.Json.GetInput(), false)
	}
	return v.show("dataset_item", "Dataset item", view)
}

func (c *console) deleteDatasetItem(v *visit) (string, error) {
	_, err := c.datasets().DeleteItem(v.ctx, &pb.DatasetItemRequest{Id: v.r.PathValue("id")})
	return link("datasets", v.field("dataset")), err
}

// A runsView is some runs, and for one or two of them their results by item.
type runsView struct {
	Dataset *pb.Dataset
	Runs    []*pb.DatasetRun
	Rows    []resultRow
	Next    string
	// Pairs has an element for each row of a comparison, and Verdict is set on its first page.
	Pairs         []*pb.DatasetRunPair
	Verdict       *pb.DatasetVerdict
	lowerIsBetter []string
	// Tested is the prompt version of the candidate, or nil.
	Tested *pb.Prompt
}

// A resultRow is an item with its result in each run.
type resultRow struct {
	ItemID, Question string
	Expected         *entry
	Results          []runResult
	// Difference is set if two outputs share some of their lines.
	Difference []textdiff.Line
}

// A runResult has no DatasetRunItem if its run lacks the item.
type runResult struct {
	*pb.DatasetRunItem
	Entry      *entry
	HasContext bool
}

// Differs reports whether the two results have different values of a score.
func (r resultRow) Differs(name string) bool {
	return len(r.Results) == 2 && !proto.Equal(r.Results[0].GetScores()[name], r.Results[1].GetScores()[name])
}

// addRow takes one result for each run, of which one may be nil.
func (view *runsView) addRow(b *builder, results ...*pb.DatasetRunItem) {
	item := cmp.Or(results...)
	anchor := fmt.Sprint("item-", len(view.Rows))
	row := resultRow{
		ItemID: item.GetItemId(), Question: questionOf(encodeValue(item.GetInput())),
		Expected: b.expectedOutput(anchor+"-expected", encodeValue(item.GetExpectedOutput())),
	}
	var texts []string
	for i, result := range results {
		output := encodeValue(result.GetOutput())
		e := b.output(view.Runs[i].Name, fmt.Sprint(anchor, "-run-", i), output)
		e.Error = cmp.Or(result.GetError(), e.Error)
		row.Results = append(row.Results, runResult{DatasetRunItem: result, Entry: e, HasContext: b.hasInput(result.GetResponseId())})
		texts = append(texts, messageText(parseOutput(output)))
	}
	lines := textdiff.Lines(texts[0], texts[len(texts)-1], 1)
	isShared := func(l textdiff.Line) bool { return l.Op != '+' && l.Op != '-' && l.Text != "" }
	if slices.ContainsFunc(lines, isShared) {
		row.Difference = lines
	}
	view.Rows = append(view.Rows, row)
}

// hasInput reports whether the context of a call can be read, and has a message.
func (b *builder) hasInput(responseID string) bool {
	if responseID == "" {
		return false
	}
	seen, err := b.calls.GetContext(b.v.ctx, &pb.GetContextRequest{ResponseId: responseID, PageSize: 1})
	return err == nil && len(seen.Messages) > 0
}

// Amount formats a cost that may be unknown.
func (runsView) Amount(value *float64, currency string) string {
	if value == nil {
		return absent
	}
	return strings.TrimSpace(amount(*value) + " " + currency)
}

// Tone returns the CSS class of a change or an outcome.
func (runsView) Tone(change string) string {
	return map[string]string{
		"better": "good", "worse": "bad", "crashed": "bad", "missing": "warn", "changed": "warn", "incomplete": "warn",
	}[change]
}

// PrefersLower reports whether the request, as opposed to a definition, takes a lower value of a score to be better.
func (view runsView) PrefersLower(name string) bool { return slices.Contains(view.lowerIsBetter, name) }

func (c *console) runsPage(v *visit) error {
	v.Section = "datasets"
	name := v.Param("dataset")
	list, err := c.datasets().ListRuns(v.ctx, &pb.ListDatasetRunsRequest{Dataset: name, Limit: runRows, PageToken: v.Param("page")})
	view := runsView{Runs: list.GetRuns(), Next: list.GetNextPageToken()}
	if err == nil && name != "" {
		view.Dataset, err = c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: name})
	}
	if err != nil {
		return err
	}
	return v.show("dataset_runs", cmp.Or(view.Dataset.GetName(), "Runs"), view)
}

// experimentsOf returns the latest runs that used a version of a prompt. An error does not fail the prompt's page.
func (c *console) experimentsOf(v *visit, p *pb.Prompt) (view runsView) {
	if p.Version == 0 {
		return view
	}
	list, err := c.datasets().ListRuns(v.ctx, &pb.ListDatasetRunsRequest{Prompt: p.Name, PromptVersion: p.Version, Limit: promptRunRows})
	if err != nil {
		v.noteCut("Experiments are unavailable: %s", problem(err))
	}
	return runsView{Runs: list.GetRuns(), Next: list.GetNextPageToken()}
}

// resultsPage shows the run `baseline`, beside the run `candidate` if there is one.
func (c *console) resultsPage(v *visit) error {
	v.Section = "datasets"
	if v.Param("candidate") == "" {
		reply, err := c.datasets().GetRun(v.ctx, &pb.GetDatasetRunRequest{Run: v.Param("baseline"), Limit: datasetRows, PageToken: v.Param("page")})
		if err != nil {
			return err
		}
		view := runsView{Runs: []*pb.DatasetRun{reply.Run}, Next: reply.NextPageToken}
		b := c.newBuilder(v, wholeLimits)
		for _, result := range reply.Items {
			view.addRow(b, result)
		}
		return v.show("dataset_results", reply.Run.Name, view)
	}
	lower := v.r.URL.Query()["lower"]
	reply, err := c.datasets().CompareRuns(v.ctx, &pb.CompareDatasetRunsRequest{
		Baseline: v.Param("baseline"), Candidate: v.Param("candidate"), Limit: datasetRows, PageToken: v.Param("page"),
		WorseFirst: true, LowerIsBetter: lower,
	})
	if err != nil {
		return err
	}
	view := runsView{
		Runs: []*pb.DatasetRun{reply.Baseline, reply.Candidate}, Next: reply.NextPageToken,
		Pairs: reply.Pairs, Verdict: reply.Verdict, lowerIsBetter: lower,
		Tested: c.testedVersion(v, reply.Pairs),
	}
	b := c.newBuilder(v, wholeLimits)
	for _, pair := range reply.Pairs {
		view.addRow(b, pair.Baseline, pair.Candidate)
	}
	ranOn := reply.Candidate.Metadata.GetStructValue().GetFields()["model"].GetStringValue()
	named := configuredModel(view.Tested)
	if ranOn != "" && named != "" && allowedModel([]string{ranOn}, named) == "" {
		v.warnings.add(fmt.Sprintf("Version %d names the model %.80q, but ran on %.80q.", view.Tested.Version, named, ranOn))
	}
	return v.show("dataset_results", "Compare runs", view)
}

// testedVersion returns the managed prompt of the candidate's first call, or nil.
func (c *console) testedVersion(v *visit, pairs []*pb.DatasetRunPair) *pb.Prompt {
	at := slices.IndexFunc(pairs, func(p *pb.DatasetRunPair) bool { return p.Candidate.GetResponseId() != "" })
	if at < 0 {
		return nil
	}
	node, _ := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: pairs[at].Candidate.ResponseId}) // it may be archived
	call := stored.Call(node)
	number, err := strconv.ParseInt(call.GetPromptVersion(), 10, 32)
	if err != nil {
		return nil
	}
	version, _ := c.prompts().GetPrompt(v.ctx, &pb.PromptRequest{Name: call.GetPromptName(), Version: new(int32(number))}) // it may be deleted
	return version
}

// IsPromoted reports whether the tested version is in production.
func (view runsView) IsPromoted() bool { return slices.Contains(view.Tested.GetLabels(), "production") }

// IsUnscored reports whether a pair is the same only because it has no score to compare.
func (runsView) IsUnscored(p *pb.DatasetRunPair) bool {
	return p.Change == "same" && len(p.Baseline.GetScores()) == 0
}

// Unchanged divides the verdict's count of same pairs by whether they are scored, as far as the first page shows that.
func (view runsView) Unchanged() map[string]int32 {
	same := view.Verdict.Same
	var scored int64
	var unscored int32
	for _, score := range view.Runs[0].Summary.GetScores() {
		scored = max(scored, score.Count)
	}
	for _, pair := range view.Pairs {
		if view.IsUnscored(pair) {
			unscored++
		}
	}
	switch {
	case scored == 0:
		return map[string]int32{"Not scored": same}
	case view.Next != "" && scored < int64(view.Runs[0].ItemCount):
		return map[string]int32{"Same or not scored": same}
	case unscored > 0:
		return map[string]int32{"Same": same - unscored, "Not scored": unscored}
	}
	return map[string]int32{"Same": same}
}
