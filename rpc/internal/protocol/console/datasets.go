package console

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	datasetRows   = 50
	runRows       = 20
	promptRunRows = 5
)

func (c *console) datasets() graphgrpc.DatasetServiceClient {
	return graphgrpc.NewDatasetServiceClient(c.cfg.Conn)
}

// A datasetView formats the values of datasets and runs for a template.
type datasetView struct{}

// Brief returns the beginning of a value. Of a conversation it takes the last message.
func (d datasetView) Brief(v *structpb.Value) string {
	const runes = 400
	members := v.GetStructValue().GetFields()
	if messages := members["messages"].GetListValue().GetValues(); len(messages) > 0 {
		return d.Brief(messages[len(messages)-1])
	}
	if content := members["content"].GetStringValue(); content != "" && members["role"] != nil {
		return excerpt(content, runes)
	}
	if text, isText := v.AsInterface().(string); isText || v == nil {
		return excerpt(text, runes)
	}
	text, _ := v.MarshalJSON() // it was decoded from JSON
	return excerpt(string(text), runes)
}

// Whole returns JSON text indented, or the string that it is.
func (datasetView) Whole(text string) string {
	var indented bytes.Buffer
	if json.Unmarshal([]byte(text), &text) == nil || json.Indent(&indented, []byte(text), "", "  ") != nil {
		return text
	}
	return indented.String()
}

// Amount formats a cost that may be unknown.
func (datasetView) Amount(value *float64, currency string) string {
	if value == nil {
		return absent
	}
	return strings.TrimSpace(amount(*value) + " " + currency)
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
	item := &pb.DatasetItem{Dataset: d.Name, SourceResponseId: v.Param("call")}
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
		Dataset: d.Name, NewestFirst: true, Limit: datasetRows, PageToken: v.Param("page"),
	})
	if err != nil {
		return err
	}
	return v.show("dataset", d.Name, struct {
		datasetView
		Dataset *pb.Dataset
		List    *pb.ListDatasetItemsResponse
	}{Dataset: d, List: list})
}

func (c *console) datasetItemPage(v *visit) error {
	v.Section = "datasets"
	item, err := c.datasets().GetItem(v.ctx, &pb.DatasetItemRequest{Id: v.r.PathValue("id"), AsJson: true})
	if err != nil {
		return err
	}
	return v.show("dataset_item", "Dataset item", struct {
		datasetView
		*pb.DatasetItem
	}{DatasetItem: item})
}

func (c *console) deleteDatasetItem(v *visit) (string, error) {
	_, err := c.datasets().DeleteItem(v.ctx, &pb.DatasetItemRequest{Id: v.r.PathValue("id")})
	return link("datasets", v.field("dataset")), err
}

// A runsView is some runs, and for one or two of them their results by item.
type runsView struct {
	datasetView
	Dataset *pb.Dataset
	Runs    []*pb.DatasetRun
	Rows    [][]*pb.DatasetRunItem
	Next    string
	// Pairs has an element for each row of a comparison, and Verdict is set on its first page.
	Pairs         []*pb.DatasetRunPair
	Verdict       *pb.DatasetVerdict
	lowerIsBetter []string
}

// Differs reports whether the two results of a row have different values of a score.
func (runsView) Differs(row []*pb.DatasetRunItem, name string) bool {
	return len(row) == 2 && !proto.Equal(row[0].GetScores()[name], row[1].GetScores()[name])
}

// Tone returns the CSS class of a change or an outcome.
func (runsView) Tone(change string) string {
	return map[string]string{
		"better": "good", "worse": "bad", "crashed": "bad", "missing": "warn", "changed": "warn", "incomplete": "warn",
	}[change]
}

// PrefersLower reports whether the request, as opposed to a definition, takes a lower value of a score to be better.
func (view runsView) PrefersLower(name string) bool { return slices.Contains(view.lowerIsBetter, name) }

// Item returns the result of a row that stands for its item.
func (runsView) Item(row []*pb.DatasetRunItem) *pb.DatasetRunItem { return cmp.Or(row...) }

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
		v.Cuts = append(v.Cuts, reply.Warnings...)
		return v.show("dataset_results", reply.Run.Name, runsView{
			Runs: []*pb.DatasetRun{reply.Run}, Rows: slices.Collect(slices.Chunk(reply.Items, 1)), Next: reply.NextPageToken,
		})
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
	}
	for _, pair := range reply.Pairs {
		view.Rows = append(view.Rows, []*pb.DatasetRunItem{pair.Baseline, pair.Candidate})
	}
	v.Cuts = append(v.Cuts, reply.Warnings...)
	return v.show("dataset_results", "Compare runs", view)
}
