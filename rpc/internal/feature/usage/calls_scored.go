package usage

// This file reads the scores by name and time, and what each scored call was given.

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A ScoredCall is the response that a score counts for. Its position is 0 if the score's session has none.
type ScoredCall struct {
	Session, Position graph.Position
	prompt            provenance.Prompt
}

// An IndexedScore is a score as the index has it.
type IndexedScore struct {
	Position graph.Position
	Call     ScoredCall
	// Number is NaN if the score has none.
	Number float64
	Label  string
}

// A ScoreRange selects the scores of a name. Labels apply only to those with a call.
type ScoreRange struct {
	Name   string
	Clock  Clock
	Time   selection.Range
	Labels selection.Labels
}

// EachScore visits the scores of a range, latest first, until visit returns false.
func (r *Reader) EachScore(ctx context.Context, s ScoreRange, visit func(IndexedScore) (bool, error)) error {
	rows := derived.Range{
		Kind: kindScoreTime, From: scoreTimeKey(s.Name, s.Clock, s.Time.From), To: scoreTimeKey(s.Name, s.Clock, s.Time.To), Reverse: true,
	}
	return r.scanEntries(ctx, rows, func(e *entry) (bool, error) {
		hasOtherLabels := e.call != 0 && !s.Labels.IsZero() && !s.Labels.Match(e.environment, e.release, e.tagList())
		if hasOtherLabels || e.isAside {
			return true, nil
		}
		if e.call != 0 && s.Labels.Service != nil {
			if err := r.readService(e); err != nil || !s.Labels.MatchService(e.service) {
				return true, err
			}
		}
		prompt := provenance.Prompt{Name: e.prompt.name, Version: e.prompt.version, Template: e.template}
		return visit(IndexedScore{e.node, ScoredCall{e.session, e.call, prompt}, e.number, e.label})
	})
}

// Inputs returns the id and the inputs of a scored call, as [provenance.InputReader.Resolve] does.
func (r *Reader) Inputs(in *provenance.InputReader, c ScoredCall) (string, map[provenance.InputKey]*pb.ProvenanceNode, error) {
	row, err := r.Rows.Get(kindInputs, nodeKey(c.Session, c.Position))
	if err != nil {
		return "", nil, err
	}
	if row == nil {
		n, _, err := nodeAt(r.View, c.Position)
		inputs, inputsErr := in.Inputs(n.GetId())
		return n.GetId(), inputs, cmp.Or(err, inputsErr)
	}
	id, references, decodeErr := decodeInputs(row)
	inputs, err := in.Resolve(references, c.prompt)
	return id, inputs, cmp.Or(decodeErr, err)
}

// decodeInputs returns the id of a call and its references.
func decodeInputs(row []byte) (id string, references []provenance.Reference, err error) {
	d := decoder{rest: row}
	id = d.text()
	for len(d.rest) > 0 {
		references = append(references, provenance.Reference{Kind: provenance.ReferenceKind(d.number()), ID: d.text(), Key: d.text()})
	}
	return id, references, d.err
}
