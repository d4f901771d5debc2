package render

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Sheet is a result that is shown as a table or as CSV.
type Sheet struct {
	heading []string
	rows    [][]string
	// text, if not empty, is shown in place of the table.
	text string
}

func (s Sheet) String() string {
	const cellWidth = 40
	if s.text != "" {
		return s.text
	}
	return TableWithCellWidth(s.heading, s.rows, cellWidth)
}

// paragraphs joins texts with empty lines between them.
func paragraphs(texts ...string) string {
	for i := range texts {
		texts[i] = strings.TrimRight(texts[i], "\n")
	}
	return strings.Join(texts, "\n\n") + "\n"
}

// ShowSheet prints a reply, or its sheet if the format is a table or CSV.
func (o *Printer) ShowSheet(m proto.Message, s Sheet) error {
	if o.Format == FormatCSV {
		return o.CSV(s.heading, s.rows)
	}
	return o.Show(m, s.String)
}

// CompactJSON encodes a value that was decoded from JSON, or is made of strings.
func CompactJSON(v any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // such values always encode
	return strings.TrimSpace(text.String())
}

// valueCell returns a string as it is, and any other value as JSON.
func valueCell(v *structpb.Value) string {
	if text, isText := v.AsInterface().(string); isText || v == nil {
		return text
	}
	return CompactJSON(v.AsInterface())
}

// Datasets lists datasets.
func Datasets(reply *pb.ListDatasetsResponse) Sheet {
	s := Sheet{heading: []string{"name", "items", "runs", "created", "description"}}
	for _, d := range reply.Datasets {
		s.rows = append(s.rows, []string{d.Name, fmt.Sprint(d.ItemCount), fmt.Sprint(d.RunCount), Timestamp(d.CreatedAt), d.GetDescription()})
	}
	return s
}

// StoredItem confirms the put of an item.
func StoredItem(item *pb.DatasetItem) string {
	text := Sanitize("stored item " + item.Id + " in dataset " + item.Dataset)
	if item.Inferred {
		text += "\nits input is inferred from an imported conversation"
	}
	if item.Incomplete {
		text += "\nits input lacks a part of what the model saw, which was deleted or never recorded"
	}
	return text
}

// CollectedItems reports what a selection of calls added to a dataset.
func CollectedItems(r *pb.AddDatasetItemsResponse, skipsDuplicates bool) string {
	text := fmt.Sprintf("%d added, %d already in the dataset, %d skipped", r.Added, r.Existing, r.Skipped)
	if r.Updated > 0 {
		text += fmt.Sprintf("\nexpected outputs updated: %d", r.Updated)
	}
	switch {
	case r.Duplicates == 0:
		return text
	case skipsDuplicates:
		return fmt.Sprintf("%s\nduplicates left out: %d", text, r.Duplicates)
	}
	return fmt.Sprintf("%s\nnew distinct cases: %d, duplicates: %d", text, r.Added-r.Duplicates, r.Duplicates)
}

// DatasetItems lists items.
func DatasetItems(reply *pb.ListDatasetItemsResponse) Sheet {
	s := Sheet{heading: []string{"id", "input", "expected_output", "metadata", "source"}}
	cell := func(v *structpb.Value, text string) string {
		_ = json.Unmarshal([]byte(text), &text) // any value but a string stays JSON text
		return valueCell(v) + text
	}
	for _, item := range reply.Items {
		s.rows = append(s.rows, []string{
			item.Id, cell(item.Input, item.Json.GetInput()), cell(item.ExpectedOutput, item.Json.GetExpectedOutput()),
			cell(item.Metadata, item.Json.GetMetadata()), cmp.Or(item.SourceResponseId, item.SourceTraceId),
		})
	}
	return s
}

func runScoreNames(runs ...*pb.DatasetRun) (ofResults, ofRuns []string) {
	results, own := map[string]*pb.ScoreSummary{}, map[string]*pb.ScoreSummary{}
	for _, run := range runs {
		maps.Copy(results, run.Summary.GetScores())
		maps.Copy(own, run.Summary.GetRunScores())
	}
	return slices.Sorted(maps.Keys(results)), slices.Sorted(maps.Keys(own))
}

func summaryCells(names []string, scores map[string]*pb.ScoreSummary) (cells []string) {
	for _, name := range names {
		var parts []string
		s := cmp.Or(scores[name], &pb.ScoreSummary{})
		if s.Mean != nil {
			parts = append(parts, strconv.FormatFloat(*s.Mean, 'g', 6, 64))
		}
		for _, label := range slices.Sorted(maps.Keys(s.Labels)) {
			parts = append(parts, fmt.Sprintf("%s: %d", label, s.Labels[label]))
		}
		cells = append(cells, strings.Join(parts, ", "))
	}
	return cells
}

// Runs lists runs with their summaries.
func Runs(reply *pb.ListDatasetRunsResponse) Sheet {
	s := runsSheet(reply.Runs...)
	s.text = runsWithCoverage(reply.Runs...).String()
	names, _ := runScoreNames(reply.Runs...)
	for _, name := range names { // in CSV a mean stays a number
		s.heading = append(s.heading, name+" items")
		for i, run := range reply.Runs {
			s.rows[i] = append(s.rows[i], integer(run.Summary.GetScores()[name].GetCount()))
		}
	}
	return s
}

// runsWithCoverage is runsSheet with the number of items behind each score.
func runsWithCoverage(runs ...*pb.DatasetRun) Sheet {
	s := runsSheet(runs...)
	ofResults, ofRuns := runScoreNames(runs...)
	for i, run := range runs {
		cells := s.rows[i][len(s.heading)-len(ofResults)-len(ofRuns):]
		for j, name := range ofResults {
			cells[j] = fmt.Sprintf("%s (%d of %d scored)", cmp.Or(cells[j], "-"), run.Summary.GetScores()[name].GetCount(), run.ItemCount)
		}
	}
	return s
}

func runsSheet(runs ...*pb.DatasetRun) Sheet {
	ofResults, ofRuns := runScoreNames(runs...)
	s := Sheet{heading: slices.Concat(
		[]string{"dataset", "run", "items", "errors", "tokens", "cost", "currency", "unpriced_calls"}, ofResults, ofRuns)}
	for _, run := range runs {
		sum := cmp.Or(run.Summary, &pb.DatasetRunSummary{})
		s.rows = append(s.rows, slices.Concat([]string{
			run.Dataset, run.Name, fmt.Sprint(run.ItemCount), fmt.Sprint(sum.Errors), integer(sum.TotalTokens), decimal(sum.Cost),
			sum.Currency, fmt.Sprint(sum.UnpricedCalls),
		}, summaryCells(ofResults, sum.Scores), summaryCells(ofRuns, sum.RunScores)))
	}
	return s
}

// resultsSheet has a row for each item, with one result or nil for each run.
func resultsSheet(items [][]*pb.DatasetRunItem, runs ...*pb.DatasetRun) Sheet {
	names, _ := runScoreNames(runs...)
	s := Sheet{heading: []string{"item", "expected_output"}}
	for _, run := range runs {
		for _, column := range append([]string{"output", "cost"}, names...) {
			if len(runs) > 1 {
				column = run.Name + " " + column
			}
			s.heading = append(s.heading, column)
		}
	}
	for _, results := range items {
		row := []string{cmp.Or(results...).GetItemId(), valueCell(cmp.Or(results...).GetExpectedOutput())}
		for _, result := range results {
			result = cmp.Or(result, &pb.DatasetRunItem{})
			row = append(row, outputCell(result), decimal(result.Cost))
			for _, name := range names {
				row = append(row, resultScoreCell(result, name))
			}
		}
		s.rows = append(s.rows, row)
	}
	return s
}

func outputCell(result *pb.DatasetRunItem) string {
	if result.GetError() != "" {
		return "error: " + result.Error
	}
	return valueCell(result.GetOutput())
}

// resultScoreCell shows a mean of repetitions with as many digits as the mean of a run.
func resultScoreCell(result *pb.DatasetRunItem, name string) string {
	if mean, isNumber := result.GetScores()[name].AsInterface().(float64); isNumber && result.AveragedRepetitions > 1 {
		return strconv.FormatFloat(mean, 'g', 6, 64)
	}
	return valueCell(result.GetScores()[name])
}

// RunResults lists the results of a run. Only its CSV has each item's input and metadata.
func RunResults(reply *pb.DatasetRunResponse) Sheet {
	s := resultsSheet(slices.Collect(slices.Chunk(reply.Items, 1)), reply.Run)
	if slices.ContainsFunc(reply.Items, func(result *pb.DatasetRunItem) bool { return result.Repetition > 0 }) {
		s.heading = append(s.heading, "repetition")
		for i, result := range reply.Items {
			s.rows[i] = append(s.rows[i], fmt.Sprint(result.Repetition))
		}
	}
	s.text = paragraphs(runsWithCoverage(reply.Run).String(), s.String())
	s.heading = append(s.heading, "input", "metadata")
	for i, result := range reply.Items {
		s.rows[i] = append(s.rows[i], valueCell(result.Input), valueCell(result.ItemMetadata))
	}
	return s
}
