package dataset

import (
	"crypto/sha256"
	"encoding/json"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// itemsReadPerCall keeps the cost of counting duplicates proportional to the selection. A request that skips duplicates
// reads all items.
const itemsReadPerCall = 100

// A caseSet finds the items that repeat the test case of another.
type caseSet map[[sha256.Size]byte]caseItem

// A caseItem is the item that stands for a test case.
type caseItem struct {
	id          string
	hasExpected bool
}

// cases returns the test cases with which a number of selected calls are compared.
func (r *reader) cases(req *pb.AddDatasetItemsRequest, selected int) caseSet {
	set := caseSet{}
	all := r.positions(activeItems.of(r.dataset(req.Dataset).GetId()))
	if !req.SkipDuplicates {
		all = all[:min(len(all), selected*itemsReadPerCall)]
	}
	for _, at := range all {
		set.add(itemOf(r.at(at)))
	}
	return set
}

// add reports whether an item is a duplicate. The first item of a case that has an expected output is never a
// duplicate, so that skipping duplicates loses no correction. An item is not a duplicate of itself, so a plan can be
// repeated.
func (set caseSet) add(it *pb.StoredDatasetItem) (isDuplicate bool) {
	key := caseKey(it)
	known, isKnown := set[key]
	addsExpected := it.ExpectedOutput != "" && !known.hasExpected
	if isKnown && !addsExpected {
		return known.id != it.Id
	}
	set[key] = caseItem{id: it.Id, hasExpected: it.ExpectedOutput != ""}
	return false
}

// caseKey digests the messages, tools and variables of an item, without the random ids of tool calls.
func caseKey(it *pb.StoredDatasetItem) [sha256.Size]byte {
	var input struct {
		Messages []map[string]any
		Tools    any
	}
	if json.Unmarshal([]byte(it.Input), &input) != nil || len(input.Messages) == 0 {
		return sha256.Sum256([]byte(it.Id)) // nothing shows that it equals another call
	}
	for _, m := range input.Messages {
		delete(m, "tool_call_id")
		calls, _ := m["tool_calls"].([]any)
		for _, call := range calls {
			members, _ := call.(map[string]any)
			delete(members, "id")
		}
	}
	text, _ := json.Marshal([]any{input, valueOf(it.Variables).AsInterface()}) // both were decoded from JSON
	return sha256.Sum256(text)
}
