package dataset

// This file finds the items of which two runs tested different versions.

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// editedReason begins the reason of such a pair.
const editedReason = "the item was edited"

// A contentDigest identifies what a result was tested against. It is zero if that is unknown.
type contentDigest [sha256.Size]byte

// digestOfContent ignores the spaces, escapes and key order of JSON texts.
func digestOfContent(texts ...string) contentDigest {
	values := make([]any, len(texts))
	for i, text := range texts {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.UseNumber()
		if !json.Valid([]byte(text)) || decoder.Decode(&values[i]) != nil {
			values[i] = text
		}
	}
	encoded, _ := json.Marshal(values) // it takes all decoded JSON
	return sha256.Sum256(encoded)
}

func contentOfItem(version *pb.Node) contentDigest {
	item := itemOf(version)
	return digestOfContent(item.Input, item.Variables, item.ExpectedOutput)
}

// itemTime returns the time at which a result read its item, or zero if the application holds the item.
func itemTime(n *pb.Node) time.Time {
	result := resultOf(n)
	if !slices.Contains(graph.OriginOf(n).GetSourceIds(), stored.ItemNodeID(result.ItemId)) {
		return time.Time{}
	}
	return cmp.Or(result.ItemAsOf, n.GetCreatedAt()).AsTime()
}

// statedContent identifies the expected output on a task's span, which is all that is known of an item without a dataset.
func (t *task) statedContent() contentDigest {
	expected := stored.Span(t.root).GetAttributes()[expectedOutputKey]
	if expected == "" || stored.IsArchived(t.root) {
		return contentDigest{}
	}
	return digestOfContent(expected)
}

// findContents sets the content of the results that read a stored item, unless all of them read its current version.
func (r *reader) findContents(it *comparedItem) {
	pending := slices.DeleteFunc(slices.Concat(it.baseline, it.candidate), func(o *outcome) bool { return o.itemTime.IsZero() })
	if len(pending) == 0 {
		return
	}
	slices.SortFunc(pending, func(a, b *outcome) int { return b.itemTime.Compare(a.itemTime) })
	current := r.node(stored.ItemNodeID(it.id), stored.ItemType).Node
	since := func(version *pb.Node) time.Time {
		return cmp.Or(itemOf(version).UpdatedAt, current.GetCreatedAt()).AsTime()
	}
	if !since(current).After(pending[len(pending)-1].itemTime) {
		return
	}
	assign := func(version *pb.Node) {
		content := contentOfItem(version)
		for len(pending) > 0 && !since(version).After(pending[0].itemTime) {
			pending[0].content = content
			pending = pending[1:]
		}
	}
	it.current = contentOfItem(current)
	assign(current)
	for version := range r.lookup(versions.of(current.GetId())) {
		assign(version)
		if len(pending) == 0 {
			break
		}
	}
}

func contentsOf(side []*outcome) map[contentDigest]bool {
	contents := map[contentDigest]bool{}
	for _, o := range side {
		contents[o.content] = true
	}
	delete(contents, contentDigest{})
	return contents
}

// wasEdited reports whether the runs tested different versions of a pair's item. The pair must be classified.
func (r *reader) wasEdited(p *pair) bool {
	if len(p.baseline) == 0 || len(p.candidate) == 0 {
		return false
	}
	if it := p.item; !it.hasContents {
		r.findContents(it)
		before := contentsOf(it.baseline)
		after := contentsOf(it.candidate)
		it.isEdited = len(before) > 0 && len(after) > 0 && !maps.Equal(before, after)
		it.hasContents = true
	}
	return p.item.isEdited
}

// isOutdated reports whether any result of one run is known to have tested other content than the item has now.
func (it *comparedItem) isOutdated(side []*outcome) bool {
	contents := contentsOf(side)
	delete(contents, it.current)
	return it.current != contentDigest{} && len(contents) > 0
}

// addEditedItems counts the items that differ between the runs, as missing evidence. The pairs must be classified.
func (r *reader) addEditedItems(reply *pb.CompareDatasetRunsResponse, pairs []*pair) {
	v := reply.Verdict
	paired := map[*comparedItem]bool{}
	var isBaselineOutdated, isCandidateOutdated bool
	for _, p := range pairs {
		if len(p.baseline) == 0 || len(p.candidate) == 0 || paired[p.item] {
			continue
		}
		paired[p.item] = true
		if r.wasEdited(p) {
			v.EditedItems++
			isBaselineOutdated = isBaselineOutdated || p.item.isOutdated(p.item.baseline)
			isCandidateOutdated = isCandidateOutdated || p.item.isOutdated(p.item.candidate)
		}
	}
	if v.EditedItems == 0 {
		return
	}
	outdated := "the run whose items are outdated" // the application holds them
	switch {
	case isBaselineOutdated && isCandidateOutdated:
		outdated = "both runs"
	case isBaselineOutdated:
		outdated = fmt.Sprintf("the run %q", reply.Baseline.Name)
	case isCandidateOutdated:
		outdated = fmt.Sprintf("the run %q", reply.Candidate.Name)
	}
	const format = "the input, variables or expected output of %d of %d paired items were edited between the runs; " +
		"repeat %s on the current items, under a new name if a judge has changed too"
	gap := &pb.EvidenceGap{Kind: "edited_items", Message: fmt.Sprintf(format, v.EditedItems, len(paired), outdated)}
	v.MissingEvidence = slices.Insert(v.MissingEvidence, 0, gap)
}
