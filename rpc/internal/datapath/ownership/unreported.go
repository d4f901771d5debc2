package ownership

// Only a result ties the call of an experiment to its item. If a run sends Ada's question to a model and then crashes, the call has
// her words, and no link leads to it. This file lists the calls that no result names.

import (
	"iter"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// CallsWithoutResult returns near misses for the experiments' calls that no result names, with the spans of their traces,
// if they were stored after a dataset item that the findings erase. responses must yield at least the calls of experiments.
// The snapshot of the findings must still be open.
func CallsWithoutResult(found *Findings, responses func() iter.Seq2[stored.Node, error]) (misses []Finding, _ error) {
	f := found.finder
	var first graph.Revision
	for _, item := range f.All {
		isErasedItem := item.Type == stored.ItemType && item.Action == Erase
		if isErasedItem && (first == 0 || item.Created < first) {
			first = item.Created
		}
	}
	if first == 0 {
		return nil, nil
	}
	named := namedByResults(f)
	for n := range f.each(responses()) {
		isOfExperiment := stored.InExperiment(n.Node) && isWork(n.Node) && !stored.Call(n.Node).GetAside()
		m := recorded.MemberOf(n)
		ids := []string{m.ID, m.CallID, n.GetResponse().GetPromptId(), strings.TrimSuffix(m.TraceID, stored.EvaluatorsSuffix)}
		hasResult := slices.ContainsFunc(ids, func(id string) bool { return named[strings.ToLower(id)] })
		isOlder := n.Record.Created < first && !stored.IsArchived(n.Node)
		if !isOfExperiment || hasResult || isOlder {
			continue
		}
		for _, part := range append(f.traceMembers(m.TraceID), m) {
			if !f.erases(part.ID) && !f.erases(part.SessionID) {
				const reason = "belongs to an experiment that stored no result, and may have run on an item of the subject"
				misses = append(misses, Finding{ID: part.ID, Type: part.Type, SessionID: part.SessionID, Action: Keep, Reason: reason})
			}
		}
	}
	return misses, f.err
}

// namedByResults returns the ids of the traces and calls that results or their stand-ins name, in lower case.
func namedByResults(f *finder) map[string]bool {
	named := map[string]bool{}
	for n := range f.each(f.source.ofKind(stored.RunItemType)) {
		o := graph.OriginOf(n.Node)
		for _, id := range append([]string{o.GetTraceId()}, o.GetCallIds()...) {
			named[strings.ToLower(id)] = id != ""
		}
	}
	return named
}
