package improve

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

// maxDatasetFileBytes bounds a file of `dataset import`, which is read before anything is stored.
const maxDatasetFileBytes = 256 << 20

// inputColumns are in descending precedence.
var inputColumns = []string{"input", "inputs", "question", "prompt", "query", "user_input"}

var (
	// caseColumns say what an item asks. A file without any of them is a table of variables.
	caseColumns = slices.Concat(inputColumns, []string{"messages", "tools", "variables"})
	itemColumns = slices.Concat(caseColumns, expectedColumns, []string{
		"id", "metadata", marksColumn, questionColumn, "source_response_id", "source_trace_id", "source_span_id",
	})
)

func isItemColumn(name string) bool {
	return slices.Contains(itemColumns, name) || isNamedReference(name)
}

func containsAny(names, wanted []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(wanted, name) })
}

// asVariables returns cells as an object, in which the other columns of the header are empty texts.
func asVariables(cells map[string]json.RawMessage, header []string) string {
	variables := maps.Clone(cells)
	for _, name := range header {
		if variables[name] == nil && !isItemColumn(name) {
			variables[name] = json.RawMessage(`""`)
		}
	}
	return render.CompactJSON(variables)
}

// An itemRow is a row whose values are removed as they are read. Those that remain become metadata.
type itemRow importer.Row

// take removes and returns the value of the first of the columns that has one.
func (r itemRow) take(columns ...string) json.RawMessage {
	for _, name := range columns {
		if value, ok := r.Values[name]; ok {
			delete(r.Values, name)
			return value
		}
	}
	return nil
}

// takeJSON is take for a column whose cells hold JSON.
func (r itemRow) takeJSON(column string) json.RawMessage {
	value := r.take(column)
	if text := []byte(textOf(value)); (r.FromCSV || r.FromParquet) && json.Valid(text) {
		return text
	}
	return value
}

// textOf returns a string without its quotes, "" for null, and any other value as JSON.
func textOf(value json.RawMessage) (text string) {
	if json.Unmarshal(value, &text) != nil {
		return string(value)
	}
	return text
}

// item converts a row. expected is the file's column of expected outputs, or "". If the row has no id, one is derived from
// its content and its dataset.
func (r itemRow) item(dataset, expected string, hasCaseColumn bool) (*pb.DatasetItem, error) {
	id := textOf(r.take("id"))
	item := &pb.DatasetItem{
		Dataset:          dataset,
		SourceResponseId: textOf(r.take("source_response_id")),
		SourceTraceId:    textOf(r.take("source_trace_id")),
		SourceSpanId:     textOf(r.take("source_span_id")),
	}
	values := &pb.DatasetItemJson{Variables: string(r.takeJSON("variables"))}
	if expected != "" {
		values.ExpectedOutput = string(r.take(expected))
	}
	hasExpectedCell := values.ExpectedOutput != "" || slices.Contains(r.Header, expected)
	metadata := r.takeJSON("metadata")
	chat := chatLine{Tools: r.takeJSON("tools")}
	if messages := r.takeJSON("messages"); messages != nil && json.Unmarshal(messages, &chat.Messages) != nil {
		return nil, errors.New(`"messages" is not a JSON array`)
	}
	last := len(chat.Messages) - 1
	if last >= 0 && r.Values["input"] == nil {
		if !hasExpectedCell && last > 0 && roleOf(chat.Messages[last]) == "assistant" {
			values.ExpectedOutput = string(chat.Messages[last])
			chat.Messages = chat.Messages[:last]
		}
		values.Input = render.CompactJSON(chat)
	} else {
		values.Input = string(r.take(inputColumns...))
		if !hasCaseColumn && len(r.Values) > 0 {
			values.Variables = asVariables(r.Values, r.Header)
		}
		isUpdate := id != "" && len(r.Values) == 0
		lacksInput := values.Input+values.Variables == "" && !isUpdate
		if last >= 0 || chat.Tools != nil || lacksInput {
			return nil, fmt.Errorf(`needs either "input", or "messages" with optional "tools" (other columns: %.40q); `+
				"--column NAME=input names another", slices.Sorted(maps.Keys(r.Values)))
		}
	}
	values.Metadata = string(metadata)
	if len(r.Values) > 0 {
		all := maps.Clone(r.Values)
		if textOf(metadata) != "" && json.Unmarshal(metadata, &all) != nil {
			all["metadata"] = metadata
		}
		values.Metadata = render.CompactJSON(all)
	}
	digest := sha256.Sum256(append([]byte(dataset+"\x00"), r.JSON...))
	item.Id = cmp.Or(id, hex.EncodeToString(digest[:12]))
	item.Json = values
	return item, nil
}

// A fileItem is an item with its position in the file.
type fileItem struct {
	*pb.DatasetItem
	where string
	// isVariables is set if the columns became variables.
	isVariables bool
	header      []string
	// question is the cell of questionColumn.
	question string
	// The values that the sheet left out, which the stored item must supply.
	keepsInput, keepsVariables bool
}

func (i fileItem) needsStoredItem() bool { return i.keepsInput || i.keepsVariables }

func (i fileItem) lacksStoredItem(dataset string) error {
	return cli.Usagef("%s: a value of this row was too long for the sheet, and dataset %q has no item with the row's id; "+
		"remove the row if its item was deleted or erased; to copy items to another dataset, %s", i.where, dataset, sheetAlternative)
}

// An ItemFile is a file of dataset items.
type ItemFile struct {
	Source  importer.Source
	Options importer.RowOptions
	// MaxBytes and MaxRows bound its decoded rows.
	MaxBytes, MaxRows int
	// Replace restores the archived items that it has, and archives those that it lacks.
	Replace bool
	// IncludeErased also stores the items that an erasure removed.
	IncludeErased bool
}

func readItems(ctx context.Context, c *cli.Call, dataset string, file ItemFile) (items []fileItem, err error) {
	options := file.Options
	options.Columns = itemColumns
	options.Note = func(text string) { fmt.Fprintf(c.Stderr, "note: %s\n", render.Sanitize(text)) }
	others := map[string]json.RawMessage{}
	unknownMarks := map[string]bool{}
	var repeats repeatedIDs
	size := 0
	hasCaseColumn := false
	expected := expectedColumnOf(ctx, file)
	err = importer.ReadRows(ctx, file.Source, options, func(row importer.Row) error {
		if len(items) == file.MaxRows {
			return fmt.Errorf("there are more than %d rows: split the file", file.MaxRows)
		}
		read := fileItem{
			where: row.Where, header: row.Header,
			keepsInput: itemRow(row).isLeftOut("input"), keepsVariables: itemRow(row).isLeftOut("variables"),
		}
		if err := itemRow(row).decodeMarked(unknownMarks); err != nil {
			return err
		}
		read.question = textOf(itemRow(row).take(questionColumn))
		hasCaseColumn = hasCaseColumn || containsAny(row.Header, caseColumns) || containsAny(slices.Collect(maps.Keys(row.Values)), caseColumns)
		item, err := itemRow(row).item(dataset, expected, hasCaseColumn)
		if err != nil {
			return err
		}
		if read.keepsInput {
			item.Json.Input = ""
		}
		if read.keepsVariables {
			item.Json.Variables = ""
		}
		size += len(row.JSON)
		read.DatasetItem = item
		read.isVariables = !hasCaseColumn && hasCase(item)
		if read.isVariables {
			size += len(item.Json.Variables)
		}
		if size > file.MaxBytes {
			return fmt.Errorf("the rows have more than %d bytes: split the file", file.MaxBytes)
		}
		items = append(items, read)
		maps.Copy(others, row.Values)
		repeats.add(item.Id, row)
		return nil
	})
	if err != nil {
		return nil, cli.Usagef("%s, %w", file.Source.Name, err)
	}
	withoutInput := slices.IndexFunc(items, func(item fileItem) bool { return item.isVariables })
	switch {
	case withoutInput >= 0 && hasCaseColumn:
		return nil, cli.Usagef(`%s, %s: needs "input" or "messages", as later rows have`, file.Source.Name, items[withoutInput].where)
	case withoutInput >= 0:
		fmt.Fprintf(c.Stderr, "note: there is no input column, so these columns become a prompt's variables, and metadata: %.40q; "+
			"if one is the input, name it with --column NAME=input\n", slices.Sorted(maps.Keys(others)))
	case len(others) > 0 && slices.Contains(answerColumns, expected):
		fmt.Fprintf(c.Stderr, "note: %q is the expected output, and these columns become metadata: %.40q; "+
			"--column NAME=expected_output names another\n", expected, slices.Sorted(maps.Keys(others)))
	case len(others) > 0:
		fmt.Fprintf(c.Stderr, "note: these columns become metadata: %.40q\n", slices.Sorted(maps.Keys(others)))
	}
	if len(unknownMarks) > 0 {
		fmt.Fprintf(c.Stderr, "warning: %s names %.40q, which is not a column; unmarked cells are read as text\n",
			marksColumn, slices.Sorted(maps.Keys(unknownMarks))[0])
	}
	if repeats.count > 0 {
		fmt.Fprintf(c.Stderr, "warning: %s %s an earlier row with the same id, first %s\n",
			plural.Count(repeats.count, "row"), plural.Choose(repeats.count, "overwrites", "overwrite"), repeats.first)
	}
	return items, nil
}

// repeatedIDs counts the rows of a file that have the id of an earlier row, but other content.
type repeatedIDs struct {
	digests map[string][sha256.Size]byte
	count   int
	first   string
}

func (r *repeatedIDs) add(id string, row importer.Row) {
	if r.digests == nil {
		r.digests = map[string][sha256.Size]byte{}
	}
	digest := sha256.Sum256(row.JSON)
	earlier, seen := r.digests[id]
	r.digests[id] = digest
	if seen && earlier != digest {
		r.count++
		r.first = cmp.Or(r.first, fmt.Sprintf("%.80q in %s", id, render.Sanitize(row.Where)))
	}
}

// storeItems creates the dataset if it is new, adds the items, and returns the number of those whose source exists.
func storeItems(ctx context.Context, c *cli.Call, dataset string, items []fileItem, file ItemFile) (linked int, err error) {
	if file.Replace && len(items) == 0 {
		return 0, cli.Usagef("the file has no rows, so --replace would archive every item")
	}
	if i := slices.IndexFunc(items, fileItem.needsStoredItem); i >= 0 { // a refused file must not create the dataset
		if _, err := datasets(c).GetDataset(ctx, &pb.DatasetRequest{Dataset: dataset}); status.Code(err) == codes.NotFound {
			return 0, items[i].lacksStoredItem(dataset)
		}
	}
	if _, err := datasets(c).PutDataset(ctx, &pb.Dataset{Name: dataset}); err != nil {
		return 0, err
	}
	m := &merge{Call: c, dataset: dataset, replace: file.Replace, includeErased: file.IncludeErased, stored: map[string]*itemState{}}
	if err := m.match(ctx, items); err != nil {
		return 0, err
	}
	linked, err = m.putItems(ctx, items)
	if err != nil {
		return 0, err
	}
	return linked, m.finish(ctx, items)
}

// ImportItems adds the rows of a file to a dataset, and returns their number. It stores nothing unless it can read all.
func ImportItems(ctx context.Context, c *cli.Call, dataset string, file ItemFile) (int, error) {
	items, err := readItems(ctx, c, dataset, file)
	if err != nil {
		return 0, err
	}
	if len(items) == 0 {
		return 0, cli.Usagef("%s has no rows", file.Source.Name)
	}
	_, err = storeItems(ctx, c, dataset, items, file)
	return len(items), err
}

func newDatasetImportCommand(p *cli.Program) *cobra.Command {
	var options importer.RowOptions
	var replace, includeErased bool
	return p.Client(cli.Verb{
		Use: "import DATASET FILE", Short: "Add the rows of a CSV, Excel, Parquet or JSON file to a dataset", Kind: cli.Upload, Args: cobra.ExactArgs(2),
		Long: `Add the rows of a file, and create the dataset if it is new. A row has "input" and "expected_output", or the
"messages" of a chat. Columns other than these, "id", "tools" and "variables" become metadata. FILE - reads
standard input. Equal rows are one item, so repeating an import changes nothing.

Without an input column, the other columns also become the variables of a prompt. An id that another dataset has gets
a suffix. An empty cell leaves the stored expected output, variables or metadata, but with --replace it clears them.

An item is erased with the call or trace that its row names in "source_response_id" or "source_trace_id". A row whose
source is gone is left out, with a warning, if an erasure removed its item, its source or a subject in its metadata.`,
		Example: "  memory-graph dataset import support cases.csv",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&replace, "replace", false,
				"restore the archived items that the file has, then archive those that it lacks, except items collected from traces")
			cmd.Flags().BoolVar(&includeErased, "include-erased", false, "also store the rows that an erasure removed, as for a user who has returned")
			cmd.Flags().StringVar(&options.Encoding, "encoding", "", "character encoding of a file without a byte order mark, such as windows-1252 (default UTF-8)")
			cmd.Flags().StringArrayVar(&options.Meanings, "column", nil,
				"NAME=MEANING: read a column as input, expected_output, id, messages, tools, variables or metadata; may be repeated")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			content, err := c.ReadAtMost(args[1], maxDatasetFileBytes)
			if err != nil {
				return err
			}
			source := importer.Source{Name: args[1], Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }}
			file := ItemFile{
				Source: source, Options: options, MaxBytes: maxDatasetFileBytes, MaxRows: math.MaxInt,
				Replace: replace, IncludeErased: includeErased,
			}
			items, err := readItems(ctx, c, args[0], file)
			if err != nil {
				return err
			}
			linked, err := storeItems(ctx, c, args[0], items, file)
			if err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, datasets(c).GetDataset, &pb.DatasetRequest{Dataset: args[0]}, func(d *pb.Dataset) string {
				return render.Fields("dataset", d.Name, "lines read", fmt.Sprint(len(items)), "items", fmt.Sprint(d.ItemCount),
					"linked", fmt.Sprintf("%d of %s to a source call or trace", linked,
						plural.Count(len(items), "line")))
			})
		},
	})
}
