package improve

// This file merges the rows of a file with the items that their dataset has.

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

type digest = [sha256.Size]byte

var noValue = valueDigest("")

// valueDigest identifies a JSON value, apart from the spaces and escapes that a sheet changes.
func valueDigest(value string) digest {
	cell, isJSON := cellOf(value)
	return sha256.Sum256(fmt.Append(nil, isJSON, cell))
}

// membersDigest also ignores the order of an object's members, which may be columns.
func membersDigest(value string) digest {
	members := map[string]digest{}
	for name, member := range membersOf(value) {
		members[name] = valueDigest(string(member))
	}
	if len(members) == 0 {
		return valueDigest(value)
	}
	return sha256.Sum256(fmt.Appendf(nil, "%x", members)) // fmt sorts the keys
}

// wordsDigest ignores the spaces and line breaks of a text.
func wordsDigest(text string) digest {
	return sha256.Sum256([]byte(strings.Join(strings.Fields(text), " ")))
}

// isJSONAsText reports whether a value is a string that spells a stored JSON value.
func isJSONAsText(value string, stored digest) bool {
	text := textOf(json.RawMessage(value))
	return valueDigest(value) != stored && json.Valid([]byte(text)) && valueDigest(text) == stored
}

// A testCase identifies what an item asks.
type testCase struct{ input, variables digest }

func hasCase(item *pb.DatasetItem) bool { return item.Json.Input+item.Json.Variables != "" }

// An itemState has the digests of an item's values, so that a large dataset fits in memory.
type itemState struct {
	testCase
	expected, metadata digest
	question           digest
	sources            [3]string
	archived           bool
	collected          bool
	// isMarked is set if the input is incomplete or inferred. A put with an input removes that mark.
	isMarked bool
}

func stateOf(item *pb.DatasetItem) *itemState {
	return &itemState{
		testCase:  testCase{valueDigest(item.Json.GetInput()), membersDigest(item.Json.GetVariables())},
		expected:  valueDigest(item.Json.GetExpectedOutput()),
		metadata:  membersDigest(importer.MaskedMetadata(item.Json.GetMetadata())), // a row's mask is no edit
		question:  wordsDigest(questionCell(item)),
		sources:   [3]string{item.SourceResponseId, item.SourceTraceId, item.SourceSpanId},
		archived:  item.GetArchived(),
		collected: hasSource(item),
		isMarked:  item.Incomplete || item.Inferred,
	}
}

// A merge is one import into a dataset.
type merge struct {
	*cli.Call
	dataset string
	replace bool
	stored  map[string]*itemState
	// The ids of the rows that got another id, that were archived, and that have an empty cell for a stored value.
	renamed, archived, emptied []string
	// The ids of the rows that turn a JSON value into text, and whose cell of questionColumn was edited.
	unmarked, reworded []string
	// includeErased is that of ItemFile.
	includeErased bool
}

// derivedID is the id of a row whose own id is taken by another dataset.
func (m *merge) derivedID(id string) string {
	sum := sha256.Sum256([]byte(m.dataset + "\x00" + id))
	return fmt.Sprintf("%.40s-%x", id, sum[:6])
}

// match reads the dataset, and gives each row the id under which an earlier import stored it.
func (m *merge) match(ctx context.Context, rows []fileItem) error {
	all := &pb.ListDatasetItemsRequest{Dataset: m.dataset, IncludeArchived: true, AsJson: true, Limit: itemsPerPage}
	all.ChatRequest = slices.ContainsFunc(rows, func(row fileItem) bool { return row.question != "" })
	for page, err := range client.Pages(ctx, datasets(m.Call).ListItems, all) {
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			m.stored[item.Id] = stateOf(item)
		}
	}
	for _, row := range rows {
		if derived := m.derivedID(row.Id); m.stored[row.Id] == nil && m.stored[derived] != nil {
			row.Id = derived
		}
		old := m.stored[row.Id]
		if row.needsStoredItem() && old == nil {
			return row.lacksStoredItem(m.dataset)
		}
		if row.isVariables && old != nil && old.input != noValue {
			return cli.Usagef("%s: item %q has an input, but the file has no such column; --column NAME=input names it", row.where, row.Id)
		}
		if old != nil {
			m.noteSurprises(row, old)
		}
	}
	return nil
}

// noteSurprises finds the edits of a sheet that have no effect, or one that the sheet does not show.
func (m *merge) noteSurprises(row fileItem, old *itemState) {
	hasSameInput := row.Json.Input == "" || valueDigest(row.Json.Input) == old.input
	if hasSameInput && row.question != "" && wordsDigest(row.question) != old.question {
		m.reworded = append(m.reworded, row.Id)
	}
	if isJSONAsText(row.Json.Input, old.input) || isJSONAsText(row.Json.ExpectedOutput, old.expected) {
		m.unmarked = append(m.unmarked, row.Id)
	}
}

func isMetadataColumn(name string) bool {
	return name == "metadata" || !isItemColumn(name)
}

// reduce removes the values that are stored already from a row, and reports whether it still changes its item.
func (m *merge) reduce(row fileItem) (changes bool) {
	old := m.stored[row.Id]
	if old == nil {
		return true
	}
	now := stateOf(row.DatasetItem)
	hasNewSource := now.sources != old.sources && now.sources != [3]string{}
	// The server renews the variables that repeat an earlier input only if it gets the input.
	mayRenew := row.Json.Variables != "" && now.variables != old.variables && !old.isMarked
	needsInput := hasNewSource || mayRenew // with an input, the server does not copy the source
	for _, field := range []struct {
		value     *string
		isSame    bool
		hasColumn bool
	}{
		{&row.Json.Input, now.input == old.input && !needsInput, false},
		{&row.Json.ExpectedOutput, now.expected == old.expected, slices.ContainsFunc(row.header, isExpectedColumn)},
		{&row.Json.Variables, now.variables == old.variables || row.keepsVariables, slices.Contains(row.header, "variables")},
		{&row.Json.Metadata, now.metadata == old.metadata, slices.ContainsFunc(row.header, isMetadataColumn)},
	} {
		isEmptied := *field.value == "" && field.hasColumn
		switch {
		case field.isSame:
			*field.value = ""
		case isEmptied && m.replace:
			*field.value = "null"
		case isEmptied:
			m.emptied = append(m.emptied, row.Id)
		}
		changes = changes || *field.value != ""
	}
	if old.archived {
		m.archived = append(m.archived, row.Id)
	}
	if old.archived && m.replace {
		row.Archived = new(false)
	}
	return changes || hasNewSource || row.Archived != nil
}

// put stores an item, under a derived id if another dataset has its own.
func (m *merge) put(ctx context.Context, item *pb.DatasetItem) error {
	reply, err := datasets(m.Call).PutItem(ctx, item)
	if status.Code(err) == codes.AlreadyExists && hasCase(item) {
		item.Id = m.derivedID(item.Id)
		reply, err = datasets(m.Call).PutItem(ctx, item)
		if !isErasedItem(err) {
			m.renamed = append(m.renamed, item.Id)
		}
	}
	if err == nil {
		m.stored[item.Id] = stateOf(reply)
	}
	return err
}

// finish handles the items that the file lacks, and reports. Every row must be stored, or left out as erased.
func (m *merge) finish(ctx context.Context, rows []fileItem) error {
	lacking := maps.Clone(m.stored)
	cases := map[testCase]bool{}
	for _, row := range rows {
		if item := m.stored[row.Id]; item != nil {
			cases[item.testCase] = true
		}
		delete(lacking, row.Id)
	}
	var surplus, collected, outdated []string
	for _, id := range slices.Sorted(maps.Keys(lacking)) {
		item := lacking[id]
		switch {
		case item.archived:
			continue
		case item.collected:
			collected = append(collected, id)
		default:
			surplus = append(surplus, id)
		}
		stays := item.collected || !m.replace
		if stays && cases[item.testCase] {
			outdated = append(outdated, id)
		}
	}
	m.report("note: rows that got a new id, because another dataset has theirs", m.renamed)
	m.report(fmt.Sprintf("note: rows whose %q differs from their input, and was ignored", questionColumn), m.reworded)
	m.report("warning: rows whose JSON input or expected output is now text, because "+marksColumn+" does not name it", m.unmarked)
	m.report("warning: older items that have the same input as a row, and stay beside it", outdated)
	if !m.replace {
		m.report("warning: rows whose items stay archived, unless --replace restores them", m.archived)
		m.report("warning: empty cells whose stored values stay, unless --replace clears them", m.emptied)
		isTable := len(rows) > 0 && rows[0].header != nil
		if isTable || len(outdated) > 0 {
			m.report("note: items that the file lacks, which --replace would archive", surplus)
		}
		return nil
	}
	for i, id := range surplus {
		if err := m.archive(ctx, id); err != nil {
			fmt.Fprintf(m.Stderr, "all rows are stored, but only %d of %s %s archived; repeat the import\n", i,
				plural.Count(len(surplus), "item"), plural.Choose(i, "is", "are"))
			return err
		}
	}
	fmt.Fprintf(m.Stderr, "replaced the items: %d archived, %d restored, %d kept because %s collected from traces\n",
		len(surplus), len(m.archived), len(collected), plural.Choose(len(collected), "it was", "they were"))
	return nil
}

func (m *merge) report(what string, ids []string) {
	if len(ids) > 0 {
		fmt.Fprintf(m.Stderr, "%s: %d (first: %q)\n", what, len(ids), ids[0])
	}
}

func (m *merge) archive(ctx context.Context, id string) error {
	_, err := datasets(m.Call).GetItem(ctx, &pb.DatasetItemRequest{Id: id, AsJson: true})
	if status.Code(err) == codes.NotFound {
		return nil // a put would create the deleted item again
	}
	if err == nil {
		_, err = datasets(m.Call).PutItem(ctx, &pb.DatasetItem{Id: id, Dataset: m.dataset, Archived: new(true)})
	}
	return err
}
