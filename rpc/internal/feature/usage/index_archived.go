package usage

// This file counts the remnants of archived sessions.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxExpanded is the number of archived nodes after which a step ends.
const maxExpanded = 10_000

// applyWithRemnants applies each block of remnants as the changes of its nodes. Live and archived nodes get separate
// steps and views, because a session has both while it is being swept, with the same ids.
func applyWithRemnants(tx *derived.Tx, changes []derived.Change, newStep func(graph.View) *step) error {
	var live, blocks, expanded []derived.Change
	for _, c := range changes {
		if cmp.Or(c.New, c.Old).Type == stored.RemnantsType {
			blocks = append(blocks, c)
		} else {
			live = append(live, c)
		}
	}
	if err := newStep(tx.View).run(live); err != nil {
		return err
	}
	view := recorded.WithRemnants(tx.View)
	view.OnlyArchived = true
	headers := newStep(view)
	for i, c := range blocks {
		more, err := expand(view, c)
		if err != nil {
			return err
		}
		if c.New != nil && headers.header(more[0].Position).isComplete() {
			more = more[1:] // the eviction changes the session's state, and that change derives the header
		}
		if headers.err != nil {
			return headers.err
		}
		expanded = append(expanded, more...)
		if len(expanded) < maxExpanded && i < len(blocks)-1 {
			continue
		}
		if err := newStep(view).run(expanded); err != nil {
			return err
		}
		expanded = nil
	}
	for _, c := range live {
		removesAgentOrTemplate := c.New == nil && (c.Old.Type == agentType || c.Old.Type == templateType)
		if removesAgentOrTemplate && view.Any() {
			if err := newStep(view).unlink(view, c.Old); err != nil {
				return err
			}
		}
	}
	return nil
}

// unlink rederives the archived contributions that name a deleted agent or template, because no change reports the loss of an
// archived edge. It rederives at most maxExpanded nodes. The cells of the others keep the position of the deleted node,
// which resolves to no name.
func (s *step) unlink(view *remnants.View, deleted *store.NodeVersion) error {
	n, err := deleted.Node()
	if err != nil {
		return err
	}
	linked, err := view.LinkedTo(n.GetId(), maxExpanded)
	if err != nil {
		return err
	}
	s.removed[deleted.Position] = true
	for _, at := range linked {
		s.refresh(at)
	}
	return s.run(nil)
}

// expand turns the creation or removal of a block of remnants into the changes of its nodes. A block is never updated. The
// first change is for the block's session, whose header depends on its blocks.
func expand(view *remnants.View, c derived.Change) ([]derived.Change, error) {
	at, nodes, err := view.Expand(cmp.Or(c.New, c.Old))
	session := &store.NodeVersion{NodeRecord: graph.NodeRecord{Position: at, Session: at}, Type: sessionType}
	changes := []derived.Change{{Position: at, Old: session, New: session}}
	for _, n := range nodes {
		if c.New == nil {
			changes = append(changes, derived.Change{Position: n.Position, Old: n})
		} else {
			changes = append(changes, derived.Change{Position: n.Position, New: n})
		}
	}
	return changes, err
}

// lacksRemnants reports whether a session is archived, and not all of its remnants are stored.
func lacksRemnants(v graph.View, at graph.Position, id string) (bool, error) {
	if state, _, err := v.Session(at); err != nil || state.State != graph.SessionArchived {
		return false, err
	}
	complete, err := remnants.Complete(v, id)
	return !complete, err
}
