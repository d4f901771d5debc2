package search

// This file selects nodes by the model call that they belong to: by its labels, its id and its trace.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// idWeight exceeds the sum of the other signals, so the node that an id names ranks above any text that contains
	// the id.
	idWeight = 10
	// minCallID is the shortest query that is treated as a call id. Some tools number their calls from 0.
	minCallID = 4
	// maxTraceHits bounds the responses of a trace, and the calls with one id, that a search returns.
	maxTraceHits = 1000
)

// callLabels returns the labels of a call as fields.
func callLabels(environment, release string, tags []string) []field {
	fields := []field{{"environment", environment}, {"release", release}}
	for _, tag := range tags {
		fields = append(fields, field{"tags", tag})
	}
	return fields
}

// callFilter accepts the nodes that belong to the calls with certain labels. The index has those labels only for
// responses.
type callFilter struct {
	*index
	view   graph.View
	wanted selection.Labels
	// responses lists the responses that have the labels. It is nil if the filter names a service or a label that must
	// be absent, because the index cannot decide either condition.
	responses *postings
	// decoded caches the lists of responses by segment, and retrieved the documents of those responses by session.
	decoded   map[int][]posting
	retrieved map[graph.Position]map[graph.Position]bool
}

func (f *filter) restrictCalls(view graph.View, req *pb.SearchRequest, wanted selection.Labels) (err error) {
	if wanted.IsZero() {
		return nil
	}
	calls := &callFilter{
		index: f.index, view: view, wanted: wanted,
		decoded: map[int][]posting{}, retrieved: map[graph.Position]map[graph.Position]bool{},
	}
	f.tests = append(f.tests, calls.admits)
	if len(req.WithoutLabels) > 0 || wanted.Service != nil {
		return nil
	}
	var labels []term
	for _, l := range callLabels(req.Environment, req.Release, req.Tags) {
		if l.text != "" {
			labels = append(labels, label(l.name, l.text))
		}
	}
	calls.responses, err = f.postingsOf(labels...)
	if calls.responses.docs == 0 {
		f.required = append(f.required, nil)
	}
	return err
}

func (f *callFilter) admits(d document) (bool, error) {
	switch d.nodeType {
	case responseType:
		return f.labelled(d.position)
	case toolType:
		return f.labelled(d.actor)
	case promptType:
		return f.answered(d.position)
	case stored.DocumentType:
		documents, err := f.documentsOf(d.session)
		return documents[d.position], err
	}
	return false, nil
}

// labelled reports whether a response has the labels.
func (f *callFilter) labelled(response graph.Position) (bool, error) {
	if f.responses == nil {
		n, err := stored.Decode(f.view.NodeAt(response))
		return f.wanted.MatchResponse(n.Node), err
	}
	r, found, err := f.find(response)
	if err != nil || !found {
		return false, err
	}
	if f.decoded[r.segment] == nil {
		f.decoded[r.segment] = f.responses.lists[r.segment].decode(nil)
	}
	_, found = slices.BinarySearchFunc(f.decoded[r.segment], posting{doc: int32(r.doc)}, byDoc)
	return found, nil
}

// answered reports whether a response to a prompt has the labels.
func (f *callFilter) answered(prompt graph.Position) (found bool, err error) {
	for e, err := range f.view.Edges(graph.EdgeWalk{Node: prompt, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, Incoming: true}) {
		if err == nil {
			found, err = f.labelled(e.From)
		}
		if err != nil || found {
			return found, err
		}
	}
	return false, nil
}

// documentsOf returns the documents that the calls of a session with the labels retrieved.
func (f *callFilter) documentsOf(session graph.Position) (map[graph.Position]bool, error) {
	documents := f.retrieved[session]
	if documents != nil {
		return documents, nil
	}
	documents = map[graph.Position]bool{}
	f.retrieved[session] = documents
	for e, err := range f.view.Walk(graph.Walk{Session: session, Type: responseType}) {
		if err == nil {
			err = f.addDocuments(documents, e.Position)
		}
		if err != nil {
			return nil, err
		}
	}
	return documents, nil
}

func (f *callFilter) addDocuments(documents map[graph.Position]bool, response graph.Position) error {
	if ok, err := f.labelled(response); err != nil || !ok {
		return err
	}
	n, err := stored.Decode(f.view.NodeAt(response))
	if err != nil || n.Node == nil {
		return err
	}
	uses, err := recorded.Retrieved(f.view, n.Node)
	for _, use := range uses {
		rec, found, err := f.view.NodeByID(use.NodeId)
		if err != nil {
			return err
		}
		documents[rec.Position] = found
	}
	return err
}

// traceOf returns the trace of the call that a prompt, a response or a tool invocation belongs to, or "".
func traceOf(view graph.View, at graph.Position, n *pb.Node) (string, error) {
	toCall := graph.EdgeWalk{Node: at, Incoming: true}
	switch {
	case n.GetType() == promptType:
		toCall.Type = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	case n.GetType() == toolType:
		toCall.Type = pb.EdgeType_EDGE_TYPE_INVOKES
	case n.GetType() == responseType && stored.IsCall(n) && !stored.IsAside(stored.Call(n)):
		return stored.TraceOrTurnID(n), nil
	default:
		return "", nil
	}
	for e, err := range view.Edges(toCall) {
		if err != nil {
			return "", err
		}
		response, err := stored.Decode(view.NodeAt(e.From))
		if err != nil || response.GetResponse() == nil {
			return "", err
		}
		return traceOf(view, e.From, response.Node)
	}
	return "", nil
}

// traceSignal returns the signal that makes hits of the responses of a trace, if the query is a trace id. The words of
// the query still match, because an application may choose any text as an id.
func traceSignal(view graph.View, query string) (signals []Signal, warnings []string, err error) {
	id := strings.TrimSpace(query)
	if id == "" || len(id) > graph.MaxNameBytes {
		return nil, nil, nil
	}
	matches := map[graph.Position]float64{}
	for _, spelling := range slices.Compact([]string{id, strings.ToLower(id)}) {
		for n, err := range (recorded.Trace{View: view, ID: spelling}).Responses() {
			if err != nil {
				return nil, nil, err
			}
			if stored.TraceID(n.Node) == "" { // a turn's id is a node id, which idSignal finds
				continue
			}
			if len(matches) == maxTraceHits {
				warnings = append(warnings, fmt.Sprintf("only the newest %d responses of the trace were considered", maxTraceHits))
				break
			}
			matches[n.Record.Position] = 1
		}
		if len(matches) > 0 {
			return []Signal{constantSignal("trace", matches)}, warnings, nil
		}
	}
	return nil, nil, nil
}

func constantSignal(name string, matches map[graph.Position]float64) Signal {
	scores := func(string, func(graph.Position) (bool, error)) (Scores, error) { return Scores{Matches: matches}, nil }
	return Signal{Name: name, Weight: idWeight, Scores: scores}
}

// idSignal returns the signal that makes hits of the node, or of the model calls and tool calls, whose id is the query.
func idSignal(view graph.View, tx *derived.Tx, query string) (signals []Signal, warnings []string, err error) {
	id := strings.TrimSpace(query)
	if len(id) < minCallID || len(id) > graph.MaxNameBytes || strings.Contains(id, " ") {
		return nil, nil, nil
	}
	x, err := openIndex(tx)
	if err != nil {
		return nil, nil, err
	}
	var refs []ref
	err = x.each(label("id", id), func(r ref) error {
		refs = append(refs, r)
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	if len(refs) > maxTraceHits {
		refs = refs[len(refs)-maxTraceHits:]
		warnings = []string{fmt.Sprintf("only the newest %d calls with the id were considered", maxTraceHits)}
	}
	matches := map[graph.Position]float64{}
	for _, r := range refs {
		d, err := x.document(r)
		if err != nil {
			return nil, nil, err
		}
		matches[d.position] = 1
	}
	rec, found, err := view.NodeByID(strings.ToLower(id))
	if found {
		matches[rec.Position] = 1
	}
	if len(matches) > 0 {
		signals = []Signal{constantSignal("id", matches)}
	}
	return signals, warnings, err
}
