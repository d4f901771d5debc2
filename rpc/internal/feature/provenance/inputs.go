package provenance

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// An InputKey identifies a document, a memory or a prompt version across sessions.
type InputKey struct{ Kind, name, version string }

// An InputReader finds the inputs of the calls that produced responses. It is fastest if the responses of one session
// are read consecutively.
type InputReader struct {
	reader *reader
	// exchange caches the exchange of the last trace that was read. traceID and session identify it.
	exchange *recorded.Exchange
	traceID  string
	session  graph.Position
}

// NewInputReader returns a reader of a view.
func NewInputReader(v graph.View) *InputReader { return &InputReader{reader: newUnboundedReader(v)} }

// maxCachedNodes is the size at which a reader without a budget should be replaced.
const maxCachedNodes = 50_000

// newUnboundedReader returns a reader that only the deadline of its view stops.
func newUnboundedReader(v graph.View) *reader {
	r := newReader(v)
	r.unbounded = true
	return r
}

// current returns the reader, or a new one if its cache is full.
func (in *InputReader) current() *reader {
	if len(in.reader.ids) > maxCachedNodes {
		in.reader = newUnboundedReader(in.reader.view)
	}
	return in.reader
}

// Inputs returns the documents that were retrieved for a response, the memories that it recalled, and its prompt version.
func (in *InputReader) Inputs(responseID string) (map[InputKey]*pb.ProvenanceNode, error) {
	r, inputs := in.current(), map[InputKey]*pb.ProvenanceNode{}
	n := r.byID(responseID)
	if n == nil {
		return nil, r.err
	}
	for _, next := range []neighbours{in.documents, recalledInContext, memorySources} {
		for l := range next(r, n) {
			switch source := l.node; source.Type {
			case stored.DocumentType:
				inputs[InputKey{Kind: "document", name: cmp.Or(source.source, string(source.digest), source.Id)}] = source.ProvenanceNode
			case memoryType:
				inputs[InputKey{Kind: "memory", name: source.Id}] = source.ProvenanceNode
			}
		}
	}
	if prompt := r.promptVersion(n); prompt != nil {
		inputs[InputKey{"prompt", prompt.Name, prompt.Version}] = prompt
	}
	return inputs, r.err
}

// documents yields the documents of a call. The answer of a trace also has the documents of the trace's other calls in
// the session.
func (in *InputReader) documents(r *reader, n *node) iter.Seq[link] {
	count, err := r.view.CountNodes(n.session, stored.DocumentType)
	r.spend(0, err)
	if count == 0 {
		return retrievedDocuments(r, n)
	}
	if id := cmp.Or(n.call.GetTraceId(), n.parentID, n.Id); id != in.traceID || n.session != in.session {
		in.exchange = recorded.Trace{View: r.view, ID: id}.Exchange(n.session)
		in.traceID = id
		in.session = n.session
	}
	if in.exchange.Answer.GetId() == n.Id {
		r.documents[n] = in.exchange.Documents()
	}
	r.spend(0, in.exchange.Err)
	return retrievedDocuments(r, n)
}

// TraceSources returns the sources of the documents that were retrieved for any call of a trace. Some may repeat.
func (in *InputReader) TraceSources(traceID string) (sources []string, err error) {
	r := in.current()
	uses, err := recorded.Trace{View: r.view, ID: traceID}.Documents()
	for _, use := range uses {
		if n := r.byID(use.NodeId); n != nil && n.Name != "" {
			sources = append(sources, n.Name)
		}
	}
	return sources, cmp.Or(err, r.err)
}

// maxComparedDocuments bounds the documents that MayHaveSource and LookUpSource read.
const maxComparedDocuments = 1000

// MayHaveSource reports whether a session may have a document with the given source, as TraceSources names it. It
// compares the documents one by one, because imported documents and documents that a plugin has renamed lack the lookup
// key of their source. After maxComparedDocuments it stops and returns true.
func MayHaveSource(v graph.View, session graph.Position, source string) (bool, error) {
	compared := 0
	for n, err := range stored.Walk(v, graph.Walk{Session: session, Type: stored.DocumentType}) {
		if err != nil {
			return false, err
		}
		compared++
		d := n.GetRecording().GetDocument()
		if shorten(cmp.Or(d.GetSource(), d.GetId())) == source || compared == maxComparedDocuments {
			return true, nil
		}
	}
	return false, nil
}

// maxSourceDocuments bounds the positions that a SourceDocuments holds.
const maxSourceDocuments = 100_000

// SourceDocuments are the documents of a source. They include all that MayHaveSource finds.
type SourceDocuments struct {
	view      graph.View
	positions map[graph.Position]bool
	// sessions is nil if the documents are too many to read.
	sessions map[graph.Position]bool
}

// LookUpSource returns nil if the documents are too many, or cannot be looked up: the index is incomplete, or the source may
// be a shortened name.
func LookUpSource(st *txn.Snapshot, source string) (*SourceDocuments, error) {
	index, err := names.Open(st)
	if err != nil || !index.IsComplete() || strings.HasSuffix(source, truncate.Ellipsis) {
		return nil, err
	}
	d := &SourceDocuments{view: recorded.WithRemnants(st.Graph), positions: map[graph.Position]bool{}}
	for n, err := range index.UnkeyedDocuments(source) {
		if err != nil || len(d.positions) == maxComparedDocuments {
			return nil, err
		}
		d.positions[n.Record.Position] = true
	}
	for _, key := range append(recorded.DocumentKeys(st, source), recorded.ArchivedDocumentKey(source)) {
		for at, err := range d.view.Lookup(0, key) {
			if err != nil || len(d.positions) == maxSourceDocuments {
				return nil, err
			}
			d.positions[at] = true
		}
	}
	if len(d.positions) > maxComparedDocuments {
		return d, nil
	}
	if err := d.readSessions(); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *SourceDocuments) readSessions() error {
	d.sessions = map[graph.Position]bool{}
	for _, at := range slices.Sorted(maps.Keys(d.positions)) {
		rec, found, err := d.view.NodeAt(at)
		if err != nil {
			return err
		}
		if found {
			d.sessions[rec.Session] = true
		}
	}
	return nil
}

// AreIn reports whether a session has one of the documents. It reads no node, and charges the index that it reads to a budget.
func (d *SourceDocuments) AreIn(session graph.Position, budget *paging.Budget) (bool, error) {
	if d.sessions != nil {
		return d.sessions[session], nil
	}
	budget.ChargeSeek()
	for e, err := range d.view.Walk(graph.Walk{Session: session, Type: stored.DocumentType}) {
		if err != nil || d.positions[e.Position] {
			return err == nil, err
		}
	}
	return false, nil
}

// promptVersion returns the prompt that a call names, or else the template of its message, or nil.
func (r *reader) promptVersion(response *node) *pb.ProvenanceNode {
	if name := response.call.GetPromptName(); name != "" {
		return &pb.ProvenanceNode{Type: stored.TemplateType, Name: name, Version: response.call.PromptVersion}
	}
	if prompt := r.byID(response.parentID); prompt != nil {
		if templates := r.adjacent(prompt, pb.EdgeType_EDGE_TYPE_INSTANTIATES, outgoing); len(templates) > 0 {
			return templates[0].ProvenanceNode
		}
	}
	return nil
}
