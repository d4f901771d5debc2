package usage

// This file indexes the scores by name and time, and stores what each scored call was given. A call without such a row
// is read from the graph, so deleting one is always safe.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxRederivedInputs is how many of a session's newest scored calls keep their rows after a change that may affect all.
const maxRederivedInputs = 256

// A Clock says which time of a score counts.
type Clock byte

// The time at which the score was given, and that of its call.
const (
	TimeOfScore Clock = iota
	TimeOfCall
)

func scoreTimeKey(name string, c Clock, time int64) []byte {
	return appendOrdered(append(appendText(nil, name), byte(c)), time)
}

// staleInputs holds what a step has to derive again.
type staleInputs struct {
	// calls has keys of kindInputs.
	calls map[string]bool
	// targets has traces, and whole sessions.
	targets map[scoreTarget]bool
}

func newStaleInputs() staleInputs { return staleInputs{map[string]bool{}, map[scoreTarget]bool{}} }

func (i staleInputs) mark(session, call graph.Position) {
	i.calls[string(nodeKey(session, call))] = true
}

// trackInputs notes the calls whose inputs may depend on v, the old or the new version in a change.
func (s *step) trackInputs(c derived.Change, v *store.NodeVersion) {
	if v == nil || v.Session == 0 {
		return
	}
	wholeSession := scoreTarget{session: v.Session}
	if v.Type == stored.DocumentType || v.Type == pb.NodeType_NODE_TYPE_CONTEXT_ENTRY {
		if c.Old != nil {
			s.inputs.targets[wholeSession] = true
		}
		return
	}
	if !hasContributions(v.Type) && v.Type != promptType && v.Type != stored.MessageType {
		return
	}
	n, err := v.Node()
	if !s.ok(err) {
		return
	}
	if v.Type == responseType && c.Old != nil {
		s.inputs.mark(v.Session, v.Position)
	}
	if span := stored.Span(n); len(span.GetDocuments()) > 0 {
		s.inputs.targets[scoreTarget{session: v.Session, traceID: span.TraceId}] = true
	}
	if len(n.GetRecording().GetRecalled()) == 0 {
		return
	}
	if c.Old != nil || !s.hasRows(kindPassages, sessionKey(v.Session)) {
		s.inputs.targets[wholeSession] = true
	}
	if v == c.New {
		s.tx.Set(kindPassages, nodeKey(v.Session, v.Position), []byte{1})
	} else {
		s.tx.Delete(kindPassages, nodeKey(v.Session, v.Position))
	}
}

func (s *step) hasRows(kind byte, prefix []byte) (found bool) {
	s.ok(scanRows(s.tx, derived.Range{Kind: kind, Prefix: prefix}, func(_, _ []byte) (bool, error) {
		found = true
		return false, nil
	}))
	return found
}

// markTarget marks the calls of a trace or a session that have rows.
func (s *step) markTarget(t scoreTarget) {
	if t.traceID != "" {
		if s.hasRows(kindInputs, sessionKey(t.session)) {
			for n, err := range (recorded.Trace{View: s.view, ID: t.traceID}).Responses() {
				s.ok(err)
				s.inputs.mark(n.Record.Session, n.Record.Position)
			}
		}
		return
	}
	var calls []graph.Position
	s.ok(s.tx.Scan(derived.Range{Kind: kindInputs, Prefix: sessionKey(t.session), Reverse: true}, func(key, _ []byte) (bool, error) {
		_, inView, err := s.view.NodeAt(lastPosition(key)) // live and archived calls get separate steps
		if inView {
			calls = append(calls, lastPosition(key))
		}
		return true, err
	}))
	for i, call := range calls {
		s.tx.Delete(kindInputs, nodeKey(t.session, call))
		if i < maxRederivedInputs {
			s.inputs.mark(t.session, call)
		}
	}
}

// refreshInputs brings the rows in line with some changes, after the contributions of their scores.
func (s *step) refreshInputs(changes []derived.Change) {
	for _, c := range changes {
		s.trackInputs(c, c.Old)
		s.trackInputs(c, c.New)
	}
	for t := range s.inputs.targets {
		s.markTarget(t)
	}
	reader := provenance.NewInputReader(remainingView{s.view, s.removed})
	for _, name := range slices.Sorted(maps.Keys(s.inputs.calls)) {
		key := []byte(name)
		var row []byte
		if s.hasRows(kindScore, key) {
			row = s.deriveInputs(reader, lastPosition(key))
		}
		if row != nil || s.hasRows(kindInputs, key) {
			s.put(kindInputs, key, row)
		}
	}
}

// deriveInputs returns the row of a call, or nil.
func (s *step) deriveInputs(reader *provenance.InputReader, call graph.Position) []byte {
	n, session := s.node(call)
	references, complete, err := reader.References(n.GetId(), s.hasRows(kindPassages, sessionKey(session)))
	if !s.ok(err) || !complete {
		return nil
	}
	row := appendText(nil, n.Id)
	for _, ref := range references {
		row = appendText(appendText(appendNumber(row, int64(ref.Kind)), ref.ID), ref.Key)
	}
	return row
}

// A remainingView hides the nodes that a step removes.
type remainingView struct {
	graph.View
	removed map[graph.Position]bool
}

func (v remainingView) NodeAt(at graph.Position) (graph.NodeRecord, bool, error) {
	rec, ok, err := v.View.NodeAt(at)
	return rec, ok && !v.removed[at], err
}

func (v remainingView) NodeByID(id string) (graph.NodeRecord, bool, error) {
	rec, ok, err := v.View.NodeByID(id)
	return rec, ok && !v.removed[rec.Position], err
}
