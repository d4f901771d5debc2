package usage

// This file selects by the requested model. A reply names a dated model or an alias, and a failed call has no reply, so only
// this name is shared by the successes and the failures of a model.

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// requested returns the model that the calls of a cell asked for.
func (c *cell) requested() string {
	if c.requestedModel != "" {
		return c.requestedModel
	}
	return message.WithoutDate(c.model)
}

// hasRequested reports whether the steps of a cell asked for a model. It returns true if model is nil.
func (c *cell) hasRequested(model *string) bool {
	if model == nil {
		return true
	}
	return c.kind != otherFailure && c.kind != sessionScore && c.requested() == *model
}

// findAnsweringModels sets f.answeringModels to the models that have answered for the requested model. The index has
// terms only for those, so they find the candidate sessions.
func (r *Reader) findAnsweringModels(ctx context.Context, f *SessionFilter) error {
	if f.requestedModel == nil {
		return nil
	}
	f.answeringModels = map[string]bool{}
	_, err := r.hasCell(ctx, func(c *cell) bool {
		if c.hasRequested(f.requestedModel) {
			f.answeringModels[c.model] = true
		}
		return false
	})
	return err
}

// sessionHasRequested reports whether a step of a session asked for a model. It returns true if model is nil.
func (r *Reader) sessionHasRequested(session graph.Position, model *string) (found bool, err error) {
	if model == nil {
		return true, nil
	}
	prefix := sessionKey(session)
	err = r.Rows.Scan(derived.Range{Kind: kindSessionHour, Prefix: prefix}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		d.ordered() // the hour
		c := d.cell()
		found = c.hasRequested(model)
		return !found, d.err
	})
	return found, err
}
